//! Sends one command to all masters at once, and collects their replies.

use std::mem;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::slot::Slot;
use crate::coordinator::Masters;
use crate::core::record::TakeStatus;
use crate::core::{MasterSet, Moment, TieReply, Vote};
use crate::error::report::RoundReport;
use crate::master::queue::Advice;
use crate::master::{Answer, Command, Fault, Inbox, LateReplies, Need, ReplyTo};
use crate::runtime::timeout::within;
use crate::settings::risk::Risk;
use crate::settings::timing::SHORT_TIMEOUT;

/// A command that was sent to all masters.
pub(crate) struct Replies {
    masters: Arc<Masters>,
    started: Moment,
    /// When the command was last sent, which is later if some masters were asked again.
    last_asked: Moment,
    slots: Vec<Slot>,
    /// `None` when no reply is awaited. Dropping it cancels the commands that are still queued,
    /// except for releases.
    inbox: Option<Inbox>,
    /// The masters that were skipped because of an outage, and the command that they may yet be
    /// sent.
    skipped: Option<(MasterSet, Arc<Command>)>,
}

impl Replies {
    /// Sends the command to all masters, in order. The start time is read before the first send
    /// (S2).
    pub(crate) fn send(masters: &Arc<Masters>, command: &Arc<Command>) -> Self {
        Self::send_to(MasterSet::first(masters.all.len()), masters, command)
    }

    /// Sends the command to some of the masters, in their order.
    pub(crate) fn send_to(some: MasterSet, masters: &Arc<Masters>, command: &Arc<Command>) -> Self {
        Self::send_at(masters.clock.now(), some, masters, command)
    }

    /// Like [`send_to`](Self::send_to), with a start time that the caller has just read.
    pub(crate) fn send_at(
        started: Moment,
        some: MasterSet,
        masters: &Arc<Masters>,
        command: &Arc<Command>,
    ) -> Self {
        let mut replies = Self {
            masters: masters.clone(),
            started,
            last_asked: started,
            slots: masters.all.iter().map(|_| Slot::Unsent).collect(),
            inbox: None,
            skipped: None,
        };
        replies.ask(some, command, started);
        replies
    }

    /// Sends the command again to some of the masters.
    pub(crate) fn ask_again(&mut self, some: MasterSet, command: &Arc<Command>) {
        self.last_asked = self.now();
        self.ask(some, command, self.last_asked);
    }

    fn ask(&mut self, some: MasterSet, command: &Arc<Command>, now: Moment) {
        self.queue(some, command, now, Need::Optional);
        self.skip(self.select(Slot::is_outage).intersection(some), command);
    }

    /// Marks these masters as skipped: they are sent the command only if the verdict needs them.
    pub(crate) fn skip(&mut self, some: MasterSet, command: &Arc<Command>) {
        if !some.is_empty() {
            self.skipped = Some((self.skipped().union(some), command.clone()));
        }
    }

    pub(crate) fn skipped(&self) -> MasterSet {
        self.skipped
            .as_ref()
            .map_or(MasterSet::EMPTY, |(skipped, _)| *skipped)
    }

    /// Sends the command to those of these masters that were skipped.
    pub(crate) fn ask_skipped(&mut self, some: MasterSet) {
        if let Some((skipped, command)) = self.skipped.take() {
            self.queue(
                skipped.intersection(some),
                &command,
                self.now(),
                Need::Needed,
            );
            self.skipped = Some((skipped.without(some), command));
        }
    }

    /// Gives up on the skipped masters: they will not be sent the command.
    pub(crate) fn leave_skipped(&mut self) {
        self.skipped = None;
    }

    fn queue(&mut self, some: MasterSet, command: &Arc<Command>, now: Moment, need: Need) {
        for master in some.iter() {
            self.slots[master] = Slot::Awaited;
            let reply = ReplyTo::new(self.inbox.get_or_insert_default(), master);
            self.masters.all[master].send(command, now, need, reply);
        }
        // `send` fails at once for a master that can't vote.
        self.read();
    }

