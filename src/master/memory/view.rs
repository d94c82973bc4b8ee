//! Implements `Master` for an in-process master. Each `Redlock` has its own view of the master,
//! because each has its own quarantine settings.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Either};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::MemoryMaster;
use super::server::Reachability;
use crate::core::{Age, Moment, Takeover, Term, Ttl, fnv1a};
use crate::master::read::{Content, Cursor, Page, Query, ReadFuture};
use crate::master::{
    Command, ConnectionOwner, Eligibility, Fault, Listener, Master, MasterState, Need, Persistence,
    ReplyTo, Setup, UnconfirmedRelease,
};
use crate::settings::timing::{LONG_TIMEOUT, SINGLE_TRY_TIMEOUT};

/// What a master's clock shows when it is created. A request may be older than that.
const SOME_DATE: Duration = Duration::from_secs(1 << 30);

pub(crate) struct MemoryMasterView {
    master: MemoryMaster,
    eligibility: Eligibility,
    /// The runtime that awaits a delayed reply if the command was sent outside any runtime.
    runtime: Handle,
    /// The master notifies this client for as long as the listener lives.
    _listener: Arc<dyn Listener>,
}

impl MemoryMasterView {
    pub(super) fn new(
        master: MemoryMaster,
        eligibility: Eligibility,
        owner: ConnectionOwner,
    ) -> Self {
        let listener = Arc::from(owner.listener);
        let client = Arc::downgrade(&listener);
        master.memory().clients.connect(owner.client_name, client);
        if let Some(pause) = eligibility.quarantine.max_pause() {
            let mut memory = master.memory();
            memory.lowest_max_pause = memory.lowest_max_pause.min(pause);
        }
        Self {
            master,
            eligibility,
            runtime: owner.runtime,
            _listener: listener,
        }
    }

    fn refusal(&self, need: Need) -> Option<Fault> {
        self.outage()
            .filter(|fault| need == Need::Optional || !matches!(fault, Fault::Silent { .. }))
    }

    fn server_term(&self) -> Term {
        let uptime = self.master.uptime();
        let now = self.eligibility.clock.now();
        Term::new(
            Age::known(uptime.unwrap_or(Duration::MAX), now),
            Duration::ZERO,
            now,
        )
    }

    fn quarantine_fault(&self, ttl: Ttl) -> Option<Fault> {
        let eligibility = &self.eligibility;
        eligibility.quarantine_fault(ttl, self.server_term(), eligibility.clock.now())
    }
}

impl Master for MemoryMasterView {
    fn address(&self) -> &Arc<str> {
        self.master.address()
    }

    fn send(&self, command: &Arc<Command>, now: Moment, need: Need, mut reply: ReplyTo) {
        let action = command.action;
        let server_term = self.server_term();
        let eligibility = self.eligibility.clone();
        let fault = self.refusal(need);
        if let Some(fault) =
            fault.or_else(|| eligibility.quarantine_refusal(action, server_term, now))
        {
            return reply.refuse(fault);
        }
        let mut deliver = move |answer| {
            let answer = eligibility.flag_quarantined_extension(action, answer, server_term, now);
            reply.answer(answer, eligibility.clock.now());
        };
        match self.master.send(command) {
            Either::Left(answer) => deliver(answer),
            Either::Right(later) => {
                // The library's thread must get its answers while the caller's runtime is blocked.
                let current = Handle::try_current();
                current
                    .as_ref()
                    .unwrap_or(&self.runtime)
                    .spawn(async move { deliver(later.await) });
            }
        }
    }

    fn outage(&self) -> Option<Fault> {
        self.master.fault()
    }

    fn can_vote(&self) -> bool {
        self.outage().or(self.quarantine_fault(Ttl::MIN)).is_none()
    }

    fn send_unawaited(&self, release: &Arc<Command>) {
        let now = self.eligibility.clock.now();
        self.send(release, now, Need::Needed, ReplyTo::nobody());
    }

    fn retry_release(&self, release: UnconfirmedRelease) {
        self.master.memory().unconfirmed.push(release);
        self.master.retry_releases();
    }

    /// Does nothing: an in-memory master has no replica that could have missed a release.
    fn remember_release(&self, _: UnconfirmedRelease) {}

    fn has_ended(&self) -> bool {
        false
    }

