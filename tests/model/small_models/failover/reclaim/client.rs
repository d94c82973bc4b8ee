//! What a client sends, and what it makes of the reply. It decides by the core's `Grant` and
//! `Terms`.

use crate::core::record::ExtendStep;
use crate::core::{ExtendReply, Vote};

use super::state::{Command, Origin, Phase, Request, Stage, State};
use super::{Mistake, Reclaim};
use crate::small_models::grant::{Grantor, StoredGrant, takeover};
use crate::small_models::{NOW, ago, drift, terms, ticks};

impl Reclaim {
    /// Acquires if the client is idle, and extends otherwise.
    pub(super) fn send(&self, state: &mut State, client: usize, to: usize, ttl: u8) -> Option<()> {
        let server = state.servers[to]?;
        let me = &state.clients[client];
        let step = || {
            let grant = me.grant.rebuild(me.granted_by.seen_from(Origin::at(to)));
            grant.step(Some(takeover(server.overlap)), NOW)
        };
        let command = match me.phase {
            Phase::Idle if server.quarantine == 0 => Command::Take,
            Phase::Expired | Phase::Releasing => return None,
            _ if self.lone && me.grant.left == 0 => return None,
            // An idle client has won the lock on the other masters.
            _ if step() == ExtendStep::SetAndExtend => Command::Restore,
            _ => Command::Extend,
        };
        self.dispatch(state, client, to, command, (ttl, self.margin(client)))
    }

    /// A server in its overlap has refused the writes of an extension, which is sent again without
    /// the margin.
    pub(super) fn fall_back(&self, state: &mut State, client: usize, to: usize) -> Option<()> {
        (state.servers[to]?.overlap > 0).then_some(())?;
        self.dispatch(state, client, to, Command::Extend, (self.ttl, 0))
    }

    fn dispatch(
        &self,
        state: &mut State,
        client: usize,
        to: usize,
        command: Command,
        (ttl, margin): (u8, u8),
    ) -> Option<()> {
        let server = state.servers[to]?;
        let me = &mut state.clients[client];
        let slots = &me.requests[..self.in_flight[client].max(1)];
        let slot = slots.iter().position(Option::is_none)?;
        me.phase = Phase::Active;
        me.undecided = match command {
            Command::Take if self.cleanup.is_some() => ttl,
            _ => 0,
        };
        me.requests[slot] = Some(Request {
            stage: Stage::Command(command),
            ttl,
            margin,
            elapsed: 0,
            server: Origin::at(to),
            quarantined: (server.quarantine > 0).then_some(server.overlap),
        });
        while self.in_flight[client] == 0 && state.clients[client].requests[slot].is_some() {
            self.deliver(state, client, slot);
        }
        Some(())
    }

    pub(super) fn deliver(&self, state: &mut State, client: usize, slot: usize) {
        let request = state.clients[client].requests[slot].take().unwrap();
        let Stage::Command(command) = request.stage else {
            return self.count(state, client, request);
        };
        let life = self.key_life(command, request.ttl, request.margin);
        let yes = self.execute(
            state,
            client,
            request.server.failovers.into(),
            command,
            life,
        );
        let stage = match command {
            Command::Restore => Some(Stage::Command(Command::Extend)),
            _ => yes.then_some(Stage::Yes),
        };
        state.clients[client].requests[slot] = stage.map(|stage| Request { stage, ..request });
    }

    /// The margin counts from the TTL of the lock, also in a shorter extension.
    pub(super) fn key_life(&self, command: Command, ttl: u8, margin: u8) -> u8 {
        match self.mistake {
            _ if margin == 0 => ttl,
            Some(Mistake::ShortKeys) => self.ttl + margin - 1,
            Some(Mistake::FirstSetLacksMargin) if command == Command::Take => ttl,
            _ => self.ttl + margin,
        }
    }

    /// A yes arrives. If it counts it moves the grant, whatever becomes of its round.
    fn count(&self, state: &mut State, client: usize, request: Request) {
        let me = &mut state.clients[client];
        let skips_quarantine = self.makes(Mistake::AnyYesCounts) || me.had_grant;
        let reply = match request.quarantined {
            Some(_) if !skips_quarantine => ExtendReply::ExtendedInQuarantine,
            _ => ExtendReply::Extended,
        };
        let overlap = if self.makes(Mistake::OverlapIgnored) {
            0
        } else {
            request.quarantined.unwrap_or_default()
        };
        let margin = if self.makes(Mistake::FallbackRecordsMargin) {
            self.margin(client)
        } else {
            request.margin
        };
        let ignores_drift = self.makes(Mistake::DriftIgnored) && request.quarantined.is_some();
        let allowance = if ignores_drift { 0 } else { self.drift };
        let asked = ago(request.elapsed);
        let lease = terms(request.ttl, allowance).lease(asked);
        let mut grant = me
            .grant
            .rebuild(match me.granted_by.seen_from(request.server) {
                Grantor::Earlier if self.misses_primaries => Grantor::Previous,
                grantor => grantor,
            });
        let vote = grant.count(reply, Some(takeover(overlap)), lease, asked, NOW);
        if vote != Vote::Yes || me.phase != Phase::Active {
            return;
        }
        grant.record_margin(lease, ticks(margin), drift(allowance));
        me.grant = StoredGrant::read(grant, overlap);
        me.granted_by = match me.grant.left {
            0 => Origin::default(),
            _ => request.server,
        };
        me.vote = me.vote.max(me.grant.left);
        me.had_grant = self.makes(Mistake::EndedGrantCounts);
    }

    pub(super) fn release(&self, state: &mut State, client: usize) {
        let me = &mut state.clients[client];
        (me.grant, me.granted_by, me.vote, me.had_grant) = Default::default();
        me.undecided = 0;
        if client == 0 {
            state.read = None;
        }
        let overtakes = |request: &Request| {
            self.makes(Mistake::ReleaseOvertakes)
                && matches!(request.stage, Stage::Command(Command::Restore))
        };
        if !me.requests.iter().flatten().all(overtakes) {
            me.phase = Phase::Releasing;
            return;
        }
        me.phase = Phase::Idle;
        for server in state.servers.iter_mut().flatten() {
            server.keys[client] = 0;
        }
        state.retire_token(client);
    }
}