    /// The time just before the first command was sent.
    pub(crate) fn started(&self) -> Moment {
        self.started
    }

    pub(crate) fn now(&self) -> Moment {
        self.masters.clock.now()
    }

    pub(crate) fn short_timeout(&self) -> Duration {
        self.masters.short_timeout()
    }

    /// The time since [`started`](Self::started).
    pub(crate) fn elapsed(&self) -> Duration {
        self.now().since(self.started)
    }

    /// The time from [`started`](Self::started) until masters were last asked.
    pub(crate) fn last_asked_after(&self) -> Duration {
        self.last_asked.since(self.started)
    }

    /// The masters with a reply or a fault, including a fault that kept the command from being
    /// sent.
    pub(crate) fn replied(&self) -> MasterSet {
        self.select(|slot| matches!(slot, Slot::Replied { .. }))
    }

    /// This master's vote: `Absent` if it was not asked, or has not replied.
    pub(crate) fn vote(&self, master: usize) -> Vote {
        self.slots[master].vote()
    }

    pub(crate) fn as_tie_reply(&self, master: usize) -> TieReply {
        self.slots[master].as_tie_reply()
    }

    /// Why this master has no vote.
    pub(crate) fn fault(&self, master: usize) -> Option<Fault> {
        self.slots[master].reported_fault(&*self.masters.all[master])
    }

    pub(crate) fn masters(&self) -> &Arc<Masters> {
        &self.masters
    }

    /// When this master's reply arrived, if it was asked.
    pub(crate) fn arrived(&self, master: usize) -> Option<Moment> {
        Some(self.started.after(self.slots[master].latency()?))
    }

    /// By how much the key outlives its lease on this master (S22).
    pub(crate) fn margin(&self, master: usize) -> Duration {
        self.slots[master].margin()
    }

    pub(crate) fn answer(&self, master: usize) -> Option<Answer> {
        self.slots[master].answer()
    }

    /// The replies to a request for a lock, by master.
    pub(crate) fn as_takes(&self) -> impl Iterator<Item = TakeStatus> {
        self.slots.iter().map(|slot| slot.as_take(self.started))
    }

    /// The fencing counter of each master that granted a fenced lock.
    pub(crate) fn counts(&self) -> Vec<(usize, u64)> {
        let slots = self.slots.iter().enumerate();
        let counts = slots.filter_map(|(master, slot)| match slot.answer()? {
            Answer::Counted(count) => Some((master, count)),
            _ => None,
        });
        counts.collect()
    }

    /// Moves the replies that have arrived from the inbox to their slots.
    pub(crate) fn read(&mut self) {
        let Some(inbox) = &self.inbox else { return };
        let started = self.started;
        let slots = &mut self.slots;
        inbox.read(|master, reply, arrival| {
            let latency = arrival.map(|arrival| arrival.arrived.since(started));
            slots[master] = Slot::new(
                reply,
                latency,
                arrival.map_or(0, |arrival| arrival.margin_millis),
            );
        });
        if !slots.iter().any(|slot| matches!(slot, Slot::Awaited)) {
            self.inbox = None;
        }
    }

    /// Waits up to `limit` for the replies of the `wanted` masters. Returns whether all arrived.
    pub(crate) async fn await_replies(
        &mut self,
        limit: Duration,
        wanted: impl Fn(usize) -> bool,
    ) -> bool {
        let in_time = within(limit, |context| {
            loop {
                self.read();
                let slots = self.slots.iter().enumerate();
                let awaited =
                    slots.filter(|(master, slot)| matches!(slot, Slot::Awaited) && wanted(*master));
                match awaited.count() {
                    0 => return Poll::Ready(()),
                    missing => ready!(self.wait_for(missing, context)),
                }
            }
        });
        in_time.await.is_some()
    }

