//! Opens and authenticates every connection: to masters, sentinels and cluster nodes.

use std::net::IpAddr;

use ::redis::{
    AsyncConnectionConfig, ConnectionAddr, ConnectionInfo, ErrorKind, ProtocolVersion, PushInfo,
    RedisError, RedisResult, ServerErrorKind, cmd,
};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::credentials::{CredentialSources, Login, Logins};
use super::crypto::CryptoSetup;
use super::endpoint::{Endpoint, with_address};
use super::files::FileError;
use super::resolver::Resolver;
use super::tls::{Tls, TlsFiles};
use crate::master::Fault;
use crate::master::redis::route::timeouts::ConnectionTimeouts;
use crate::master::redis::wire::connection::Connection;
use crate::master::redis::wire::protocol::{describe, is_server_reply};
use crate::master::redis::wire::refusal;
use crate::master::redis::wire::server_error::ServerError;
use crate::runtime::log::log;
use crate::runtime::offload::Offload;
use crate::runtime::rounded::Rounded;
use crate::settings::shared::ConnectionName;

/// The capacity of the redis crate's send queue. It is far above the limit of a master's backlog,
/// and is not preallocated. With the default of 50, a later command could overtake one that found
/// the queue full (S7).
const SEND_QUEUE_CAPACITY: usize = 1 << 20;

/// Push messages and the disconnection event. With RESP2 there are neither, so only the next
/// command detects a lost connection.
pub(crate) type Pushes = mpsc::UnboundedReceiver<PushInfo>;

pub(crate) enum RenewalError {
    /// The connection still has its old login.
    NotSent(Fault),
    /// The connection must be replaced, because its replies may no longer match its commands.
    Unconfirmed,
}

pub(crate) struct Dialer {
    pub(crate) timeouts: ConnectionTimeouts,
    name: ConnectionName,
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

    /// Limits one step of setting up a connection to the connect timeout.
    pub(crate) async fn with_connect_timeout<T>(
        &self,
        step: impl Future<Output = RedisResult<T>>,
    ) -> RedisResult<T> {
        let limit = self.timeouts.connect;
        let late = |_| {
            Err(std::io::Error::other(format!(
                "no connection within {} (for a distant server, raise connect_timeout)",
                Rounded(limit)
            ))
            .into())
        };
        timeout(limit, step).await.unwrap_or_else(late)
    }

    /// Connects and logs in. Tries the login that worked last, then the latest known, then a fresh
    /// one.
    pub(crate) async fn open(
        &self,
        endpoint: &Endpoint,
    ) -> Result<(Connection, Pushes, Login), Fault> {
        let info = self
            .tls
            .apply(endpoint.info.clone(), self.timeouts.connect)
            .await;
        let server = endpoint.credentials_request();
        let mut known = [self.logins.accepted(&server), self.logins.latest(&server)]
            .into_iter()
            .flatten();
        let mut refused: Option<(Login, RedisError)> = None;
        loop {
            let (login, is_fresh) = match known.next() {
                Some(login) => (login, false),
                None => (self.logins.fetch(&server).await?, true),
            };
            let info = with_login(&info, &login);
            let opened = match refused.take() {
                Some((tried, error)) if tried.is_same(&login) => Err(error),
                _ => self.connect_trying_tls_names(endpoint, &info).await,
            };
            match opened {
                Ok((connection, pushes)) => {
                    self.logins.accept(server, &login);
                    return Ok((connection, pushes, login));
                }
                Err(error) if !is_fresh && refusal::is_login_error(&error) => {
                    refused = Some((login, error))
                }
                Err(error) => {
                    return Err(refusal::login_fault(
                        &error,
                        info.redis_settings().password(),
                    ));
                }
            }
        }
    }

    pub(crate) fn login_can_change(&self, endpoint: &Endpoint) -> bool {
        self.logins.can_change(&endpoint.credentials_request())
    }

