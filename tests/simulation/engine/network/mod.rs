//! TCP connections between clients and masters, and their faults.

mod dial_limits;
pub(crate) mod history;
pub(crate) mod socket;

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use redquorum_test_support::rng::Rng;

use self::history::Status;
use super::clock::{ms, now};
use super::timeline::Timeline;
use crate::workload::setting::{ENDPOINT_OVERLAP, Setting};

pub(crate) struct Network {
    dice: Rng,
    latency: (Duration, Duration),
    quarantine: Duration,
    has_two_sets: bool,
    refuses_callers: bool,
    /// The set to which new connections belong: that of the runtime that is running.
    pub(crate) dialing: Set,
    /// By client and master.
    paths: Vec<Vec<Path>>,
    connections: Vec<Connection>,
    /// By client: the servers to which the endpoint leads new connections.
    endpoints: Vec<Vec<usize>>,
    /// When each master last got a new server, and whether one of them had been running elsewhere.
    new_servers: Vec<(Duration, bool)>,
    clients: Vec<Health>,
    /// When each client last ended a pause.
    resumed_at: Vec<Option<Duration>>,
    /// When each client's present process started.
    pub(crate) started_at: Vec<Duration>,
    /// When each client's present runtime began.
    runtime_started_at: Vec<Duration>,
    masters: Vec<Health>,
    /// From when a new client can see that each master's quarantine is over.
    mature_at: Vec<Duration>,
    /// Whether each master's present server was a replica.
    is_promoted: Vec<bool>,
    /// The connections with packets on their way, by the master or client that receives them.
    to_master: Vec<Vec<usize>>,
    to_client: Vec<Vec<usize>>,
    /// When a status may change next.
    stale_at: Duration,
    /// In a failover, a client also dials the old primary to ask for its role.
    has_failovers: bool,
    connect_timeout: Duration,
    /// How many connections a dial may open. A server without RESP3 needs a second one.
    connections_per_dial: u32,
    /// How many connections the servers have accepted.
    pub(crate) accepted: usize,
    /// How many `Redlock`s each client's process has built. A seed's process has one. The dials of
    /// several can't be told apart, and are not checked.
    pub(crate) redlocks: Vec<usize>,
    /// The first dial that has broken P5.
    pub(crate) excess_dial: Option<String>,
}

/// Whose connections a client uses. A client with one set has only the library's, and uses those
/// for both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Set {
    /// Those of the library's thread: for automatic extensions, watching, and repeated releases.
    #[default]
    Library,
    /// Those of the caller's runtime: for requests, and a guard's own calls.
    Caller,
}

/// Of a process, or of the path between two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Up,
    /// Nothing is lost, and nothing moves.
    Stalled,
    #[default]
    Down,
}

/// How a connection or a path fails.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flaw {
    /// Requests are lost.
    pub(crate) deaf: bool,
    /// Replies are lost.
    pub(crate) mute: bool,
    /// Packets wait until the flaw ends.
    pub(crate) held: bool,
    /// In each direction.
    pub(crate) delay: Duration,
}

impl Flaw {
    pub(crate) const DEAF: Self = Self {
        deaf: true,
        ..Self::delayed(Duration::ZERO)
    };
    pub(crate) const HELD: Self = Self {
        held: true,
        ..Self::delayed(Duration::ZERO)
    };

    pub(crate) const fn delayed(delay: Duration) -> Self {
        Self {
            deaf: false,
            mute: false,
            held: false,
            delay,
        }
    }

    fn loses(self) -> bool {
        self.deaf || self.mute
    }
}

#[derive(Default)]
struct Path {
    /// The last connection that was dialled beside one whose address may have moved.
    address_check: Option<usize>,
    /// By set: the client has seen a hang, which is a reason for one check of the address if there are
    /// replicas. The set's next connection inherits that.
    has_unchecked_hang: [bool; 2],
    flaw: Flaw,
    /// The connections that the client has not closed.
    open: Vec<usize>,
    /// By set, like the history.
    breaks: [u32; 2],
    /// `None` until the client has met the present server.
    votes_from: Option<Duration>,
    /// When the overlap of the last promotion that the client has seen ends. A later server
    /// inherits it.
    overlap_ends: Duration,
    history: [Timeline<Status>; 2],
    /// When the server has accepted each connection, and the number of breaks until then.
    accepted: [Vec<(Duration, u32)>; 2],
}

