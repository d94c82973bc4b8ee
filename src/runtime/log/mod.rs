//! The library's log. The program's subscriber may block or panic, so only the [`writer`] thread
//! calls it (S28). All other code uses [`log!`] and [`in_span!`]. These macros ask their
//! [`Statement`] whether it is enabled, and then queue a [`Line`] for the writer. `make lint`
//! rejects the macros of `tracing` elsewhere. Without a subscriber, events go to the logger of the
//! `log` crate.

mod line;
mod span;
mod statement;
mod writer;

use std::fmt::Display;

use tracing::field::DisplayValue;

pub(crate) use self::line::{Line, has_subscriber};
pub(crate) use self::span::{RequestSpan, SectionSpan, SpanSlot, in_span};
pub(crate) use self::statement::{Statement, statement};
#[cfg(feature = "testing")]
pub use self::writer::wait_for_log;
pub(crate) use self::writer::{
    announce, catch_up, flush, wait_after_release, write_if_without_thread,
};

/// Queues an event, if a subscriber or logger may want it. Only then are the arguments evaluated.
/// The syntax is that of `tracing::event!`, except that each field needs an owned value, as in
/// `log!(WARN, master = text(address), "it has failed {count} times")`.
macro_rules! queue_event {
    ($level:ident, target: $target:expr, $($field:ident = $value:expr,)* $format:literal $($argument:tt)*) => {{
        let statement = $crate::runtime::log::statement!(
            EVENT, "event", $level, $target, "message" $(, stringify!($field))*
        );
        if statement.may_be_wanted() {
            let message = format!($format $($argument)*);
            let ($($field,)*) = ($($value,)*);
            let write = move || {
                if $crate::runtime::log::has_subscriber() {
                    tracing::event!(target: $target, tracing::Level::$level, $($field,)* "{message}");
                } else {
                    statement.write_to_logger(message, &[$(&$field),*]);
                }
            };
            $crate::runtime::log::Line::queue(statement, Box::new(write));
        }
    }};
    ($level:ident, $($rest:tt)*) => {
        $crate::runtime::log::log!($level, target: module_path!(), $($rest)*)
    };
}
pub(crate) use queue_event as log;

/// Formats a field's value with `Display`, like `%value` in `tracing`.
pub(crate) fn text(value: impl Display) -> DisplayValue<String> {
    tracing::field::display(value.to_string())
}
