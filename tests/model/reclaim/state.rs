//! The state of one master, and of what the clients know of it.

use crate::small::count_down;

pub(super) const CLIENTS: usize = 3;

/// The primary, and two former primaries that may still be serving.
pub(super) const SERVERS: usize = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) struct State {
    /// The primary comes first.
    pub servers: [Option<Server>; SERVERS],
    pub clients: [Client; CLIENTS],
    /// Ticks until the first client's clock may fall behind again.
    pub steady_for: u8,
    /// Ticks until even the slowest server clock is past all fencing tokens.
    pub clocks_behind_for: u8,
    pub token_went_back: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) struct Server {
    /// Ticks since it took over, counted up to the end of the quarantine.
    pub age: u8,
    /// The overlap that clients assume for its takeover.
    pub overlap: u8,
    /// Of a former primary: how many more ticks it survives.
    pub lingers: u8,
    /// The ticks left of each client's key or share.
    pub keys: [u8; CLIENTS],
    /// Whether its fencing counter has reached every token so far; `None` if it has not counted yet.
    pub counter_is_ahead: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) struct Client {
    pub phase: Phase,
    /// The ticks left of its grant.
    pub grant: u8,
    /// The ticks for which a lease may rest on this master. Unlike the grant, nothing shortens it.
    pub vote: u8,
    /// Whether a takeover came after the grant.
    pub grant_is_older: bool,
    /// Whether it ever had a grant. Only the mistake that relies on this tracks it.
    pub had_grant: bool,
    pub requests: [Option<Request>; 2],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) enum Phase {
    #[default]
    Idle,
    /// It has a token, with or without this master's vote.
    Active,
    /// Its release is in flight.
    Releasing,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) struct Request {
    pub stage: Stage,
    pub ttl: u8,
    pub elapsed: u8,
    /// The server's age and overlap, if it was in quarantine when the request was sent.
    pub quarantined: Option<(u8, u8)>,
}

/// What is in flight: a command to a server, or the reply.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) enum Stage {
    Command(Command, usize),
    Yes,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) enum Command {
    Take,
    /// An extension follows on the same connection.
    Restore,
    Extend,
}

impl State {
    /// Moves commands in flight to a server's new position, or drops them with their server.
    pub(super) fn reroute(&mut self, route: impl Fn(usize) -> Option<usize>) {
        for slot in self.clients.iter_mut().flat_map(|c| &mut c.requests) {
            if let Some(request) = slot
                && let Stage::Command(_, server) = &mut request.stage
            {
                match route(*server) {
                    Some(position) => *server = position,
                    None => *slot = None,
                }
            }
        }
    }

    /// One tick passes for the servers, and for all clients but the first `stalled` ones.
    pub(super) fn tick(&mut self, ttl: u8, stalled: usize) {
        for position in 0..SERVERS {
            let Some(server) = &mut self.servers[position] else {
                continue;
            };
            if position > 0 && server.lingers == 0 {
                self.servers[position] = None;
                self.reroute(|to| (to != position).then_some(to));
                continue;
            }
            server.age = (server.age + 1).min(ttl + server.overlap);
            count_down(&mut server.lingers);
            server.keys.iter_mut().for_each(count_down);
        }
        for client in &mut self.clients[stalled..] {
            count_down(&mut client.grant);
            count_down(&mut client.vote);
            client.grant_is_older &= client.grant > 0;
            for request in client.requests.iter_mut().flatten() {
                request.elapsed = (request.elapsed + 1).min(request.ttl);
                if let Some((age, overlap)) = &mut request.quarantined {
                    *age = (*age + 1).min(*overlap);
                }
            }
        }
        count_down(&mut self.steady_for);
        count_down(&mut self.clocks_behind_for);
    }
}
