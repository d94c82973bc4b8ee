//! The span in which a lock was acquired, for warnings about that lock from other threads.

use std::mem;
use std::sync::Arc;

use tracing::Span;

use super::line::CAPACITY_FOR_DETAILS;
use super::{Line, statement, writer};
use crate::runtime::ending;
use crate::runtime::outbox::survives;

tokio::task_local! {
    static CURRENT: Arc<HoldersSpan>;
}

/// Keeps the program's span open.
pub(crate) struct HoldersSpan(Span);

impl HoldersSpan {
    /// `None` outside of a span, so that a lock then costs no allocation.
    pub(crate) fn capture() -> Option<Arc<Self>> {
        let span = current_span();
        (!span.is_disabled()).then(|| Arc::new(Self(span)))
    }

    /// The lines that `log` queues are inside this span, and go to its subscriber.
    pub(crate) fn around(self: Arc<Self>, log: impl FnOnce()) {
        if ending::is_thread_ending() {
            return log();
        }
        CURRENT.sync_scope(self, log);
    }

    /// The span of the lock that is being logged, or else the thread's.
    pub(super) fn or_current() -> Span {
        let mut span = None;
        survives(|| span = CURRENT.try_with(|holder| holder.0.clone()).ok());
        span.unwrap_or_else(current_span)
    }
}

/// Only this thread can ask for its current span. That reaches no layer and no writer.
fn current_span() -> Span {
    let mut span = Span::none();
    // An ending thread may have lost the thread-locals that a subscriber needs.
    if !ending::is_thread_ending() {
        survives(|| span = Span::current());
    }
    span
}

impl Drop for HoldersSpan {
    /// The last handle closes a span, which calls the subscriber (S28). The current span has
    /// another handle, so the usual lock needs no other thread.
    fn drop(&mut self) {
        let span = mem::replace(&mut self.0, Span::none());
        if current_span().id() != span.id() {
            let statement = statement!(EVENT, "event", TRACE, module_path!());
            // A full queue drops the line, so the span then closes here, like the program's others.
            writer::queue(
                Line::closing(statement, move || Some(span)),
                CAPACITY_FOR_DETAILS,
            );
        }
    }
}