    /// Authenticates an open connection again if its credentials have changed. `AUTH` keeps
    /// subscriptions and tracking. (The redis crate's own provider is not used, because it stops
    /// renewing after one refusal.)
    ///
    /// A refused `AUTH` costs the connection (`wire/login_renewal.rs`), whose old login may still
    /// be valid. So the new login is first tried on a connection of its own.
    pub(crate) async fn renew(
        &self,
        endpoint: &Endpoint,
        connection: &Connection,
        old: &Login,
    ) -> Result<Login, RenewalError> {
        let server = endpoint.credentials_request();
        let new = match self.logins.accepted(&server) {
            Some(login) if !login.refresh_in().is_zero() => login,
            _ => self
                .logins
                .fetch(&server)
                .await
                .map_err(RenewalError::NotSent)?,
        };
        let info = with_login(&endpoint.info, &new);
        let settings = info.redis_settings();
        if let Some(password) = settings.password().filter(|_| !new.is_same(old)) {
            let trial = self.tls.apply(info.clone(), self.timeouts.connect).await;
            if let Err(error) = self.connect_trying_tls_names(endpoint, &trial).await {
                return Err(RenewalError::NotSent(Fault::Credentials {
                    cause: refusal::login_fault(&error, Some(password)).cause(),
                }));
            }
            let renewing = connection.renew_login(settings.username(), password);
            if timeout(self.timeouts.connect, renewing).await != Ok(true) {
                return Err(RenewalError::Unconfirmed);
            }
        }
        self.logins.accept(server, &new);
        Ok(new)
    }

    /// Sentinels and clusters announce IP addresses by default, while certificates carry host
    /// names. So a certificate that is not valid for the address is checked against the names that
    /// the user configured for the group.
    async fn connect_trying_tls_names(
        &self,
        endpoint: &Endpoint,
        info: &ConnectionInfo,
    ) -> RedisResult<(Connection, Pushes)> {
        let is_rejected = |result: &RedisResult<_>| matches!(result, Err(error) if !is_server_reply(error) && error.to_string().contains("certificate"));
        let by_address = self.connect_resp3_or_resp2(endpoint, info, None).await;
        let (host, port) = endpoint.address();
        if is_rejected(&by_address)
            && let Ok(ip) = host.parse()
        {
            for name in endpoint.tls_names.iter() {
                let named = with_address(info, (name.clone(), port));
                let by_name = self
                    .connect_resp3_or_resp2(endpoint, &named, Some(ip))
                    .await;
                if !is_rejected(&by_name) {
                    return by_name;
                }
            }
        }
        by_address
    }

    async fn connect_resp3_or_resp2(
        &self,
        endpoint: &Endpoint,
        info: &ConnectionInfo,
        ip: Option<IpAddr>,
    ) -> RedisResult<(Connection, Pushes)> {
        let connect = |protocol| {
            self.with_connect_timeout(async move {
                let (connection, pushes) =
                    self.connect(endpoint, info.clone(), ip, protocol).await?;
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

    /// Names the connection. Nobody waits for the reply, so that this costs no round trip, and a
    /// refusal has no effect. `HELLO` needs no permission, unlike `CLIENT SETNAME`.
    async fn set_name(
        &self,
        connection: &Connection,
        protocol: ProtocolVersion,
    ) -> RedisResult<()> {
        let name = ConnectionName {
            // A forked child has its parent's dialer.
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
        endpoint: &Endpoint,
        info: ConnectionInfo,
        ip: Option<IpAddr>,
        protocol: ProtocolVersion,
    ) -> RedisResult<(Connection, Pushes)> {
        let (sender, pushes) = mpsc::unbounded_channel();
        let mut config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None)
            .set_pipeline_buffer_size(SEND_QUEUE_CAPACITY);
        if protocol == ProtocolVersion::RESP3 {
            config = config.set_push_sender(sender);
        }
        // `CLIENT SETINFO` would need one more permission, and servers before 7.2 don't know it.
        let settings = info.redis_settings().clone().set_skip_set_lib_name();
        let tcp = info.tcp_settings().clone().set_nodelay(true);
        let info = info
            .set_redis_settings(settings.set_protocol(protocol))
            .set_tcp_settings(tcp);
        #[cfg(feature = "testing")]
        if let Some(connector) = &endpoint.connector {
            return Ok((
                Connection::simulate(&**connector, info, config).await?,
                pushes,
            ));
        }
        let is_tls = matches!(info.addr(), ConnectionAddr::TcpTls { .. });
        // The look-up ends before the TLS thread starts, so a dial needs one thread at a time.
        let resolved = self.resolver.resolve(info.addr(), ip).await?;
        let opening = Connection::open(info, config.set_dns_resolver(resolved));
        let connection = if is_tls {
            let opening = self.crypto.clone().dial(opening);
            self.tls_threads
                .run(&endpoint.name(), Handle::current(), opening)
                .await??
        } else {
            opening.await?
        };
        Ok((connection, pushes))
    }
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
