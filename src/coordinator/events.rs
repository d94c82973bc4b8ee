//! Typed events that let the `redquorum` command explain a wait while it lasts. They are not part
//! of the stable API.

use std::sync::Arc;

use crate::error::LockError;
use crate::master::WarningCallback;
pub use crate::master::{Topic, Warning};

/// What the library has just found out.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// An attempt was refused, and the request goes on.
    Refused(&'a LockError),
    /// The first warning about a master on this topic.
    Warning {
        /// The master's address.
        master: &'a str,
        /// What it is about.
        topic: Topic,
        /// The warning, with its remedy.
        text: &'a str,
    },
}

/// The callback for the events of one `Redlock`. It is called on any thread, and must not block.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Observer(pub(crate) Option<fn(Event<'_>)>);

impl Observer {
    /// A callback for the masters that emits their warnings as events.
    pub(crate) fn warning_callback(self) -> WarningCallback {
        Arc::new(move |master, topic, text| {
            self.emit(Event::Warning {
                master,
                topic,
                text,
            })
        })
    }

    pub(crate) fn emit(self, event: Event<'_>) {
        if let Some(observe) = self.0 {
            observe(event);
        }
    }
}
