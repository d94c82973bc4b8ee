//! Sends a release, waits for its verdict, and leaves the retries to the connections.
//! [`PendingRelease`] says which those are.

use std::sync::Arc;
use std::{future, mem};

use futures::future::OptionFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::coordinator::local_queue::Successor;
use crate::coordinator::{Coordinator, Masters};
use crate::core::record::{PendingRelease, Retries};
use crate::core::{MasterSet, Refusal, ReleaseRound, ReleaseVerdict, Ttl};
use crate::format::token::ClientName;
use crate::master::{Action, Command, Confirmations, LateReplies, UnconfirmedRelease};
use crate::round::claim::{Claim, Sent};
use crate::round::replies::Replies;
use crate::round::{VoteCounter, run};
use crate::runtime::exit::ExitDelay;
use crate::runtime::receipt::Receipts;
use crate::settings::timing::{RELEASE_AT_EXIT, RELEASE_GRACE};

impl Claim {
    /// The owner's release. Nothing is left to do when the claim is dropped.
    pub(crate) fn release(&self) -> Release {
        self.send_release(&mut self.sent())
    }

    /// Sends the release that commits a job's marker. The commit may yet be taken back, so it is
    /// not retried unless [`Release::make_final`] is called (S25).
    pub(crate) fn commit(&self) -> Release {
        let masters = self.live_masters();
        let mut sent = self.sent();
        let record = sent.cancel_takes();
        let pending = record.release(self.via(&masters), masters.clock.now());
        let command = self.command(pending.keep_for.map_or(Action::Release, Action::KeepFor));
        Release::send_once(&self.coordinator, &self.masters, &masters, command, pending)
    }

    /// Releases the lock, unless it was released already. Must not be called in a forked child.
    pub(crate) fn release_once(&self) -> Option<Release> {
        let mut sent = self.sent();
        (!sent.is_released()).then(|| self.send_release(&mut sent))
    }

    /// Releases the remaining keys of a lost lock, once.
    pub(crate) fn release_lost(&self) {
        if self.masters.is_forked() {
            return;
        }
        let mut sent = self.sent();
        let masters = self.live_masters();
        let pending = sent
            .cancel_takes()
            .release_lost(self.via(&masters), masters.clock.now());
        let release =
            pending.map(|pending| self.release_and_pass_on(&mut sent, &masters, pending, None));
        drop(sent);
        drop(release);
    }

    fn send_release(&self, sent: &mut Sent) -> Release {
        let masters = self.live_masters();
        let record = sent.cancel_takes();
        let refusal = record.refusal();
        let pending = record.release(self.via(&masters), masters.clock.now());
        self.release_and_pass_on(sent, &masters, pending, refusal)
    }

    /// Sends the release, and passes the lock on to the next task or process (S19).
    fn release_and_pass_on(
        &self,
        sent: &mut Sent,
        masters: &Arc<Masters>,
        mut pending: PendingRelease,
        refusal: Option<Refusal>,
    ) -> Release {
        let place = sent.place.take();
        let queues = &masters.local_queues;
        let mut is_handed_over = false;
        let mut caller = || match (&place, refusal) {
            // If the request's connections have ended, waiters could not notify this holder, so
            // assume that there are some.
            (Some(place), _) => {
                let (successor, must_call) = place.prepare_release();
                is_handed_over = successor == Successor::LocalTask;
                let calls = must_call || !Arc::ptr_eq(masters, &self.masters);
                calls.then_some(self.masters.name)
            }
            // The key of a failed attempt may have kept a master from calling a waiter.
            (None, Some(_)) => (!sent.takes.agreed().is_empty()).then_some(ClientName::NOBODY),
            // If this process is in the masters' queues, then it is there for another task.
            (None, None) => Some(ClientName::NOBODY),
        };
        let action = match pending.keep_for {
            Some(min_hold) => Action::KeepFor(min_hold),
            None => caller().map_or(Action::Release, Action::ReleaseAndWake),
        };
        if self.token().is_shared() {
            pending.record_shared();
        }
        if self.has_margin {
            let life = pending.key_life.as_duration() + masters.settings.longest_overlap.get();
            pending.key_life = Ttl::new(life).unwrap_or(Ttl::MAX);
        }
        let command = self.command(action);
        let mut release =
            Release::send(&self.coordinator, &self.masters, masters, command, pending);
        release.is_handed_over = is_handed_over;
        match place {
            Some(place) => place.finish_release(pending.keep_for.is_some()),
            None if refusal.is_some() => {}
            None => queues.on_released(&self.key),
        }
        release
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let sent = self.sent_mut();
        if sent.is_released() {
            return;
        }
        if self.masters.is_forked() {
            // A thread of the parent may have had the queue locked when this process was forked.
            mem::forget(self.sent_mut().place.take())
        } else if let Some(mut release) = self.release_once() {
            // Keys on a minority keep nobody out, so they are not worth a slow exit.
            let keys = release.state.pending.may_have_key.len();
            if self.masters.settings.quorum.is_blocked_by(keys) {
                release.delay_exit();
            }
        }
    }
}

