//! P5's limits on the dials of one client, for each set of its connections and each server.

use std::mem;
use std::time::Duration;

use super::{Connection, Network, Payload};
use crate::engine::clock::{ms, now};

/// How long a command is unanswered before the client may dial beside its connection.
const SILENCE: Duration = ms(500);

/// A connection without any reply for this long may be checked at once.
const IDLE: Duration = ms(10_000);

/// A primary with replicas is probed more often, so this gap between replies means that the server
/// has hung or the client was frozen. Either can hide a failover (S13).
pub(super) const HANG: Duration = ms(2_000);

/// The least time between two checks of an address, less the time that a dial may take to arrive.
const CHECK_INTERVAL: Duration = ms(5_000);

/// How many dials a client may make beyond one a second, and one for each broken connection.
const BURST: u32 = 20;

impl Network {
    /// Checks that the client does not dial as soon as a reply is late.
    pub(super) fn check_dial_is_late(&mut self, client: usize, master: usize) {
        let mut open = self.paths[client][master].open.iter().copied();
        let oldest_id = open.find(|id| self.connections[*id].set == self.dialing);
        let oldest = oldest_id.map(|id| &self.connections[id]);
        let (replaced_at, _) = self.new_servers[master];
        if oldest.is_some_and(|oldest| oldest.may_have_moved() || oldest.dialled_at < replaced_at) {
            self.paths[client][master].address_check = Some(self.connections.len());
            return;
        }
        // A check that has found another server makes the client's other set check once too.
        let has_moved = |id: usize| {
            let check = &self.connections[id];
            check.set != self.dialing && check.answered_at.is_some()
        };
        let path = &mut self.paths[client][master];
        if path.address_check.is_some_and(has_moved) {
            // A check that is lost or held up on its way is repeated.
            if !(path.flaw.loses() || path.flaw.held) {
                // If this set's server is gone, its check finds another server too.
                let is_gone = oldest.is_some_and(|each| each.closed_by_master || each.flaw.loses());
                path.address_check = is_gone.then_some(self.connections.len());
            }
            return;
        }
        // The second connection of a dial may come after the silence has ended.
        let applies = !self.has_failovers && self.connections_per_dial == 1;
        if applies
            && let Some(id) = oldest_id
            && self.connections[id].may_only_be_slow(self.connect_timeout)
            && !self.take_check_at_interval(id)
            && !self.take_check_after_hang(id)
        {
            let problem =
                format!("P5: c{client} dials m{master} after less than {SILENCE:?} of silence");
            self.report(client, problem);
        }
    }

    /// Whether the client may check the address beside this connection: its server lacks replicas, and
    /// an interval is over (S13), or the address has led to an unrelated server (S14).
    fn take_check_at_interval(&mut self, id: usize) -> bool {
        let connection = &mut self.connections[id];
        let (_, has_moved) = self.new_servers[connection.master];
        let interval_began = connection.checked_at.max(connection.dialled_at);
        let is_due = connection.lacks_replicas && now() >= interval_began + CHECK_INTERVAL;
        if is_due {
            connection.checked_at = now();
        }
        is_due || has_moved
    }

    /// Whether a hang is the reason for a dial beside this connection. It excuses only one.
    fn take_check_after_hang(&mut self, id: usize) -> bool {
        let connection = &self.connections[id];
        let path = &mut self.paths[connection.client][connection.master];
        connection.has_replicas && mem::take(&mut path.has_unchecked_hang[connection.set as usize])
    }

    pub(crate) fn replace_server(&mut self, master: usize, has_run_elsewhere: bool) {
        let (replaced_at, has_moved) = &mut self.new_servers[master];
        (*replaced_at, *has_moved) = (now(), *has_moved || has_run_elsewhere);
    }

    /// Allows one dial for each connection that is open to this master.
    pub(crate) fn lose_ledger(&mut self, master: usize) {
        for id in self.paths.iter().flat_map(|paths| &paths[master].open) {
            self.connections[*id].has_lost_ledger = true;
        }
    }

    fn report(&mut self, client: usize, problem: String) {
        if self.redlocks[client] <= 1 {
            self.excess_dial.get_or_insert(problem);
        }
    }

    /// Accepts a connection, and checks the number of dials in each period that ends now.
    pub(crate) fn accept(&mut self, id: usize) {
        self.accepted += 1;
        self.reply(id, Payload::Open);
        let Connection {
            client,
            master,
            set,
            ..
        } = self.connections[id];
        let path = &mut self.paths[client][master];
        if !path.open.contains(&id) {
            // The client gave up before TCP had connected, so the server does no handshake.
            return;
        }
        let breaks = path.breaks[set as usize];
        let accepted = &mut path.accepted[set as usize];
        accepted.push((now(), breaks));
        for (count, (since, earlier_breaks)) in (1..).zip(accepted.iter().rev()) {
            let allowed = BURST + (now() - *since).as_secs() as u32 + breaks - earlier_breaks;
            if count > allowed * self.connections_per_dial {
                let problem =
                    format!("P5: c{client} has dialled m{master} {count} times since {since:?}");
                return self.report(client, problem);
            }
        }
    }
}

impl Connection {
    fn may_have_moved(&self) -> bool {
        self.has_refused || self.has_replicas && self.had_late_handshake
    }

    fn may_only_be_slow(&self, connect_timeout: Duration) -> bool {
        // The handshake may store a stamp after its `PING`, and reach `connect_timeout` meanwhile.
        let may_be_connecting =
            |pinged| (self.dialled_at + connect_timeout..pinged + SILENCE).contains(&now());
        self.in_use_since
            .is_some_and(|pinged| !may_be_connecting(pinged))
            && !self.closed_by_master
            && !self.has_lost_ledger
            && self.answered_at.is_some_and(|at| now() < at + IDLE)
            && self
                .unanswered
                .front()
                .is_some_and(|sent| now() < *sent + SILENCE)
    }
}
