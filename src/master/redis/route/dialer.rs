//! Opens and authenticates every connection, whether to a master, a sentinel or a cluster node.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ::redis::{
    AsyncConnectionConfig, ConnectionInfo, ErrorKind, ProtocolVersion, PushInfo, RedisError,
    RedisResult, ServerErrorKind, cmd,
};
use futures::future::{Either, select};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::budget::{Budget, Outcome, Priority};
use super::credentials::{CredentialSources, Login, Logins};
use super::crypto::CryptoSetup;
use super::dial_attempt::{Dial, watch_tcp};
use super::endpoint::{Endpoint, with_address};
use super::files::FileError;
use super::first_contact;
use super::resolver::Resolver;
use super::tls::{Tls, TlsFiles};
use crate::master::redis::route::timeouts::ConnectionTimeouts;
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::faults;
use crate::master::redis::wire::protocol::{describe, is_server_reply};
use crate::master::redis::wire::push;
use crate::master::redis::wire::server_error::ServerError;
use crate::master::{Diagnosis, Fault};
use crate::runtime::log::log;
use crate::runtime::mutex::lock;
use crate::runtime::offload::Offload;
use crate::runtime::per_process::PerProcess;
use crate::runtime::random;
use crate::settings::shared::ConnectionName;

/// The capacity of the redis crate's send queue. It is far above the limit of a master's backlog,
/// and is not preallocated. With the default of 50, a later command could overtake one that found
/// the queue full (S7).
const SEND_QUEUE_CAPACITY: usize = 1 << 20;

/// How many addresses of one host name are compared.
const MAX_COMPARED_ADDRESSES: usize = 8;

/// Receives push messages and the disconnection event. RESP2 has neither, so there only the next
/// command detects a lost connection.
pub(crate) type Pushes = mpsc::UnboundedReceiver<PushInfo>;

/// A new connection that has logged in.
pub(crate) struct Dialled {
    pub(crate) connection: Connection,
    pub(crate) pushes: Pushes,
    pub(crate) login: Login,
    pub(crate) dial: Dial,
}

pub(crate) struct Dialer {
    pub(crate) timeouts: ConnectionTimeouts,
    name: ConnectionName,
    /// The dial budgets: one per server, and separate ones for trying new logins and single IPs.
    budgets: PerProcess<Mutex<HashMap<String, Arc<Mutex<Budget>>>>>,
    logins: Logins,
    resolver: Resolver,
    tls: Tls,
    crypto: CryptoSetup,
    /// A TLS dial may read the system's certificates, which the redis crate does synchronously.
    /// That must not hold up the thread that extends locks, nor a worker of the caller.
    tls_threads: Offload,
}

impl Dialer {
    pub(crate) fn new(
        name: ConnectionName,
        timeouts: ConnectionTimeouts,
        credentials: CredentialSources,
        tls: TlsFiles,
    ) -> Result<Self, FileError> {
        Ok(Self {
            timeouts,
            name,
            budgets: PerProcess::new(),
            logins: Logins::new(credentials, timeouts)?,
            resolver: Resolver::new(timeouts.thread_wait()),
            tls: Tls::new(tls)?,
            crypto: CryptoSetup::default(),
            tls_threads: Offload::new(
                "the TLS set-up, which reads the system's trust store,",
                timeouts.thread_wait(),
            ),
        })
    }

    /// Asks the server's budget for a dial. `None` if it is too early for one.
    pub(crate) fn begin(&self, endpoint: &Endpoint, priority: Priority) -> Option<Dial> {
        self.begin_with_budget(endpoint.name(), endpoint, priority)
    }

    /// Begins a dial to each address of the endpoint's host name, if the endpoint has a name. These
    /// dials have budgets of their own, so that they delay no other dial.
    pub(crate) async fn begin_at_each_address(&self, endpoint: &Endpoint) -> Vec<Dial> {
        if !endpoint.has_host_name() {
            return Vec::new();
        }
        let resolved = self.resolver.resolve(endpoint.info.addr(), None).await;
        let ips = resolved.map(|resolved| resolved.ips()).unwrap_or_default();
        let begin = |ip| {
            let pinned = Endpoint {
                ip: Some(ip),
                ..endpoint.clone()
            };
            let budget_name = format!("{} at {ip}", endpoint.name());
            self.begin_with_budget(budget_name, &pinned, Priority::Trial)
        };
        ips.into_iter()
            .take(MAX_COMPARED_ADDRESSES)
            .filter_map(begin)
            .collect()
    }

