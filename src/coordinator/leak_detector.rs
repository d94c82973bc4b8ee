//! Lets this library's tests see whether a [`Redlock`](crate::Redlock) has been freed.

use std::cell::RefCell;
use std::rc::{self, Rc};
use std::sync::{Arc, Weak};

use super::Coordinator;
use super::local_queues::LocalQueues;
use crate::runtime::mutex::lock;

/// Watches each `Redlock` that this thread builds, until the thread starts another detector. It
/// keeps none of them alive.
#[derive(Debug)]
pub struct LeakDetector(Rc<RefCell<Vec<Watched>>>);

#[derive(Debug)]
struct Watched {
    /// Each request and each lease keeps the coordinator alive.
    coordinator: Weak<Coordinator>,
    /// Each set of connections, and the listener of each connection, keeps the local queues alive.
    local_queues: Weak<LocalQueues>,
}

thread_local! {
    static CURRENT: RefCell<rc::Weak<RefCell<Vec<Watched>>>> = RefCell::default();
}

impl LeakDetector {
    /// Starts to watch.
    pub fn start() -> Self {
        let watched = Rc::default();
        CURRENT.set(Rc::downgrade(&watched));
        Self(watched)
    }

    /// Whether a coordinator is left, as it is while any of its leases is.
    pub fn finds_coordinator(&self) -> bool {
        let all = self.0.borrow();
        all.iter().any(|each| each.coordinator.strong_count() > 0)
    }

    /// Whether a set of connections, or a single link of one, is left. Either may outlive its
    /// coordinator.
    pub fn finds_links(&self) -> bool {
        let all = self.0.borrow();
        all.iter().any(|each| each.local_queues.strong_count() > 0)
    }

    /// Whether this thread has a detector.
    #[cfg(feature = "metrics")]
    pub(crate) fn is_active() -> bool {
        CURRENT.try_with(|current| current.borrow().strong_count() > 0) == Ok(true)
    }

    /// Adds a new coordinator to this thread's detector, if there is one.
    pub(crate) fn watch(coordinator: &Arc<Coordinator>) {
        if let Ok(Some(all)) = CURRENT.try_with(|current| current.borrow().upgrade()) {
            all.borrow_mut().push(Watched {
                coordinator: Arc::downgrade(coordinator),
                local_queues: Arc::downgrade(&lock(&coordinator.process).local_queues),
            });
        }
    }
}
