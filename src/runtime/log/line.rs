//! A queued call of the subscriber, with the subscriber and spans of the code that has logged.

use tracing::dispatcher::{self, Dispatch};
use tracing::subscriber::NoSubscriber;
use tracing::{Level, Span};

use super::span::{SpanSlot, callers_span};
use super::{Statement, writer};
use crate::runtime::ending;
use crate::runtime::outbox::runs_without_panic;

/// The most lines that may wait for the subscriber.
const CAPACITY: usize = 1 << 15;

/// `DEBUG` and `TRACE` lines leave a quarter of the queue free, so that warnings still fit.
const DEBUG_CAPACITY: usize = CAPACITY / 4 * 3;

type WriteFn = Box<dyn FnOnce() + Send>;

/// An event, or the start or end of a span.
pub(crate) struct Line {
    statement: &'static Statement,
    write: WriteFn,
    /// The logging thread's subscriber, which may be a scoped one. `None` means the global one.
    subscriber: Option<Dispatch>,
    /// The program's span, which this handle keeps open until the line is written.
    callers_span: Span,
    /// The library's own span, inside the caller's.
    own_span: Option<SpanSlot>,
}

impl Line {
    /// Queues a line in the current context. Returns `false` if the queue is full.
    pub(crate) fn queue(statement: &'static Statement, write: WriteFn) -> bool {
        let mut line = Self::without_context(statement, write, None);
        // An ending thread may have lost the thread-locals that a subscriber needs.
        if !ending::is_thread_ending() {
            line.callers_span = callers_span();
            line.subscriber = subscriber_of(&line.callers_span)
                .or_else(|| Some(dispatcher::get_default(Dispatch::clone)));
            line.own_span = SpanSlot::of_request();
        }
        let capacity = match statement.level() {
            Level::DEBUG | Level::TRACE => DEBUG_CAPACITY,
            _ => CAPACITY,
        };
        writer::queue(line, capacity)
    }

    pub(super) fn without_context(
        statement: &'static Statement,
        write: WriteFn,
        subscriber: Option<Dispatch>,
    ) -> Self {
        Self {
            statement,
            write,
            subscriber,
            callers_span: Span::none(),
            own_span: None,
        }
    }

    pub(super) fn subscriber(&self) -> Option<Dispatch> {
        self.subscriber.clone()
    }

    /// Calls the subscriber. Returns `false` if the subscriber has panicked.
    pub(super) fn write(mut self) -> bool {
        let subscriber = self.subscriber.take();
        let mut is_written = false;
        runs_without_panic(|| match subscriber {
            Some(subscriber) if must_set_as_default(&subscriber) => {
                is_written = dispatcher::with_default(&subscriber, || self.write_in_spans());
            }
            _ => is_written = self.write_in_spans(),
        });
        is_written
    }

    /// Enters the spans, writes the line, and exits the spans. Each step catches its own panic: a
    /// span guard that is dropped during a panic could panic again, which aborts the process.
    fn write_in_spans(self) -> bool {
        let own_span = self.own_span.and_then(|slot| slot.span());
        let spans = [self.callers_span, own_span.unwrap_or_else(Span::none)];
        for span in &spans {
            runs_without_panic(|| {
                _ = span.with_subscriber(|(id, subscriber)| subscriber.enter(id))
            });
        }
        runs_without_panic(|| self.statement.ask_filters());
        let is_written = runs_without_panic(self.write);
        for span in spans.into_iter().rev() {
            runs_without_panic(|| _ = span.with_subscriber(|(id, subscriber)| subscriber.exit(id)));
            runs_without_panic(|| drop(span));
        }
        is_written
    }
}

pub(super) fn subscriber_of(span: &Span) -> Option<Dispatch> {
    span.with_subscriber(|(_, subscriber)| subscriber.clone())
}

/// Whether `subscriber` must be made the thread's default. A program without a subscriber must get
/// none: once any subscriber has been set, `tracing` stops passing events to the `log` crate.
fn must_set_as_default(subscriber: &Dispatch) -> bool {
    !subscriber.is::<NoSubscriber>() || has_subscriber()
}

/// Whether this thread has a subscriber, either a scoped one or the global one.
pub(crate) fn has_subscriber() -> bool {
    !dispatcher::get_default(Dispatch::is::<NoSubscriber>)
}