    fn begin_with_budget(
        &self,
        budget_name: String,
        endpoint: &Endpoint,
        priority: Priority,
    ) -> Option<Dial> {
        let began = Instant::now();
        let is_first_contact = !self.logins.has_accepted(&endpoint.credentials_request());
        let mut budgets = lock(&self.budgets);
        let budget = budgets
            .entry(budget_name)
            .or_insert_with(|| Mutex::new(Budget::new(random::fraction())).into());
        lock(budget).begin(began, priority).then(|| Dial {
            endpoint: endpoint.clone(),
            began,
            outcome: Outcome::Free,
            on_late: Box::new(drop),
            timeouts: self.timeouts,
            budget: budget.clone(),
            is_under_way: true,
            is_first_contact,
            is_accepted: Arc::default(),
        })
    }

    /// Connects and logs in. Tries the last accepted login, the last fetched one, then a fresh one.
    pub(crate) async fn open(&self, mut dial: Dial) -> Result<Dialled, Diagnosis> {
        let server = dial.endpoint.credentials_request();
        let mut known = [self.logins.accepted(&server), self.logins.latest(&server)]
            .into_iter()
            .flatten();
        let mut refused: Option<(Login, RedisError)> = None;
        loop {
            let (login, is_fresh) = match known.next() {
                Some(login) => (login, false),
                None => (self.logins.fetch(&server).await?, true),
            };
            let opened = match refused.take() {
                Some((tried, error)) if tried.is_same(&login) => Err(error),
                _ => self.log_in(&mut dial, &login).await,
            };
            match opened {
                Ok((connection, pushes)) => {
                    return Ok(Dialled {
                        connection,
                        pushes,
                        login,
                        dial,
                    });
                }
                Err(error) if !is_fresh && faults::is_login_error(&error) => {
                    refused = Some((login, error))
                }
                Err(error) => return Err(login_fault(&error, &dial, &login)),
            }
        }
    }

    /// Connects with this login, and records the cost to the server in `dial.outcome`.
    async fn log_in(&self, dial: &mut Dial, login: &Login) -> RedisResult<(Connection, Pushes)> {
        let info = with_login(&dial.endpoint.info, login);
        let info = self.tls.apply(info, self.timeouts.connect).await;
        let opened = self.connect_trying_tls_names(dial, &info).await;
        dial.outcome = match &opened {
            Ok(_) => {
                self.logins
                    .accept(dial.endpoint.credentials_request(), login);
                dial.is_first_contact = false;
                Outcome::Unused
            }
            Err(error) if faults::is_rejection(error) => Outcome::Rejected,
            // A proxy whose server is down may complete the TLS handshake before it closes.
            Err(error) if dial.endpoint.uses_tls() && was_closed(error) => Outcome::Unused,
            Err(_) => Outcome::Free,
        };
        opened
    }

    pub(crate) fn login_can_change(&self, endpoint: &Endpoint) -> bool {
        self.logins.can_change(&endpoint.credentials_request())
    }

    /// Returns the login that open connections should use from now on. Returns `None` if the
    /// server's budget does not allow a dial to try the new login yet.
    ///
    /// A refused `AUTH` ends a connection (`wire/login_renewal.rs`), although the old login may
    /// still be valid. So a new login is first tried on a connection of its own. The redis crate's
    /// own provider is not used, because that provider stops renewing after one refusal.
    pub(crate) async fn next_login(
        &self,
        endpoint: &Endpoint,
        old: &Login,
    ) -> Result<Option<Login>, Fault> {
        let server = endpoint.credentials_request();
        let new = match self.logins.accepted(&server) {
            Some(login) if !login.refresh_in().is_zero() => return Ok(Some(login)),
            _ => self.logins.fetch(&server).await?,
        };
        if new.is_same(old) {
            self.logins.accept(server, &new);
            return Ok(Some(new));
        }
        // Use a separate budget, so that refusals of the new login don't delay dials with the old.
        let budget_name = format!("a new login at {}", endpoint.name());
        let Some(mut dial) = self.begin_with_budget(budget_name, endpoint, Priority::Trial) else {
            return Ok(None);
        };
        if let Err(error) = self.log_in(&mut dial, &new).await {
            let cause = login_fault(&error, &dial, &new).fault.cause();
            return Err(Fault::Credentials { cause });
        }
        dial.succeed();
        Ok(Some(new))
    }

