//! Tasks on the library's thread, in a test that pauses tokio's clock halfway through.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex};
use std::task::Poll;

use tokio::runtime::Handle;
use tokio::time::timeout;

use super::clock::is_real_time;
use super::mutex::lock;
use crate::timing::PAUSE_POLL;

/// Runs the task on `lasting`, and moves it to `caller` if time is paused there. `restart_timers` must then make the task
/// replace its timers, which belong to the runtime that it has left.
pub(crate) fn spawn_movable(
    caller: Handle,
    lasting: &Handle,
    task: impl Future<Output = ()> + Send + 'static,
    restart_timers: impl FnOnce() + Send + 'static,
) {
    if lasting.id() == caller.id() {
        caller.spawn(task);
        return;
    }
    let slot = Arc::new(Mutex::new(Some(Box::pin(task))));
    let shared = slot.clone();
    let mut running = lasting.spawn(poll_fn(move |context| {
        let mut slot = lock(&shared);
        if slot
            .as_mut()
            .is_some_and(|task| task.as_mut().poll(context).is_pending())
        {
            return Poll::Pending;
        }
        *slot = None;
        Poll::Ready(())
    }));
    caller.spawn(async move {
        while is_real_time(&Handle::current()) {
            if timeout(PAUSE_POLL, &mut running).await.is_ok() {
                return;
            }
        }
        let task = lock(&slot).take();
        running.abort();
        if let Some(task) = task {
            restart_timers();
            task.await;
        }
    });
}