/// A release that was sent. If it is dropped before all masters have replied, it goes on in the
/// background (S5, S6).
pub(crate) struct Release {
    replies: Replies,
    state: ReleaseState,
    /// A task of this process tries next.
    is_handed_over: bool,
}

#[derive(Clone)]
struct ReleaseState {
    coordinator: Arc<Coordinator>,
    /// The connections over which the lock was requested.
    own: Arc<Masters>,
    command: Arc<Command>,
    pending: PendingRelease,
    late: Option<LateReplies>,
    observer: Option<Arc<dyn ReleaseObserver>>,
    /// Whether the masters that have not replied get the command again after it is dropped.
    is_final: bool,
    /// Whether the exit of the process waits briefly for the release, because no caller does.
    delays_exit: bool,
}

/// Gets the replies to a release when no more are awaited.
pub(crate) trait ReleaseObserver: Send + Sync {
    fn on_finished(&self, replies: &Replies, pending: &PendingRelease);
}

impl Release {
    /// Sends the command over `masters`.
    pub(super) fn send(
        coordinator: &Arc<Coordinator>,
        own: &Arc<Masters>,
        masters: &Arc<Masters>,
        command: Arc<Command>,
        pending: PendingRelease,
    ) -> Self {
        remember_for_new_servers(masters, &command, &pending);
        let mut release = Self::send_once(coordinator, own, masters, command, pending);
        release.state.is_final = true;
        release
    }

    fn send_once(
        coordinator: &Arc<Coordinator>,
        own: &Arc<Masters>,
        masters: &Arc<Masters>,
        command: Arc<Command>,
        pending: PendingRelease,
    ) -> Self {
        let send = || Replies::send(masters, &command);
        let mut replies = if pending.may_have_key.is_empty() {
            Receipts::waive(send)
        } else {
            send()
        };
        // A stopped server executes the release when it goes on, even if this process has ended by
        // then.
        replies.ask_skipped(replies.silent().intersection(pending.may_have_key));
        let state = ReleaseState {
            coordinator: coordinator.clone(),
            own: own.clone(),
            command,
            pending,
            late: replies.late(),
            observer: None,
            is_final: false,
            delays_exit: false,
        };
        Self {
            replies,
            state,
            is_handed_over: false,
        }
    }

    /// Lets a [commit](Claim::commit) be retried like any other release.
    pub(crate) fn make_final(&mut self) {
        let state = &mut self.state;
        remember_for_new_servers(self.replies.masters(), &state.command, &state.pending);
        state.is_final = true;
    }

    pub(crate) fn set_observer(&mut self, observer: Arc<dyn ReleaseObserver>) {
        self.state.observer = Some(observer);
    }

    /// Has the exit of the process wait briefly for this release, unless it is
    /// [awaited](Self::confirm) (S17).
    pub(crate) fn delay_exit(&mut self) {
        self.state.delays_exit = true;
    }

    pub(crate) fn replies(&self) -> &Replies {
        &self.replies
    }

    /// The state of the release, updated with the replies read so far.
    pub(crate) fn pending(&mut self) -> &PendingRelease {
        self.state.update(&self.replies)
    }

