//! Credentials that change while the program runs: from a provider, or from a file.

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, timeout};

use super::files::{self, FileError, Reloadable};
use super::timeouts::ConnectionTimeouts;
use crate::master::Fault;
use crate::master::redis::wire::sanitize::sanitize;
use crate::runtime::background;
use crate::runtime::mutex::lock;
use crate::runtime::offload::Offload;
use crate::runtime::per_process::Inherited;
use crate::settings::timing::{
    LOGIN_MAX_RETRY, LOGIN_MIN_REFRESH, LOGIN_REFRESH, LOGIN_REFRESH_FILE,
};
use crate::text::decode;

/// A login for one server, returned by the provider of
/// [`Builder::credentials`](crate::Builder::credentials). `Debug` shows neither the user name nor
/// the password.
#[derive(Clone)]
#[must_use]
pub struct Credentials {
    pub(super) username: Option<String>,
    pub(super) password: Option<String>,
    lifetime: Duration,
    refresh_after: Duration,
}

impl Credentials {
    /// A password or token for the user in the server's URL, or else for `default`.
    pub fn new(password: impl Into<String>) -> Self {
        Self {
            password: Some(password.into()),
            ..Self::from_url()
        }
    }

    /// Uses the login in the server's URL, or no login if the URL has none. Return this for servers
    /// that the provider does not cover.
    pub fn from_url() -> Self {
        Self {
            username: None,
            password: None,
            lifetime: Duration::MAX,
            refresh_after: LOGIN_REFRESH,
        }
    }

    /// Replaces the user name of the URL.
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.username = Some(username.into());
        self
    }

    /// Sets how long the token is valid from now. The provider is asked again after half that time,
    /// but after 100 ms at the earliest. Without an expiry, the provider is asked once a minute.
    pub fn expires_in(mut self, lifetime: Duration) -> Self {
        self.lifetime = lifetime;
        self.refresh_after = (lifetime / 2).max(LOGIN_MIN_REFRESH);
        self
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// The server that a [provider](crate::Builder::credentials) is asked about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct CredentialsRequest {
    /// The host from the URL, or as sentinels or a cluster announce it, or a Unix socket's path.
    pub host: String,
    /// The port; 0 for a Unix socket.
    pub port: u16,
    /// Whether the server is a sentinel. Sentinels have users of their own.
    pub is_sentinel: bool,
}

type ProviderFn =
    dyn Fn(CredentialsRequest) -> BoxFuture<'static, Result<Credentials, String>> + Send + Sync;

/// Where credentials come from. A file takes precedence over the provider, and both over the URL.
#[derive(Clone, Default)]
pub(crate) struct CredentialSources {
    provider: Option<Arc<ProviderFn>>,
    pub(crate) password_file: Option<PathBuf>,
    pub(crate) sentinel_password_file: Option<PathBuf>,
}

impl CredentialSources {
    pub(crate) fn set_provider<F, E>(
        &mut self,
        provider: impl Fn(CredentialsRequest) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: fmt::Display,
    {
        let describe = |error: E| format!("the provider failed: {}", sanitize(error));
        self.provider = Some(Arc::new(move |server| {
            let provided = provider(server);
            async move { provided.await.map_err(describe) }.boxed()
        }));
    }
}

fn read_password(path: &Path) -> Result<Credentials, FileError> {
    let text = decode(&files::read(path)?).map_err(|reason| FileError::new(path, reason))?;
    let (line, rest) = text.split_once('\n').unwrap_or((&text, ""));
    // Spaces on that line may be part of the password.
    let password = line.trim_end_matches('\r');
    if password.is_empty() || !rest.trim().is_empty() {
        return Err(FileError::new(
            path,
            "expected the password on the first line, and no other text",
        ));
    }
    Ok(Credentials {
        refresh_after: LOGIN_REFRESH_FILE,
        ..Credentials::new(password)
    })
}

/// Credentials, and when they were fetched.
#[derive(Clone)]
pub(crate) struct Login {
    pub(super) credentials: Credentials,
    fetched: Instant,
}

impl Login {
    fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            fetched: Instant::now(),
        }
    }

    fn is_valid(&self) -> bool {
        self.fetched.elapsed() < self.credentials.lifetime
    }

    pub(crate) fn refresh_in(&self) -> Duration {
        self.credentials
            .refresh_after
            .saturating_sub(self.fetched.elapsed())
    }

    /// The pause after a failed renewal, short enough for several retries before the token expires.
    pub(crate) fn retry_in(&self) -> Duration {
        (self.credentials.refresh_after / 4).clamp(LOGIN_MIN_REFRESH, LOGIN_MAX_RETRY)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let own = &self.credentials;
        let other = &other.credentials;
        own.username == other.username && own.password == other.password
    }
}