    /// Sentinels and clusters announce IP addresses by default, while certificates carry host
    /// names. So a certificate that is not valid for the address is checked against the names that
    /// the user configured for the group.
    async fn connect_trying_tls_names(
        &self,
        dial: &Dial,
        info: &ConnectionInfo,
    ) -> RedisResult<(Connection, Pushes)> {
        let is_rejected = |result: &RedisResult<_>| matches!(result, Err(error) if !is_server_reply(error) && error.to_string().contains("certificate"));
        let by_address = self
            .connect_resp3_or_resp2(dial, info, dial.endpoint.ip)
            .await;
        let (host, port) = dial.endpoint.address();
        if is_rejected(&by_address)
            && let Ok(ip) = host.parse()
        {
            for name in dial.endpoint.tls_names.iter() {
                let named = with_address(info, (name.clone(), port));
                let by_name = self.connect_resp3_or_resp2(dial, &named, Some(ip)).await;
                if !is_rejected(&by_name) {
                    return by_name;
                }
            }
        }
        by_address
    }

    async fn connect_resp3_or_resp2(
        &self,
        dial: &Dial,
        info: &ConnectionInfo,
        ip: Option<IpAddr>,
    ) -> RedisResult<(Connection, Pushes)> {
        let connect = |protocol| {
            dial.step(async move {
                let (connection, pushes) = self.connect(dial, info.clone(), ip, protocol).await?;
                self.set_name(&connection, protocol).await?;
                Ok((connection, pushes))
            })
        };
        match connect(ProtocolVersion::RESP3).await {
            Err(error) if speaks_no_resp3(&error) => {
                log!(
                    DEBUG,
                    cause = describe(&error),
                    "no RESP3: going on with RESP2"
                );
                connect(ProtocolVersion::RESP2).await
            }
            result => result,
        }
    }

    /// Names the connection without awaiting the reply, so naming costs no round trip, and a
    /// refusal has no effect. `HELLO` needs no permission, unlike `CLIENT SETNAME`.
    async fn set_name(
        &self,
        connection: &Connection,
        protocol: ProtocolVersion,
    ) -> RedisResult<()> {
        let name = ConnectionName {
            // Read the pid anew, because a forked child inherits its parent's dialer.
            pid: std::process::id(),
            ..self.name.clone()
        };
        let mut command = match protocol {
            ProtocolVersion::RESP3 => cmd("HELLO").arg(3).take(),
            _ => cmd("CLIENT"),
        };
        command
            .arg("SETNAME")
            .arg(name.text())
            .set_no_response(true);
        connection.ask(command).await.map(drop)
    }