    /// Waits for the verdict, up to the long timeout.
    pub(crate) async fn verdict(&mut self) -> ReleaseVerdict {
        let masters = self.replies.masters();
        let limit = masters.long_timeout(self.state.pending.key_life.as_duration());
        let quorum = masters.settings.quorum;
        let mut round = ReleaseRound::new(quorum);
        let verdict = run(&mut round, &mut self.replies, limit, &mut self.state).await;
        self.replies
            .log_verdict("release", &self.state.command.key, verdict);
        // With an even number of masters, half of them are enough for `NotHeld`, but are not a
        // quorum.
        while verdict == ReleaseVerdict::NotHeld
            && !self.pending().has_freed(quorum)
            && !self.replies.is_complete()
        {
            self.replies.next_or_time_out(limit).await;
        }
        verdict
    }

    /// Waits for the verdict. Slower masters that may have the key then get as much time again as the
    /// verdict took, but only until the short timeout has passed. A master that is already further behind
    /// gets no time, or it would delay every release.
    ///
    /// Nor does any master after a hand-over, because the next attempt follows the release on each
    /// connection. A caller that waited would often ask again too late to be handed the lock back.
    pub(crate) async fn confirm(&mut self) -> ReleaseVerdict {
        let started = Instant::now();
        let verdict = self.verdict().await;
        let unconfirmed = self.pending().unconfirmed();
        if !unconfirmed.is_empty() && !self.is_handed_over {
            let taken = started.elapsed();
            let left = self.replies.short_timeout().saturating_sub(taken);
            let grace = taken.max(RELEASE_GRACE).min(left);
            let (masters, now) = (self.replies.masters(), Instant::now());
            let prompt = masters.select(|master| masters.all[master].lag(now) <= taken + grace);
            let is_wanted = |master| unconfirmed.intersection(prompt).contains(master);
            self.replies.await_replies(grace, is_wanted).await;
        }
        self.state.delays_exit = false;
        verdict
    }
}

/// With `max_pause`, a server that takes over is sent the recent releases again.
fn remember_for_new_servers(masters: &Masters, command: &Command, pending: &PendingRelease) {
    if masters.settings.quarantine().max_pause().is_some() {
        for master in pending.may_have_key.iter() {
            let release = UnconfirmedRelease::of(command, pending.key_life);
            masters.all[master].remember_release(release);
        }
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        let Self { replies, state, .. } = self;
        // The parent process goes on with the release (S17). Only an incomplete release is awaited,
        // so only that can be inherited.
        if !replies.is_complete() && state.own.is_forked() {
            return;
        }
        // If no master can have the key, as after most refusals, the replies are not worth waking
        // another thread.
        let is_moot =
            state.pending.may_have_key.is_empty() && state.command.action == Action::Release;
        if replies.is_complete() || is_moot {
            return state.finish(replies);
        }
        state.note_wake_up(replies);
        let mut rest = Unsettled {
            replies: replies.take(),
            state: state.clone(),
            _counted: state.own.background.unsettled.subscribe(),
            _exit_delay: state.delays_exit.then(ExitDelay::for_quorum),
        };
        let runtime = state.coordinator.background_runtime(&state.own);
        runtime.spawn(async move { rest.settle().await });
    }
}

/// A release whose last replies are awaited in the background. It finishes even if its task is
/// dropped.
struct Unsettled {
    replies: Replies,
    state: ReleaseState,
    _counted: watch::Receiver<()>,
    _exit_delay: Option<ExitDelay>,
}

impl Unsettled {
    async fn settle(&mut self) {
        self.replies.settle().await;
    }
}

impl Drop for Unsettled {
    fn drop(&mut self) {
        self.state.finish(&self.replies);
    }
}

impl VoteCounter for ReleaseState {
    const ACCEPTS_SPLIT_VOTE: bool = true;

    /// A master whose connection broke counts as skipped, once. To send a release twice is harmless
    /// (S7).
    fn review(&mut self, replies: &mut Replies) {
        replies.skip(self.pending.record_broken(replies.broken()), &self.command);
    }
}