    /// Ready once this many replies, or a fault, have arrived since the last [`read`](Self::read).
    pub(crate) fn wait_for(&self, replies: usize, context: &Context<'_>) -> Poll<()> {
        let inbox = self.inbox.as_ref();
        inbox.map_or(Poll::Pending, |inbox| inbox.wait_for(replies, context))
    }

    /// Counts the masters that have not replied as timed out and silent.
    pub(crate) fn time_out(&mut self) {
        if self.elapsed() >= self.masters.settings.short_timeout() {
            self.report_overdue(self.elapsed(), Need::Optional);
        }
        self.cancel_as_timed_out();
    }

    /// Reports and returns the awaited masters whose replies usually come within `waited`.
    pub(crate) fn report_overdue(&mut self, waited: Duration, need: Need) -> MasterSet {
        self.read();
        let masters = &self.masters;
        let least = masters.settings.short_timeout().min(SHORT_TIMEOUT);
        let is_late = |master: usize| waited >= least.max(masters.all[master].reply_timeout());
        let overdue = masters.select(is_late).intersection(self.awaited());
        for master in overdue.iter() {
            masters.all[master].report_overdue(need);
        }
        overdue
    }

    /// Awaits no further replies. Commands that are still queued are not sent, except for releases.
    pub(crate) fn cancel(&mut self) {
        if let Some(inbox) = &self.inbox {
            inbox.withdraw_parked();
        }
        self.read();
        self.inbox = None;
    }

    /// Cancels, and counts the masters that have not replied as timed out.
    pub(crate) fn cancel_as_timed_out(&mut self) {
        self.cancel();
        let after = self.elapsed();
        for slot in &mut self.slots {
            if let Slot::Awaited = slot {
                *slot = Slot::new(Err(Fault::TimedOut { after }), Some(after), 0);
            }
        }
    }

    /// Waits up to the short timeout for the outstanding replies, and counts the rest as timed out.
    ///
    /// One slow master raises that timeout for all. The others are reported as soon as they are late
    /// by their own measure, or a second master could become slow unnoticed.
    pub(crate) async fn settle(&mut self) {
        let masters = &self.masters;
        let own_timeout = |master: usize| masters.all[master].reply_timeout();
        let earliest = self.awaited().iter().map(own_timeout).min();
        let earliest = earliest.map(|own| own.max(masters.settings.short_timeout()));
        let mut limit = self.short_timeout();
        if let Some(earliest) = earliest.filter(|earliest| *earliest < limit)
            && !self.await_replies(earliest, |_| true).await
        {
            self.report_overdue(self.elapsed(), Need::Optional);
            limit -= earliest;
        }
        self.settle_within(limit).await;
    }

    /// Like `settle`, with another timeout. Missing one below the short timeout does not mark a
    /// master as silent.
    pub(crate) async fn settle_within(&mut self, limit: Duration) {
        if !self.await_replies(limit, |_| true).await {
            self.time_out();
        }
    }

    /// Runs `settle` in a task, because a queued command is sent only while its reply is awaited.
    pub(crate) fn settle_in_background(mut self) {
        self.read();
        if !self.is_complete() {
            let masters = self.masters.clone();
            masters.spawn_unsettled(async move { self.settle().await });
        }
    }

    /// Waits for one more reply, until `limit` after the start. Then the missing ones count as
    /// timed out.
    pub(crate) async fn next_or_time_out(&mut self, limit: Duration) {
        match within(limit.saturating_sub(self.elapsed()), |context| {
            self.wait_for(1, context)
        })
        .await
        {
            Some(()) => self.read(),
            None => self.time_out(),
        }
    }

    /// Moves the state out, so that another task can await the outstanding replies.
    pub(crate) fn take(&mut self) -> Replies {
        Replies {
            masters: self.masters.clone(),
            started: self.started,
            last_asked: self.last_asked,
            slots: mem::take(&mut self.slots),
            inbox: self.inbox.take(),
            skipped: self.skipped.take(),
        }
    }

