//! A real master, over one multiplexed connection. This folder is the only
//! place that names the redis crate.
//!
//! | file | what it has |
//! |---|---|
//! | `mod.rs` | the master as the rest sees it |
//! | `url.rs` | masters from URLs and from the caller's own clients |
//! | `route/` | the way to a master, and where one of sentinels or of a cluster is just now (`finder.rs`) |
//! | `handshake.rs` | a connection is made: subscribed, its scripts loaded, the lost one before closed |
//! | `server_info/` | what a server tells of itself before its first vote, and since when it has its data (`mark.rs`) |
//! | `link.rs` | what is known of the connection, and the queue of commands for it |
//! | `supervisor.rs` | the task that connects, notices loss and silence, and repeats unconfirmed releases |
//! | `sender.rs` | the task that sends what is queued |
//! | `session.rs`, `exchange.rs` | one connection; one pipeline of commands over it |
//! | `comparing.rs` | the commands of new servers that do what scripts do on others |
//! | `protocol.rs`, `script.rs` | commands, answers and scripts as they go over the wire |
//! | `words.rs` | what servers say, made fit to be read |

mod comparing;
mod exchange;
mod handshake;
mod link;
mod protocol;
mod route;
mod script;
mod sender;
mod server_info;
mod session;
mod supervisor;
mod survey;
mod topology;
mod url;
mod words;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ::redis::cmd;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use self::link::{Link, State};
use self::session::Session;
use super::{Command, Fault, Inspecting, Master, MasterState, Origin, ReplyTo, UnconfirmedRelease};
use crate::core::{Moment, Takeover, Ttl};
use crate::master::survey::{Survey, Surveying};

pub(crate) use self::protocol::wire;
pub(crate) use self::route::Route;
pub use self::url::InvalidUrl;
pub(crate) use ::redis::{Client as RedisClient, Cmd};

/// How a master is connected to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// For one command.
    pub(crate) command: Duration,
    /// For a connection, from the first packet to its admission.
    pub(crate) connect: Duration,
}

pub(crate) struct RedisMaster {
    link: Arc<Link>,
    supervisor: AbortHandle,
}

impl RedisMaster {
    fn new(link: Link) -> Self {
        let link = Arc::new(link);
        Self {
            supervisor: supervisor::start(&link),
            link,
        }
    }

    async fn look_at(&self, ttl: Ttl) -> MasterState {
        let link = &self.link;
        link.decided().await;
        let state = match link.session() {
            Ok(session) => self.ping(&session, ttl).await,
            Err(fault) => MasterState {
                connected: matches!(fault, Fault::Silent { .. }),
                ..MasterState::unconnected(link.route.address().clone(), fault)
            },
        };
        MasterState {
            last_error: link.last_error(),
            ..state
        }
    }

    async fn ping(&self, session: &Session, ttl: Ttl) -> MasterState {
        let eligibility = &self.link.record.eligibility;
        let status = &session.status;
        let limit = self.link.timeouts.command;
        let asked = Instant::now();
        let answer = timeout(
            limit,
            protocol::ask(session.connection.clone(), &cmd("PING")),
        )
        .await;
        let latency = asked.elapsed();
        let now = eligibility.clock.now();
        let quarantined = || eligibility.quarantined(ttl, status.age, now);
        let fault = match answer {
            Err(_) => {
                session.silent.notify_one();
                Some(Fault::TimedOut { after: latency })
            }
            Ok(Err(error)) if !protocol::is_answer(&error) => {
                session.give_up();
                Some(Fault::Broken {
                    cause: protocol::describe(&error).into(),
                })
            }
            Ok(_) => status.barred.clone().or_else(quarantined),
        };
        let is_broken = matches!(fault, Some(Fault::Broken { .. }));
        let has_answered = !is_broken && !matches!(fault, Some(Fault::TimedOut { .. }));
        MasterState {
            address: self.link.route.address().clone(),
            connected: !is_broken,
            age: Some(status.age.at(now)),
            latency: has_answered.then_some(latency),
            fault,
            last_error: None,
        }
    }
}

impl Master for RedisMaster {
    fn address(&self) -> &Arc<str> {
        self.link.route.address()
    }

    fn send(&self, command: &Arc<Command>, now: Moment, reply: ReplyTo) {
        self.link.send(command, now, reply);
    }

    fn send_blindly(&self, release: &Arc<Command>) {
        self.link.send_blindly(release);
    }

    fn owe(&self, release: UnconfirmedRelease) {
        // Others are repeated from time to time, since a server may reject them all.
        if self.link.unconfirmed.push(release) {
            self.link.owed.notify_one();
        }
    }

    fn has_ended(&self) -> bool {
        self.supervisor.is_finished()
    }

    fn origin(&self) -> Option<Origin> {
        self.link.last_origin()
    }

    fn takeover(&self) -> Option<Takeover> {
        self.link.takeover()
    }

    fn is_connecting(&self) -> bool {
        matches!(self.link.state(), State::Connecting)
    }

    fn tracks(&self) -> bool {
        let session = self.link.session();
        session.is_ok_and(|session| session.status.barred.is_none() && session.tracks)
    }

    fn queue_server(&self) -> Option<u64> {
        let session = self.link.session().ok()?;
        let is_able = session.status.barred.is_none() && session.wakes();
        is_able.then_some(session.server)
    }

    fn usual_limit(&self) -> Duration {
        self.link.usual_limit()
    }

    fn state(&self, ttl: Ttl) -> Pin<Box<dyn Future<Output = MasterState> + Send + '_>> {
        Box::pin(self.look_at(ttl))
    }

    fn inspect<'a>(&'a self, keys: &'a [Arc<[u8]>], ttl: Ttl, limit: Duration) -> Inspecting<'a> {
        Box::pin(async move {
            self.link.decided().await;
            let session = self.link.session()?;
            let eligibility = &self.link.record.eligibility;
            let quarantined =
                eligibility.quarantined(ttl, session.status.age, eligibility.clock.now());
            match session.status.barred.clone().or(quarantined) {
                Some(fault) => Err(fault),
                None => {
                    let tag = session.tag.as_deref().unwrap_or_default();
                    let asked = protocol::inspect(session.connection.clone(), tag, keys);
                    let late = |_| Err(Fault::TimedOut { after: limit });
                    timeout(limit, asked).await.unwrap_or_else(late)
                }
            }
        })
    }

    fn survey<'a>(&'a self, survey: Survey<'a>) -> Surveying<'a> {
        Box::pin(survey::run(&self.link, survey))
    }

    fn fell_silent(&self) {
        // Not one that is not connected: it has been asked nothing yet.
        if let State::Up(session) = self.link.state() {
            session.silent.notify_one();
        }
    }
}

impl Drop for RedisMaster {
    fn drop(&mut self) {
        self.link.closed.cancel();
    }
}