    fn takeover(&self) -> Option<Takeover> {
        self.master.uptime()?;
        self.server_term().takeover(self.eligibility.quarantine)
    }

    fn quarantine(&self, ttl: Ttl) -> Option<Duration> {
        let now = self.eligibility.clock.now();
        let server_term = self.server_term();
        Some(server_term.votes_in(self.eligibility.quarantine, ttl, now))
    }

    fn full_quarantine(&self, time: Ttl) -> Option<Duration> {
        let now = self.eligibility.clock.now();
        Some(
            self.eligibility
                .full_quarantine(time, self.server_term(), now),
        )
    }

    fn backlog(&self) -> usize {
        self.master.memory().inbox.len()
    }

    fn lag(&self, now: Instant) -> Duration {
        let memory = self.master.memory();
        let oldest = memory.inbox.front();
        oldest.map_or(Duration::ZERO, |oldest| now + memory.delay - oldest.arrives)
    }

    fn is_connecting(&self) -> bool {
        false
    }

    fn first_connected(&self) -> Option<tokio::time::Instant> {
        None
    }

    fn is_catching_up(&self, _: Duration) -> bool {
        false
    }

    fn tracks_keys(&self) -> bool {
        true
    }

    fn keeps_queues(&self) -> bool {
        self.refusal(Need::Needed).is_none()
    }

    fn server_id(&self) -> Option<u64> {
        let id = fnv1a(self.address().as_bytes());
        self.outage().is_none().then_some(id)
    }

    fn server_time(&self) -> Option<Duration> {
        let time = self.master.origin().elapsed();
        Some(self.master.memory().read_clock(SOME_DATE + time))
    }

    fn reply_timeout(&self) -> Duration {
        Duration::ZERO
    }

    fn state(&self, ttl: Ttl) -> BoxFuture<'_, MasterState> {
        Box::pin(async move {
            let address = self.address().clone();
            if let Some(fault) = self.master.fault() {
                return MasterState::unconnected(address, fault);
            }
            let mut state = MasterState::new(address);
            state.connected = true;
            state.age = self.master.uptime();
            let is_stalled = self.master.memory().reachability == Reachability::Stalled;
            let after = LONG_TIMEOUT;
            if is_stalled && timeout(after, self.master.read(&[])).await.is_err() {
                state.fault = Some(Fault::TimedOut { after });
                return state;
            }
            state.latency = Some(self.master.round_trip());
            state.fault = self.master.memory().rejection();
            if state.fault.is_none() {
                state.fault = self.quarantine_fault(ttl);
                state.setup = Some(Setup {
                    persistence: Persistence::NoLastSnapshot,
                    ..Setup::default()
                });
            }
            state
        })
    }

    fn read<'a>(&'a self, query: Query<'a>) -> ReadFuture<'a, Vec<Content>> {
        Box::pin(async move {
            let quarantined = |ttl| self.quarantine_fault(ttl);
            if let Some(fault) = self
                .refusal(Need::Needed)
                .or(query.voting_on.and_then(quarantined))
            {
                return Err(fault);
            }
            let after = query.timeout;
            timeout(after, self.master.read(query.keys))
                .await
                .map_err(|_| Fault::TimedOut { after })
        })
    }

    fn has_voted_early(&self, _: Duration) -> ReadFuture<'_, bool> {
        let pause = self.master.memory().lowest_max_pause;
        std::future::ready(Ok(self.master.uptime() >= Some(pause))).boxed()
    }

    fn scan<'a>(&'a self, prefix: &'a [u8], _: Cursor) -> ReadFuture<'a, Page> {
        Box::pin(async move {
            let round_trip = Query::new(&[], SINGLE_TRY_TIMEOUT);
            self.read(round_trip).await?;
            let mut keys = self.master.keys();
            keys.extend(self.master.memory().evicted.keys().cloned());
            let keys = keys.into_iter().filter(|key| key.starts_with(prefix));
            Ok(Page {
                keys: keys.map(Into::into).collect(),
                next: None,
            })
        })
    }

    fn report_overdue(&self, _: Need) {
        let mut memory = self.master.memory();
        if memory.reachability == Reachability::Stalled {
            memory.silent_since.get_or_insert_with(Instant::now);
        }
    }
}