    async fn connect(
        &self,
        dial: &Dial,
        info: ConnectionInfo,
        ip: Option<IpAddr>,
        protocol: ProtocolVersion,
    ) -> RedisResult<(Connection, Pushes)> {
        let (sender, pushes) = mpsc::unbounded_channel();
        let mut config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None)
            .set_pipeline_buffer_size(SEND_QUEUE_CAPACITY);
        let flushes = Arc::<AtomicU64>::default();
        if protocol == ProtocolVersion::RESP3 {
            let flushes = flushes.clone();
            config = config.set_push_sender(move |push: PushInfo| {
                if push::is_flush(&push) {
                    flushes.fetch_add(1, Ordering::SeqCst);
                }
                sender.send(push)
            });
        }
        // `CLIENT SETINFO` would need one more permission, and servers before 7.2 don't know it.
        let settings = info.redis_settings().clone().set_skip_set_lib_name();
        let tcp = info.tcp_settings().clone().set_nodelay(true);
        let info = info
            .set_redis_settings(settings.set_protocol(protocol))
            .set_tcp_settings(tcp);
        #[cfg(feature = "testing")]
        if let Some(connector) = &dial.endpoint.connector {
            let opening = Connection::simulate(&**connector, info, config);
            let mut connection = watch_tcp(dial.is_accepted.clone(), opening).await?;
            connection.flushes = flushes;
            return Ok((connection, pushes));
        }
        // The look-up ends before the TLS thread starts, so a dial needs one thread at a time.
        let resolved = self.resolver.resolve(info.addr(), ip).await?;
        let opening = Connection::open(info, config.set_dns_resolver(resolved));
        let opening = watch_tcp(dial.is_accepted.clone(), opening);
        let mut connection = if dial.endpoint.uses_tls() {
            let opening = self.crypto.clone().dial(opening);
            self.run_on_thread(&dial.endpoint, opening).await??
        } else {
            opening.await?
        };
        connection.flushes = flushes;
        Ok((connection, pushes))
    }

    /// Runs a TLS dial on a thread of its own. At the connect timeout the dial has long read its
    /// certificates, and moves back to this task. A hung server would otherwise use up the threads.
    async fn run_on_thread<T: Send + 'static>(
        &self,
        endpoint: &Endpoint,
        opening: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let (keep_on_thread, recalled) = oneshot::channel::<()>();
        let (server, work) = (endpoint.name(), select(Box::pin(opening), recalled));
        let mut on_thread = pin!(self.tls_threads.run(&server, Handle::current(), work));
        let in_time = timeout(self.timeouts.connect, &mut on_thread).await;
        drop(keep_on_thread);
        let ended = match in_time {
            Ok(ended) => ended,
            Err(_) => on_thread.await,
        };
        Ok(match ended? {
            Either::Left((opened, _)) => opened,
            Either::Right((_, opening)) => opening.await,
        })
    }
}

/// Gives an open connection another login, and returns whether the server has confirmed it. `AUTH`
/// keeps subscriptions and tracking.
pub(crate) async fn change_login(
    connection: &Connection,
    endpoint: &Endpoint,
    login: &Login,
) -> bool {
    let info = with_login(&endpoint.info, login);
    let settings = info.redis_settings();
    match settings.password() {
        Some(password) => connection.renew_login(settings.username(), password).await,
        None => true,
    }
}

/// Whether the peer has accepted the connection, and then closed it.
fn was_closed(error: &RedisError) -> bool {
    error.is_connection_dropped() && !error.is_connection_refusal()
}

fn login_fault(error: &RedisError, dial: &Dial, login: &Login) -> Diagnosis {
    if dial.is_first_contact
        && let Some(cause) = first_contact::explain(error, dial.endpoint.uses_tls())
    {
        return Fault::unreachable(cause).into();
    }
    let info = with_login(&dial.endpoint.info, login);
    let settings = info.redis_settings();
    faults::login_fault(error, settings.username(), settings.password())
}

fn with_login(info: &ConnectionInfo, login: &Login) -> ConnectionInfo {
    let mut settings = info.redis_settings().clone();
    if let Some(username) = &login.credentials.username {
        settings = settings.set_username(username);
    }
    if let Some(password) = &login.credentials.password {
        settings = settings.set_password(password);
    }
    info.clone().set_redis_settings(settings)
}

/// Whether the error calls for a fallback to RESP2: old servers don't know `HELLO`, proxies may
/// refuse it, and an ACL may forbid it. A server at `maxclients` refuses everything, which says
/// nothing about RESP3.
fn speaks_no_resp3(error: &RedisError) -> bool {
    let full = ServerError::of(error) == Some(ServerError::TooManyClients);
    let refused = matches!(
        error.kind(),
        ErrorKind::RESP3NotSupported
            | ErrorKind::Server(ServerErrorKind::NoPerm | ServerErrorKind::ResponseError)
    ) || error.code() == Some("NOPROTO");
    refused && !full
}