/// Fetches and caches each server's login, so that reconnecting works while the provider is down.
pub(super) struct Logins {
    provider: Option<Arc<ProviderFn>>,
    provider_threads: Offload,
    file: Option<Reloadable<Credentials>>,
    sentinel_file: Option<Reloadable<Credentials>>,
    fetch_timeout: Duration,
    fetched: Inherited<HashMap<CredentialsRequest, Login>>,
    /// The login that each server accepted last. During a password rotation, `fetched` may hold a
    /// login that the server does not know yet.
    accepted: Inherited<HashMap<CredentialsRequest, Login>>,
}

impl Logins {
    pub(super) fn new(
        sources: CredentialSources,
        timeouts: ConnectionTimeouts,
    ) -> Result<Self, FileError> {
        let open = |path: PathBuf| Reloadable::new(move || read_password(&path));
        Ok(Self {
            provider: sources.provider,
            provider_threads: Offload::new("the provider", timeouts.thread_wait()),
            file: sources.password_file.map(open).transpose()?,
            sentinel_file: sources.sentinel_password_file.map(open).transpose()?,
            fetch_timeout: timeouts.provider(),
            fetched: Inherited::default(),
            accepted: Inherited::default(),
        })
    }

    fn file_for(&self, server: &CredentialsRequest) -> Option<&Reloadable<Credentials>> {
        if server.is_sentinel {
            self.sentinel_file.as_ref()
        } else {
            self.file.as_ref()
        }
    }

    pub(super) fn can_change(&self, server: &CredentialsRequest) -> bool {
        self.provider.is_some() || self.file_for(server).is_some()
    }

    /// The login that the server accepted last, unless it has expired.
    pub(super) fn accepted(&self, server: &CredentialsRequest) -> Option<Login> {
        lock(&self.accepted)
            .get(server)
            .cloned()
            .filter(Login::is_valid)
    }

    /// Whether the server has ever accepted a login of this client.
    pub(super) fn has_accepted(&self, server: &CredentialsRequest) -> bool {
        lock(&self.accepted).contains_key(server)
    }

    pub(super) fn accept(&self, server: CredentialsRequest, login: &Login) {
        lock(&self.accepted).insert(server, login.clone());
    }

    /// The login that was fetched last, unless it has expired.
    pub(super) fn latest(&self, server: &CredentialsRequest) -> Option<Login> {
        match self.file_for(server) {
            Some(file) => Some(Login::new(file.last_good())),
            None => lock(&self.fetched)
                .get(server)
                .cloned()
                .filter(Login::is_valid),
        }
    }

    pub(super) async fn fetch(&self, server: &CredentialsRequest) -> Result<Login, Fault> {
        let (source, fetching) = match (self.file_for(server), &self.provider) {
            (Some(file), _) => ("password file", file.reload().boxed()),
            (None, Some(provider)) => (
                "provider",
                self.call_provider(provider.clone(), server.clone()).boxed(),
            ),
            (None, None) => return Ok(Login::new(Credentials::from_url())),
        };
        let late = |_| {
            Err(format!(
                "the {source} gave no answer within {:?}",
                self.fetch_timeout
            ))
        };
        let fetched = timeout(self.fetch_timeout, fetching)
            .await
            .unwrap_or_else(late);
        let login = Login::new(fetched.map_err(|cause| Fault::Credentials {
            cause: cause.into(),
        })?);
        lock(&self.fetched).insert(server.clone(), login.clone());
        Ok(login)
    }

    /// Calls the provider on a separate thread, because it may block: cloud SDKs read their files
    /// and certificates synchronously.
    async fn call_provider(
        &self,
        provider: Arc<ProviderFn>,
        server: CredentialsRequest,
    ) -> Result<Credentials, String> {
        // Use a dedicated runtime. Tasks that the provider spawns may block the library's thread
        // (S28), and the caller's runtime may shut down during the call, which makes timers panic.
        let runtime = background::providers_runtime().map_err(|cause| cause.to_string())?;
        let name = format!("{}:{}", server.host, server.port);
        let call = async move { provider(server).await };
        let provided = self.provider_threads.run(&name, runtime, call).await;
        provided.map_err(|error| error.to_string())?
    }
}

impl Drop for Logins {
    /// Drops the provider on another thread, as its destructor may block a connection's task (S28).
    fn drop(&mut self) {
        if let Some(provider) = self.provider.take() {
            // If no thread can be spawned, the provider is dropped here.
            let _ = thread::Builder::new().spawn(move || drop(provider));
        }
    }
}