    pub(crate) fn late(&self) -> Option<LateReplies> {
        self.inbox.as_ref().map(LateReplies::of)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.inbox.is_none()
    }

    pub(crate) fn awaited(&self) -> MasterSet {
        self.select(|slot| matches!(slot, Slot::Awaited))
    }

    /// The masters that have a committed marker.
    pub(crate) fn committed(&self) -> MasterSet {
        self.select(|slot| slot.answer() == Some(Answer::Committed))
    }

    /// The masters that have answered, or may yet.
    pub(crate) fn may_answer(&self) -> MasterSet {
        self.select(|slot| matches!(slot, Slot::Awaited) || slot.answer().is_some())
    }

    /// The masters that executed the command, may have, or still may. Excludes those that were not
    /// asked or replied no.
    pub(crate) fn may_have_agreed(&self) -> MasterSet {
        self.select(Slot::may_have_agreed)
    }

    /// The masters that executed the command.
    pub(crate) fn agreed(&self) -> MasterSet {
        self.select(Slot::has_agreed)
    }

    /// The masters that replied no: the key does not have the token.
    pub(crate) fn refused(&self) -> MasterSet {
        self.select(|slot| slot.answer().is_some_and(Answer::is_no))
    }

    /// Whether another process was woken.
    pub(crate) fn has_woken_another(&self) -> bool {
        let mut slots = self.slots.iter();
        slots.any(|slot| matches!(slot.answer(), Some(Answer::WokeAnother)))
    }

    /// This master's reply to a join.
    pub(crate) fn advice(&self, master: usize) -> Option<Advice> {
        match self.slots[master].answer()? {
            Answer::Advice(advice) => Some(advice),
            _ => None,
        }
    }

    /// The masters that were skipped because they are silent.
    pub(crate) fn silent(&self) -> MasterSet {
        self.select(|slot| matches!(slot.fault(), Some(Fault::Silent { .. })))
    }

    /// The masters that were asked, and did not reply in time.
    pub(crate) fn timed_out(&self) -> MasterSet {
        self.select(|slot| matches!(slot.fault(), Some(Fault::TimedOut { .. })))
    }

    /// The masters whose connection broke before the reply, or was closed because the server has
    /// stepped down.
    pub(crate) fn broken(&self) -> MasterSet {
        self.select(Slot::is_broken)
    }

    /// Counts these masters, which were not sent the command, as absent because they refused the run.
    pub(crate) fn leave_out(&mut self, refusers: MasterSet) {
        for master in refusers.iter() {
            let (risk, cause) = (Risk::Eviction, "it can't keep this run's marker".into());
            self.slots[master] = Slot::new(Err(Fault::Unsafe { risk, cause }), None, 0);
        }
    }

    /// The masters that were refused as unsafe.
    pub(crate) fn unsafe_masters(&self) -> MasterSet {
        self.select(|slot| matches!(slot.fault(), Some(Fault::Unsafe { .. })))
    }

    /// The masters without an answer: not asked, still awaited, or failed.
    pub(crate) fn unanswered(&self) -> MasterSet {
        self.select(|slot| !matches!(slot, Slot::Replied { reply: Ok(_), .. }))
    }

    pub(crate) fn report(&self) -> RoundReport {
        let masters = self.masters.all.iter();
        let reports = masters
            .zip(&self.slots)
            .map(|(master, slot)| slot.report(&**master));
        let mut report = RoundReport::new(reports.collect());
        report.is_clock_paused =
            report.has_fault(Fault::may_only_need_time) && self.masters.clock.is_tokio_paused();
        report
    }

    fn select(&self, wanted: impl Fn(&Slot) -> bool) -> MasterSet {
        MasterSet::of(self.slots.len(), |master| wanted(&self.slots[master]))
    }
}
