//! What `run` learns from the library's log. That costs no round trip, unlike a health check.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

static RISKS: Mutex<Vec<Risk>> = Mutex::new(Vec::new());
static NO_QUORUM: Mutex<Option<String>> = Mutex::new(None);
static MET_FOREIGN_VALUE: AtomicBool = AtomicBool::new(false);

/// A warning about a master that can give a lock two holders.
pub struct Risk {
    pub text: String,
    pub is_eviction: bool,
}

/// The risks that were logged since the last call.
pub fn take_risks() -> Vec<Risk> {
    std::mem::take(&mut lock(&RISKS))
}

/// The error of the waiting request's last attempt, if that lacked a quorum.
pub fn no_quorum() -> Option<String> {
    lock(&NO_QUORUM).clone()
}

/// Whether a value that is not this library's has refused an attempt since the last call.
pub fn take_foreign_value() -> bool {
    MET_FOREIGN_VALUE.swap(false, Ordering::Relaxed)
}

pub fn recorder<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    Recorder.with_filter(filter_fn(|metadata| {
        let has = |name| metadata.fields().field(name).is_some();
        metadata.target().starts_with("redquorum") && (has("topic") || has("refused"))
    }))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Recorder;

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let Some(error) = fields.refused {
            MET_FOREIGN_VALUE.fetch_or(error.contains("key_prefix"), Ordering::Relaxed);
            *lock(&NO_QUORUM) = error.starts_with("no quorum").then_some(error);
        } else if ["eviction", "identity"].contains(&&*fields.topic) {
            lock(&RISKS).push(Risk {
                text: format!("{}: {}", fields.master, fields.message),
                is_eviction: fields.topic == "eviction",
            });
        }
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    master: String,
    topic: String,
    refused: Option<String>,
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = match field.name() {
            "message" => &mut self.message,
            "master" => &mut self.master,
            "topic" => &mut self.topic,
            "refused" => self.refused.insert(String::new()),
            _ => return,
        };
        *text = format!("{value:?}");
    }
}
