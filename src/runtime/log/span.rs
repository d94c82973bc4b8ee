//! Makes spans available to other threads: the library's own span around a request, and the
//! program's span around a *section*, which is the program's code under a lock.

use std::sync::{Arc, Mutex};

use tracing::{Span, dispatcher};

use super::line::{Line, subscriber_of};
use super::{Statement, writer};
use crate::runtime::ending;
use crate::runtime::mutex::lock;
use crate::runtime::outbox::runs_without_panic;

/// Runs a future in a span at level `DEBUG`: `in_span!("name", field = value; future)`. The fields
/// are like those of [`log!`](super::log).
macro_rules! in_span {
    ($name:literal, $($field:ident = $value:expr),*; $future:expr) => {{
        let statement = $crate::runtime::log::statement!(
            SPAN, $name, DEBUG, module_path!() $(, stringify!($field))*
        );
        let span = if statement.may_be_wanted() {
            let ($($field,)*) = ($($value,)*);
            let open = move || tracing::span!(tracing::Level::DEBUG, $name, $($field),*);
            $crate::runtime::log::RequestSpan::open(statement, open)
        } else {
            None
        };
        $crate::runtime::log::RequestSpan::around(span, $future)
    }};
}
pub(crate) use in_span;

tokio::task_local! {
    static REQUEST_SPAN: Option<RequestSpan>;
    static SECTION_SPAN: SpanSlot;
}

/// Shares a span with other threads, until the span's owner empties the slot.
#[derive(Clone, Default)]
pub(crate) struct SpanSlot(Arc<Mutex<Option<Span>>>);

impl SpanSlot {
    /// The slot of the request whose future is being polled or dropped.
    pub(super) fn of_request() -> Option<Self> {
        let slot = REQUEST_SPAN.try_with(|span| Some(span.as_ref()?.slot.clone()));
        slot.ok()?
    }

    pub(super) fn span(&self) -> Option<Span> {
        lock(&self.0).clone()
    }

    /// A slot for lines that belong to none of the program's spans, and so keep none of them open.
    pub(crate) fn outside_spans() -> Self {
        Self(Arc::new(Mutex::new(Some(Span::none()))))
    }

    /// Calls `log`, whose lines then use this slot's span and that span's subscriber.
    pub(crate) fn around(&self, log: impl FnOnce()) {
        if ending::is_thread_ending() {
            return log();
        }
        SECTION_SPAN.sync_scope(self.clone(), log);
    }
}

/// The span of the enclosing [`SpanSlot::around`], or else the thread's current span. Looking up
/// the current span calls none of the subscriber's layers or writers, so it is safe on any thread.
pub(super) fn callers_span() -> Span {
    let mut span = Span::none();
    runs_without_panic(|| {
        let section_span = SECTION_SPAN.try_with(SpanSlot::span).ok().flatten();
        span = section_span.unwrap_or_else(Span::current);
    });
    span
}

/// Shares the program's current span while a section runs, for warnings about the section's locks.
pub(crate) struct SectionSpan(pub(crate) SpanSlot);

impl SectionSpan {
    /// Returns `None` outside any span, so that a section then needs no allocation.
    pub(crate) fn current() -> Option<Self> {
        let span = Some(callers_span()).filter(|span| !span.is_disabled())?;
        Some(Self(SpanSlot(Arc::new(Mutex::new(Some(span))))))
    }
}

impl Drop for SectionSpan {
    fn drop(&mut self) {
        let span = lock(&self.0.0).take();
        runs_without_panic(|| drop(span));
    }
}

/// The span around a request. The writer thread opens and closes it, as both call the subscriber.
pub(crate) struct RequestSpan {
    statement: &'static Statement,
    slot: SpanSlot,
}

impl RequestSpan {
    /// Queues the start of a span. `None` if the queue is full.
    pub(crate) fn open(
        statement: &'static Statement,
        open: impl FnOnce() -> Span + Send + 'static,
    ) -> Option<Self> {
        let slot = SpanSlot::default();
        let filled = slot.clone();
        let write = move || {
            let span = open();
            *lock(&filled.0) = Some(span);
        };
        Line::queue(statement, Box::new(write)).then(|| Self { statement, slot })
    }

    /// Wraps `future`, so that the lines that it logs go into `span`.
    pub(crate) fn around<F: Future>(
        span: Option<Self>,
        future: F,
    ) -> impl Future<Output = F::Output> {
        REQUEST_SPAN.scope(span, future)
    }
}

impl Drop for RequestSpan {
    fn drop(&mut self) {
        let slot = self.slot.clone();
        let close = move || {
            let span = lock(&slot.0).take();
            // A subscriber closes the span's parents through the thread's current subscriber.
            if let Some(subscriber) = span.as_ref().and_then(subscriber_of) {
                dispatcher::with_default(&subscriber, || drop(span));
            }
        };
        // Queue this line even if the queue is full, or else the span would close on this thread.
        // The queue stays bounded, because each such line follows a start that was accepted.
        let line = Line::without_context(self.statement, Box::new(close), None);
        writer::queue(line, usize::MAX);
    }
}
