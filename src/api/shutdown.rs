//! Shutdown and drain, which end all locking before the program exits.
//!
//! A shutdown never releases a lock that a guard still holds, because the guard's owner may be in
//! the middle of a write. Instead, it cancels requests and sections, which then drop their own
//! guards. It waits for the program to drop all other guards.

use std::fmt;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::poll_immediate;
use thiserror::Error;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

use crate::Redlock;
use crate::settings::timing::drain_reserve;
use crate::text::Rounded;

/// [`Redlock::shutdown`] or [`Redlock::drain`] reached its time limit, or a drain found that
/// work was left unfinished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub struct ShutdownError {
    /// The time limit.
    pub limit: Duration,
    /// The number of guards and requests that are still alive. A request stays alive during a
    /// shutdown if nobody polls it.
    pub active: usize,
    /// The number of sections that were dropped unfinished near the limit of a drain, or were
    /// refused a further lock then. Always 0 from `shutdown`, which is meant to drop sections.
    pub stopped: usize,
    /// The number of sections that were dropped unfinished because their runtime ended, before or
    /// during a drain. A later drain does not count these sections again. Always 0 from `shutdown`.
    pub abandoned: usize,
    /// The number of guards that were given up by a task whose request the drain had refused. Always 0
    /// from `shutdown`.
    pub refused: usize,
    /// Whether all locks were released in time. If so, the call failed only because work was left
    /// unfinished.
    pub is_released: bool,
}

impl fmt::Display for ShutdownError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        if self.abandoned > 0 {
            write!(
                f,
                "a runtime ended, and dropped unfinished sections ({}); call drain before the \
                 runtime ends (under actix-web, before the server stops)",
                self.abandoned
            )?;
            separator = "; also, ";
        }
        if self.refused > 0 {
            write!(
                f,
                "{separator}work under a guard was refused a further lock ({}), and may be half \
                 done; run such work as a section, which gets further locks during a drain",
                self.refused
            )?;
            separator = "; also, ";
        }
        if self.is_released && self.stopped == 0 {
            return Ok(());
        }
        write!(
            f,
            "{separator}the shutdown did not finish within {}: ",
            Rounded(self.limit)
        )?;
        if self.stopped > 0 {
            write!(
                f,
                "unfinished sections were stopped ({}), and ",
                self.stopped
            )?;
        }
        match self.active {
            _ if self.is_released => return f.write_str("their locks were released"),
            0 => f.write_str("masters have not confirmed all releases")?,
            active => write!(f, "guards or requests are still alive ({active})")?,
        }
        f.write_str("; what is not released expires after its TTL")
    }
}