#[derive(Default)]
struct Connection {
    client: usize,
    master: usize,
    set: Set,
    flaw: Flaw,
    requests: VecDeque<Packet>,
    replies: VecDeque<Packet>,
    reader: Option<Waker>,
    closed_by_master: bool,
    dialled_at: Duration,
    /// When its handshake is over, if the path stays as it is.
    ready_at: Option<Duration>,
    /// When each packet was sent whose reply the client has not read.
    unanswered: VecDeque<Duration>,
    /// When the client has last read a reply.
    answered_at: Option<Duration>,
    /// When the client has read the reply to the `PING` in the last step of its handshake.
    in_use_since: Option<Duration>,
    /// The server has refused a write of the client, on any of its connections, which is a reason to dial it.
    has_refused: bool,
    /// Together, these two are a reason to check whether the address has moved.
    has_replicas: bool,
    had_late_handshake: bool,
    /// The server has lost its ledger, so the client replaces this connection.
    has_lost_ledger: bool,
    /// Its server may be a primary that can fail over, and lists no replica.
    lacks_replicas: bool,
    /// When that was last the reason for a dial.
    checked_at: Duration,
}

pub(crate) struct Packet {
    pub(crate) client: usize,
    pub(crate) set: Set,
    pub(crate) sent: Duration,
    pub(crate) payload: Payload,
    /// Without the delay of flaws.
    arrives: Duration,
}

#[derive(PartialEq)]
pub(crate) enum Payload {
    Open,
    Data(Vec<u8>),
    /// Data from a server that answers no request.
    Push(Vec<u8>),
    Close,
}

impl Network {
    pub(crate) fn new(setting: &Setting) -> Self {
        let paths = |_| (0..setting.masters).map(|_| Path::default()).collect();
        Self {
            dice: Rng::of(setting.seed ^ 0x006e_6574_776f_726b),
            latency: setting.latency,
            quarantine: setting.longest_ttl(),
            has_two_sets: setting.has_two_sets,
            refuses_callers: false,
            dialing: Set::Library,
            paths: (0..setting.clients).map(paths).collect(),
            connections: Vec::new(),
            endpoints: vec![vec![0]; setting.clients],
            new_servers: vec![Default::default(); setting.masters],
            clients: vec![Health::Down; setting.clients],
            resumed_at: vec![None; setting.clients],
            started_at: vec![Duration::ZERO; setting.clients],
            runtime_started_at: vec![Duration::ZERO; setting.clients],
            masters: vec![Health::Up; setting.masters],
            mature_at: vec![Duration::ZERO; setting.masters],
            is_promoted: vec![false; setting.masters],
            to_master: vec![Vec::new(); setting.masters],
            to_client: vec![Vec::new(); setting.clients],
            stale_at: Duration::ZERO,
            has_failovers: setting.group.is_some(),
            connect_timeout: setting.connect_timeout,
            connections_per_dial: 1 + u32::from(setting.old),
            accepted: 0,
            redlocks: vec![0; setting.clients],
            excess_dial: None,
        }
    }

    pub(crate) fn resolve_endpoint(&mut self, client: usize) -> usize {
        *self.dice.pick(&self.endpoints[client])
    }

    pub(crate) fn dial(&mut self, client: usize, master: usize) -> usize {
        self.check_dial_is_late(client, master);
        let id = self.connections.len();
        self.connections.push(Connection {
            client,
            master,
            set: self.dialing,
            dialled_at: now(),
            ..Connection::default()
        });
        let path = &mut self.paths[client][master];
        path.open.push(id);
        self.stale_at = now();
        if path.flaw.loses() || self.refuses_callers && self.dialing == Set::Caller {
            self.reset(id);
        } else {
            self.request(id, Payload::Open);
        }
        id
    }

    pub(crate) fn request(&mut self, id: usize, payload: Payload) {
        let Connection { client, master, .. } = self.connections[id];
        let path = &mut self.paths[client][master];
        if !path.open.contains(&id) {
            return;
        }
        if let Payload::Data(_) = payload {
            self.connections[id].unanswered.push_back(now());
        }
        if payload == Payload::Close {
            path.open.retain(|open| *open != id);
            self.connections[id].replies.clear();
            self.stale_at = now();
        }
        if path.flaw.deaf {
            self.spoil(id, Flaw::DEAF);
        }
        if !self.connections[id].flaw.deaf {
            let packet = self.packet(id, payload);
            self.connections[id].requests.push_back(packet);
            insert(&mut self.to_master[master], id);
        }
    }

    pub(crate) fn reply(&mut self, id: usize, payload: Payload) {
        let Connection { client, master, .. } = self.connections[id];
        if payload == Payload::Close {
            self.connections[id].closed_by_master = true;
            self.stale_at = now();
        } else if self.paths[client][master].flaw.mute {
            self.spoil(
                id,
                Flaw {
                    mute: true,
                    ..Flaw::default()
                },
            );
        }
        if !self.connections[id].flaw.mute && self.paths[client][master].open.contains(&id) {
            let packet = self.packet(id, payload);
            self.connections[id].replies.push_back(packet);
            insert(&mut self.to_client[client], id);
        }
    }

