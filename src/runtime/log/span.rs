//! A span that the log's thread opens and closes, because both call the subscriber.

use std::sync::{Arc, Mutex};

use tracing::Span;

use super::{Line, Statement, writer};
use crate::runtime::mutex::lock;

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
            $crate::runtime::log::QueuedSpan::open(statement, open)
        } else {
            None
        };
        $crate::runtime::log::QueuedSpan::around(span, $future)
    }};
}
pub(crate) use in_span;

tokio::task_local! {
    static CURRENT: Option<QueuedSpan>;
}

/// Holds the span while the log's thread has it open.
#[derive(Clone, Default)]
pub(super) struct SpanSlot(Arc<Mutex<Option<Span>>>);

impl SpanSlot {
    /// The slot of the span whose future is being polled or dropped.
    pub(super) fn current() -> Option<Self> {
        let slot = CURRENT.try_with(|span| Some(span.as_ref()?.slot.clone()));
        slot.ok()?
    }

    pub(super) fn span(&self) -> Option<Span> {
        lock(&self.0).clone()
    }
}

/// Queues the end of its span when it is dropped.
pub(crate) struct QueuedSpan {
    statement: &'static Statement,
    slot: SpanSlot,
}

impl QueuedSpan {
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

    /// The lines that `future` logs are inside `span`.
    pub(crate) fn around<F: Future>(
        span: Option<Self>,
        future: F,
    ) -> impl Future<Output = F::Output> {
        CURRENT.scope(span, future)
    }
}

impl Drop for QueuedSpan {
    fn drop(&mut self) {
        let slot = self.slot.clone();
        // A full queue must take this line too, or the span would close on this thread. There is
        // only one such line for each start that the queue has taken.
        let line = Line::closing(self.statement, move || lock(&slot.0).take());
        writer::queue(line, usize::MAX);
    }
}