impl ReleaseState {
    fn update(&mut self, replies: &Replies) -> &PendingRelease {
        self.pending
            .record_replies(replies.agreed(), replies.refused());
        &self.pending
    }

    fn note_wake_up(&self, replies: &Replies) {
        if replies.has_woken_another() {
            self.own.local_queues.on_woke_another(&self.command.key);
        }
    }

    /// Stops awaiting replies, and hands the remaining retries to the connections.
    fn finish(&mut self, replies: &Replies) {
        self.note_wake_up(replies);
        let retries = self.update(replies).retries();
        if self.is_final && !retries.all().is_empty() {
            self.retry(retries, replies.timed_out());
        }
        if let Some(pending) = self.pending.follow_up() {
            let Command { key, token, .. } = &*self.command;
            // The first release has woken whoever is next.
            let action = pending.keep_for.map_or(Action::Release, Action::KeepFor);
            let command = Command::new(action, key.clone(), token.clone());
            let background = self.coordinator.background_masters(&self.own);
            drop(Release::send(
                &self.coordinator,
                &background,
                &background,
                command,
                pending,
            ));
        }
        if let Some(observer) = &self.observer {
            observer.on_finished(replies, &self.pending);
        }
    }

    fn retry(&self, retries: Retries, timed_out: MasterSet) {
        // A late reply saves the retries that a timely one would have saved.
        let mut if_answered = self.pending;
        if_answered.record_replies(timed_out, MasterSet::EMPTY);
        let may_be_saved = timed_out.without(if_answered.retries().all());
        let background = self.coordinator.background_masters(&self.own);
        let is_blocking = self.own.settings.quorum.is_blocked_by(retries.all().len());
        let confirmations = is_blocking.then(|| self.delay_shutdown(retries.all()));
        let retry = |master: usize| UnconfirmedRelease {
            late_replies: may_be_saved
                .contains(master)
                .then_some(master)
                .zip(self.late.clone()),
            awaited: confirmations.clone().map(|all| (master, all)),
            _exit_delay: self.delays_exit.then(ExitDelay::for_any_master),
            ..UnconfirmedRelease::of(&self.command, self.pending.key_life)
        };
        let is_one_set = Arc::ptr_eq(&self.own, &background);
        for master in retries.own.iter().filter(|_| !is_one_set) {
            let successor = Some(background.all[master].clone());
            self.own.all[master].retry_release(UnconfirmedRelease {
                successor,
                ..retry(master)
            });
        }
        for master in retries.background.iter() {
            background.all[master].retry_release(retry(master));
        }
    }

    /// Makes a shutdown wait until a quorum is known to be free of the token, or the key's TTL has
    /// passed (P4).
    fn delay_shutdown(&self, retried: MasterSet) -> Confirmations {
        let masters = &self.own;
        let life = self.pending.key_life.as_duration();
        let confirmations = Confirmations::new(masters.every().without(retried));
        let kept = confirmations.clone();
        let quorum = masters.settings.quorum;
        let mut unconfirmed = masters.background.unconfirmed.subscribe();
        let runtime = self.coordinator.background_runtime(masters);
        let exit = self
            .delays_exit
            .then(|| delay_exit(self.coordinator.clone()));
        runtime.spawn(async move {
            let mut free = kept.subscribe();
            tokio::select! {
                biased;
                _ = timeout(life, free.wait_for(|free| quorum.is_met_by(free.len()))) => {}
                // The channel closes with the coordinator. No shutdown can follow then.
                _ = unconfirmed.changed() => {}
                Some(()) = OptionFuture::from(exit) => {}
            }
        });
        confirmations
    }
}

/// Delays the exit of the process from this call until the future is dropped. The retries of a
/// release end with the coordinator, which `main` drops right after its last guard. So the future
/// keeps the coordinator for as long as an exit would wait.
fn delay_exit(coordinator: Arc<Coordinator>) -> impl Future<Output = ()> {
    let delay = ExitDelay::for_quorum();
    async move {
        let _delay = delay;
        sleep(RELEASE_AT_EXIT).await;
        drop(coordinator);
        future::pending().await
    }
}