    /// Most packets are fast.
    fn packet(&mut self, id: usize, payload: Payload) -> Packet {
        let Connection { client, set, .. } = self.connections[id];
        let spread = (self.latency.1 - self.latency.0).as_millis() as u64 + 1;
        let jitter = self.dice.below(spread).min(self.dice.below(spread));
        Packet {
            client,
            set,
            sent: now(),
            arrives: now() + self.latency.0 + ms(jitter),
            payload,
        }
    }

    fn has_arrived(&self, connection: &Connection, packets: &VecDeque<Packet>) -> bool {
        let path = &self.paths[connection.client][connection.master].flaw;
        let is_due = |packet: &Packet| packet.arrives + path.delay + connection.flaw.delay <= now();
        !path.held && packets.front().is_some_and(is_due)
    }

    /// The next packet for a master, from any connection. The kernel of a stalled master still
    /// accepts connections.
    pub(crate) fn next_request(&mut self, master: usize) -> Option<(usize, Packet)> {
        let ids = &self.to_master[master];
        if ids.is_empty() {
            return None;
        }
        let (before, after) = ids.split_at(self.dice.index(ids.len()));
        let id = after.iter().chain(before).copied().find(|id| {
            let connection = &self.connections[*id];
            (self.masters[master] != Health::Stalled
                || connection.requests[0].payload == Payload::Open)
                && self.has_arrived(connection, &connection.requests)
        })?;
        let requests = &mut self.connections[id].requests;
        if requests.len() == 1 {
            self.to_master[master].retain(|other| *other != id);
        }
        Some((id, requests.pop_front()?))
    }

    pub(crate) fn poll_reply(&mut self, id: usize, context: &Context<'_>) -> Poll<Payload> {
        let has_arrived = self.has_arrived(&self.connections[id], &self.connections[id].replies);
        let connection = &mut self.connections[id];
        if !has_arrived {
            connection.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let mut is_refusal = false;
        if let Payload::Data(bytes) = &connection.replies[0].payload {
            let text = String::from_utf8_lossy(bytes);
            if text.contains("+PONG") {
                connection.in_use_since.get_or_insert(now());
            }
            let refusals = ["LOADING", "NOREPLICAS", "OOM", "READONLY"];
            is_refusal = refusals.iter().any(|code| text.contains(code));
            let is_in_handshake = connection.in_use_since.is_none();
            if is_in_handshake || connection.ready_at.is_none_or(|time| time >= now()) {
                connection.has_replicas |= text.contains("repl_backlog_active:1");
                connection.lacks_replicas |= text.contains("connected_slaves:0")
                    && (connection.has_replicas || !text.contains("master_replid2:0000"));
                connection.has_replicas |= connection.lacks_replicas;
                connection.had_late_handshake =
                    now() >= connection.dialled_at + self.connect_timeout;
            }
            let sent = connection.unanswered.pop_front();
            // The client can't tell for how long a server had hung before a probe was sent.
            let may_have_hung = connection.lacks_replicas
                && sent.is_some_and(|sent| now() >= sent + dial_limits::HANG / 2);
            let previous = connection.answered_at.replace(now());
            let has_hung = previous.is_some_and(|at| now() >= at + dial_limits::HANG);
            let path = &mut self.paths[connection.client][connection.master];
            path.has_unchecked_hang[connection.set as usize] |= has_hung || may_have_hung;
        }
        if is_refusal {
            for open in &self.paths[connection.client][connection.master].open {
                self.connections[*open].has_refused = true;
            }
        }
        let connection = &mut self.connections[id];
        Poll::Ready(match connection.replies[0].payload {
            Payload::Close => Payload::Close,
            _ => connection.replies.pop_front().unwrap().payload,
        })
    }

    /// Wakes the tasks of a client that have something to read.
    pub(crate) fn wake(&mut self, client: usize) {
        if self.to_client[client].is_empty() {
            return;
        }
        self.to_client[client].retain(|id| !self.connections[*id].replies.is_empty());
        for id in &self.to_client[client] {
            let connection = &self.connections[*id];
            if self.has_arrived(connection, &connection.replies) {
                connection.reader.iter().for_each(Waker::wake_by_ref);
            }
        }
    }
}

/// Faults.
impl Network {
    pub(crate) fn start_client(&mut self, client: usize) {
        self.set_client(client, Health::Up);
        self.started_at[client] = now();
        for (path, mature_at) in self.paths[client].iter_mut().zip(&self.mature_at) {
            path.votes_from = (*mature_at <= now()).then_some(now());
            path.overlap_ends = Duration::ZERO;
            path.breaks = [0; 2];
        }
    }

