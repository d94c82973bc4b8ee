//! Caches the answers of the program's log filters. A filter may block, so only the writer thread
//! calls it, and other threads use the cache to decide whether to queue a line.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tracing::Level;
use tracing::field::{Field, Value};
use tracing::level_filters::{LevelFilter, STATIC_MAX_LEVEL};
use tracing_core::callsite::{Callsite, DefaultCallsite};

use crate::core::Moment;
use crate::runtime::clock::Clock;
use crate::settings::timing::LOG_FILTER_CACHED_FOR;

/// Defines a static [`Statement`] for the call site.
macro_rules! statement {
    ($kind:ident, $name:expr, $level:ident, $target:expr $(, $field:expr)*) => {{
        use tracing_core::callsite::DefaultCallsite;
        use $crate::runtime::log::Statement;

        static METADATA: tracing::Metadata<'static> = tracing_core::metadata! {
            name: $name,
            target: $target,
            level: tracing::Level::$level,
            fields: &[$($field),*],
            callsite: &CALLSITE,
            kind: tracing::metadata::Kind::$kind,
        };
        static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
        static STATEMENT: Statement = Statement::new(tracing::Level::$level, &CALLSITE);
        &STATEMENT
    }};
}
pub(crate) use statement;

/// One place in the code that logs, and whether the program's filters have enabled it.
pub(crate) struct Statement {
    level: Level,
    /// `tracing` stores here whether any subscriber is interested, and updates that when a filter
    /// changes.
    callsite: &'static DefaultCallsite,
    /// Registering the callsite calls the subscribers, so only the writer thread does that.
    is_registered: AtomicBool,
    /// Until when a logger of the `log` crate is assumed to refuse this statement, in milliseconds
    /// of [`Clock::System`]. The refusal expires because such loggers don't report filter changes.
    refused_until: AtomicU64,
}

impl Statement {
    pub(crate) const fn new(level: Level, callsite: &'static DefaultCallsite) -> Self {
        Self {
            level,
            callsite,
            is_registered: AtomicBool::new(false),
            refused_until: AtomicU64::new(0),
        }
    }

    pub(super) fn level(&self) -> Level {
        self.level
    }

    pub(crate) fn may_be_wanted(&self) -> bool {
        self.may_subscriber_want_it() || self.may_logger_want_it()
    }

    fn may_subscriber_want_it(&self) -> bool {
        if self.level > STATIC_MAX_LEVEL || self.level > LevelFilter::current() {
            return false;
        }
        !self.is_registered.load(Ordering::Acquire) || !self.callsite.interest().is_never()
    }

    fn may_logger_want_it(&self) -> bool {
        self.logger_level() <= log::max_level().min(log::STATIC_MAX_LEVEL)
            && self.refused_until.load(Ordering::Relaxed) <= millis(Clock::System.now())
    }

    /// Asks the program's filters, and caches their answers. Only the writer thread may call this.
    pub(super) fn ask_filters(&self) {
        self.callsite.register();
        self.is_registered.store(true, Ordering::Release);

        let question = log::Metadata::builder()
            .level(self.logger_level())
            .target(self.callsite.metadata().target())
            .build();
        if self.may_logger_want_it() && !log::logger().enabled(&question) {
            let until = Clock::System.now().after(LOG_FILTER_CACHED_FOR);
            self.refused_until.store(millis(until), Ordering::Relaxed);
        }
    }

    /// Gives an event to the logger of the `log` crate, in the format of `tracing`'s feature `log`.
    /// Call this in place of `event!`, which would repeat the line if that feature is on. Only the
    /// writer thread may call this, after [`ask_filters`](Self::ask_filters).
    pub(crate) fn write_to_logger(&self, mut message: String, values: &[&dyn Value]) {
        if !self.may_logger_want_it() {
            return;
        }
        let metadata = self.callsite.metadata();
        let mut append = |field: &Field, value: &dyn Debug| {
            message += &format!(" {field}={value:?}");
        };
        // The first field is the message.
        for (field, value) in metadata.fields().iter().skip(1).zip(values) {
            value.record(&field, &mut append);
        }
        log::logger().log(
            &log::Record::builder()
                .level(self.logger_level())
                .target(metadata.target())
                .module_path(metadata.module_path())
                .file(metadata.file())
                .line(metadata.line())
                .args(format_args!("{message}"))
                .build(),
        );
    }

    fn logger_level(&self) -> log::Level {
        match self.level {
            Level::ERROR => log::Level::Error,
            Level::WARN => log::Level::Warn,
            Level::INFO => log::Level::Info,
            Level::DEBUG => log::Level::Debug,
            Level::TRACE => log::Level::Trace,
        }
    }
}

fn millis(moment: Moment) -> u64 {
    moment.since(Moment::default()).as_millis() as u64
}