impl Redlock {
    /// Ends all locking through this `Redlock` and its clones, and waits up to `limit` for the
    /// releases. To let running sections finish, use [`drain`](Self::drain).
    ///
    /// 1. New and waiting requests fail with [`LockError::Shutdown`](crate::LockError::Shutdown).
    /// 2. Each [section](crate::Request::run) is dropped at its next `.await`, and then its lock is
    ///    released. If it has [reserved](crate::Guard::reserve) time, the masters free the lock
    ///    when that is over. A section with [`finish_on_loss`](crate::Request::finish_on_loss) may
    ///    finish.
    /// 3. The call waits until all guards are released or dropped. It then waits for each release
    ///    until a quorum has confirmed it, or the key's TTL has passed. In the second case, the key
    ///    can live for one more TTL if an extension was held up in the network.
    ///
    /// A shutdown never takes a lock from a guard, because the holder may be in the middle
    /// of a write. Code that holds a guard can watch [`shutting_down`](Self::shutting_down). In a
    /// forked child, the call does not wait for guards and requests that were inherited from the
    /// parent.
    ///
    /// Within `limit`, the call then waits up to 1 s for the [log and the
    /// metrics](crate::guide::runtime#logs-and-metrics).
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn serve(_: &redquorum::Redlock) {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let stop = async {
    ///     tokio::signal::ctrl_c().await?;
    ///     anyhow::Ok(redlock.shutdown(Duration::from_secs(2)).await?)
    /// };
    /// // The sections in `serve` stop and release their locks only while `serve` is polled.
    /// let ((), stopped) = tokio::join!(serve(&redlock), stop);
    /// stopped?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ShutdownError`] if the limit is reached. The remaining guards stay valid, and you can call
    /// `shutdown` again.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or if the runtime's timer is not enabled.
    ///
    /// # Cancel safety
    ///
    /// The shutdown begins at the first poll, and can't be undone.
    pub async fn shutdown(&self, limit: Duration) -> Result<(), ShutdownError> {
        let activity = self.coordinator.activity();
        activity.close();
        activity.stopping.cancel();
        let began = Instant::now();
        let released = timeout_unless_ready(limit, self.wait_until_released()).await;
        self.flush_reports(limit, began).await;
        released.map_err(|_| ShutdownError {
            limit,
            active: activity.users.len(),
            stopped: 0,
            abandoned: 0,
            refused: 0,
            is_released: false,
        })
    }

    /// Like [`shutdown`](Self::shutdown), but running sections keep their locks and may finish. The
    /// call returns as soon as all sections have finished and all locks are released, and after
    /// `limit` at the latest.
    ///
    /// 1. New and waiting requests fail with [`LockError::Shutdown`](crate::LockError::Shutdown),
    ///    unless a running section of this client awaits them. A task that a section has spawned is
    ///    not part of the section. [`shutting_down`](Self::shutting_down) becomes ready. A
    ///    [job](crate::Once) still starts if the masters are already being told that its run has
    ///    begun.
    /// 2. [Sections](crate::Request::run), including the sections of
    ///    [`lead`](crate::Election::lead) and [`Once::run`](crate::Once::run), go on. Work that
    ///    never ends by itself, such as a leader's, should watch `shutting_down` and return.
    /// 3. The remaining sections are dropped as by `shutdown` one second before the limit, which
    ///    leaves time for the releases. With a limit under 4 s, they are dropped after three
    ///    quarters of the limit. Calling `shutdown` during a drain drops them at once.
    ///
    /// Call `drain` while the runtimes of your sections and guards still run. **Under actix-web,
    /// call `drain` before you stop the server**; see the
    /// [recipe](crate::guide::jobs#stop-without-losing-a-charge).
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn serve(_: &redquorum::Redlock) {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let stop = async {
    ///     tokio::signal::ctrl_c().await?; // a service also waits for SIGTERM
    ///     // Choose a limit above your longest section.
    ///     anyhow::Ok(redlock.drain(Duration::from_secs(25)).await?)
    /// };
    /// // Use `join!`, because `select!` would drop the sections in `serve` halfway.
    /// let ((), drained) = tokio::join!(serve(&redlock), stop);
    /// drained?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ShutdownError`] if step 3 stopped a section, or some locks were not released within the
    /// limit. The call also fails if a runtime has ended with an unfinished section, even before
    /// the call.
    ///
    /// Work under a guard gets no further lock, and may then be left half done. So the call fails if
    /// a task whose request it has refused releases or drops a guard afterwards. It can't tell that
    /// a refused task was working for another one that has a guard.
    ///
    /// Two kinds of unfinished section are logged, but don't make the call fail:
    ///
    /// - a section that your own code cancels, by a timeout, or by aborting and awaiting its task;
    /// - a section whose `LocalSet` is dropped in the context of a runtime that is still running.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime, or if the runtime's timer is not enabled.
    ///
    /// # Cancel safety
    ///
    /// Step 1 happens at the first poll, and can't be undone. If the future is dropped before step
    /// 3, the sections go on.
    pub async fn drain(&self, limit: Duration) -> Result<(), ShutdownError> {
        let activity = self.coordinator.activity();
        let stopped_before = activity.stopped.load(Ordering::SeqCst);
        let refused_before = activity.refusals.under_guards();
        // This drain also reports sections that were abandoned before it began, unless an earlier
        // drain has reported them.
        let already_reported = activity.abandoned_reported.load(Ordering::SeqCst);
        activity.close();
        let drained = async {
            // Let the sections run until shortly before the limit, and then stop them. The rest of
            // the time is kept for releasing their locks.
            let time_for_sections = limit - drain_reserve(limit);
            if timeout_unless_ready(time_for_sections, activity.users.wait())
                .await
                .is_err()
            {
                activity.stopping.cancel();
            }
            self.wait_until_released().await;
        };
        let began = Instant::now();
        let is_released = timeout_unless_ready(limit, drained).await.is_ok();
        self.flush_reports(limit, began).await;
        let stopped = activity.stopped.load(Ordering::SeqCst) - stopped_before;
        let all_abandoned = activity.abandoned.load(Ordering::SeqCst);
        activity
            .abandoned_reported
            .fetch_max(all_abandoned, Ordering::SeqCst);
        let abandoned = all_abandoned - already_reported;
        let refused = activity.refusals.under_guards() - refused_before;
        if is_released && stopped == 0 && abandoned == 0 && refused == 0 {
            return Ok(());
        }
        Err(ShutdownError {
            limit,
            active: if is_released { 0 } else { activity.users.len() },
            stopped,
            abandoned,
            refused,
            is_released,
        })
    }

    /// Waits until no guard or request is left. Then waits until each release is confirmed by a
    /// quorum, or its key's TTL has passed.
    async fn wait_until_released(&self) {
        self.coordinator.activity().users.wait().await;
        let background = self.coordinator.background();
        // `unsettled` and `unconfirmed` are watch channels that serve as counters, and carry no
        // messages. A release holds a receiver of `unsettled` while it awaits replies, and so does
        // the write that records a job's run. A release holds a receiver of `unconfirmed` while it
        // lacks a quorum. `closed` returns when no receiver is left.
        background.unsettled.closed().await;
        background.unconfirmed.closed().await;
    }

    /// Waits until the queued log lines and metrics are delivered, because the process is about to
    /// end. Gives up after 1 s, or when `limit` has passed since `began`.
    async fn flush_reports(&self, limit: Duration, began: Instant) {
        self.coordinator.flush_warnings();
        let left = limit.saturating_sub(began.elapsed());
        let _ = timeout_unless_ready(left, self.coordinator.wait_until_reported()).await;
    }

    /// Waits until a [`shutdown`](Self::shutdown) or [`drain`](Self::drain) begins. Race this
    /// future with work that holds a guard, or that should end early in a drain.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn process_batch() {}
    /// # async fn doc(redlock: redquorum::Redlock) -> anyhow::Result<()> {
    /// let request = redlock.lock("worker");
    /// let working = request.hold(async |_lease| loop {
    ///     process_batch().await; // outside the `select!`, so that a drain lets the batch finish
    ///     tokio::select! {
    ///         () = redlock.shutting_down() => break,
    ///         () = tokio::time::sleep(Duration::from_secs(1)) => {}
    ///     }
    /// });
    /// working.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    ///
    /// Dropping the future changes nothing.
    pub async fn shutting_down(&self) {
        self.coordinator.activity().closing.cancelled().await;
    }
}

/// Like tokio's `timeout`, but creates no timer if `future` is ready at once. This matters if
/// [`blocking`](crate::blocking) could not start the thread that runs its timers. Creating a timer
/// would then panic, but a drain that has nothing to wait for still works.
async fn timeout_unless_ready(
    limit: Duration,
    future: impl Future<Output = ()>,
) -> Result<(), Elapsed> {
    let mut future = pin!(future);
    match poll_immediate(&mut future).await {
        Some(()) => Ok(()),
        None => timeout(limit, future).await,
    }
}