    pub(crate) fn stop_client(&mut self, client: usize) {
        self.set_client(client, Health::Down);
        self.redlocks[client] = 0;
        self.close(client, |_| true);
    }

    /// The caller's runtime has ended. What it has sent still arrives.
    pub(crate) fn close_callers(&mut self, client: usize) {
        self.runtime_started_at[client] = now();
        self.close(client, |set| set == Set::Caller);
    }

    fn close(&mut self, client: usize, is_closed: impl Fn(Set) -> bool) {
        for master in 0..self.masters.len() {
            for set in [Set::Library, Set::Caller]
                .into_iter()
                .filter(|set| is_closed(*set))
            {
                self.paths[client][master].accepted[set as usize].clear();
            }
            for id in self.paths[client][master].open.clone() {
                if is_closed(self.connections[id].set) {
                    self.request(id, Payload::Close);
                }
            }
        }
    }

    /// Whether the client has a connection that it has not closed.
    pub(crate) fn has_open_connection(&self, client: usize) -> bool {
        self.paths[client].iter().any(|path| !path.open.is_empty())
    }

    pub(crate) fn set_of(&self, id: usize) -> Set {
        self.connections[id].set
    }

    pub(crate) fn set_client(&mut self, client: usize, health: Health) {
        if self.is_paused(client) {
            self.resumed_at[client] = Some(now());
        }
        self.clients[client] = health;
        self.stale_at = now();
    }

    pub(crate) fn client_of(&self, id: usize) -> usize {
        self.connections[id].client
    }

    pub(crate) fn is_paused(&self, client: usize) -> bool {
        self.clients[client] == Health::Stalled
    }

    pub(crate) fn has_been_paused(&self, client: usize, since: Duration) -> bool {
        self.is_paused(client) || self.resumed_at[client] >= Some(since)
    }

    pub(crate) fn set_master(&mut self, master: usize, health: Health) {
        self.masters[master] = health;
        self.stale_at = now();
    }

    pub(crate) fn master(&self, master: usize) -> Health {
        self.masters[master]
    }

    /// Each client counts a quarantine from when it meets the new server. One that starts after
    /// `mature_at` has none.
    pub(crate) fn quarantine(&mut self, master: usize, mature_at: Duration, is_promoted: bool) {
        self.mature_at[master] = mature_at;
        let was_promoted = std::mem::replace(&mut self.is_promoted[master], is_promoted);
        for paths in &mut self.paths {
            let path = &mut paths[master];
            // A handshake may have been quicker than the record assumes.
            if path.votes_from.take().is_none() && was_promoted {
                path.overlap_ends = now() + ENDPOINT_OVERLAP;
            }
        }
    }

    pub(crate) fn set_endpoint(&mut self, client: usize, servers: &[usize]) {
        self.endpoints[client] = servers.to_vec();
    }

    pub(crate) fn set_path(&mut self, client: usize, master: usize, flaw: Flaw) {
        self.paths[client][master].flaw = flaw;
        self.stale_at = now();
    }

    /// Adds a flaw to a connection. After a lost packet, TCP delivers nothing more.
    pub(crate) fn spoil(&mut self, id: usize, flaw: Flaw) {
        let connection = &mut self.connections[id];
        let breaks = flaw.loses() && !connection.flaw.loses();
        self.paths[connection.client][connection.master].breaks[connection.set as usize] +=
            u32::from(breaks);
        connection.flaw.deaf |= flaw.deaf;
        connection.flaw.mute |= flaw.mute;
        connection.flaw.delay = connection.flaw.delay.max(flaw.delay);
        self.stale_at = now();
    }

    pub(crate) fn reset(&mut self, id: usize) {
        let Connection {
            client,
            master,
            set,
            ..
        } = self.connections[id];
        self.paths[client][master].breaks[set as usize] += 1;
        self.reply(id, Payload::Close);
    }

    /// The client gets a reset at once, as from a proxy. What it has sent still arrives, and
    /// nothing more.
    pub(crate) fn abort(&mut self, id: usize) {
        self.reset(id);
        self.connections[id].replies.clear();
        let mut packet = self.packet(id, Payload::Close);
        packet.arrives = Duration::ZERO;
        self.connections[id].replies.push_back(packet);
        self.connections[id].flaw.deaf = true;
    }

    /// Refuses the new connections of callers, as a server does that is at its limit of clients.
    pub(crate) fn refuse_callers(&mut self, on: bool) {
        self.refuses_callers = on;
    }

    pub(crate) fn end_delays(&mut self) {
        for connection in &mut self.connections {
            connection.flaw.delay = Duration::ZERO;
        }
        self.stale_at = now();
    }
}

fn insert(ids: &mut Vec<usize>, id: usize) {
    if !ids.contains(&id) {
        ids.push(id);
    }
}
