//! Credentials that change while the program runs: from a provider, or from a file.

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use tokio::time::{Instant, timeout};

use super::files::{self, FileError};
use crate::master::Fault;
use crate::master::redis::words::in_short;
use crate::runtime::mutex::lock;

/// How often a provider is asked again for credentials that don't expire.
const REFRESH: Duration = Duration::from_secs(60);
const REFRESH_FILE: Duration = Duration::from_secs(1);
/// Keeps a provider that returns an expired token from being called in a tight loop.
const MIN_REFRESH: Duration = Duration::from_millis(100);
const MAX_RETRY: Duration = Duration::from_secs(1);

/// A login for one server, returned by the provider of [`Builder::credentials`](crate::Builder::credentials).
/// `Debug` shows neither the user name nor the password.
#[derive(Clone)]
#[must_use]
pub struct Credentials {
    pub(super) username: Option<String>,
    pub(super) password: Option<String>,
    lifetime: Duration,
    refresh: Duration,
}

impl Credentials {
    /// A password or token for the user in the server's URL, or else for `default`.
    pub fn new(password: impl Into<String>) -> Self {
        Self {
            password: Some(password.into()),
            ..Self::from_url()
        }
    }

    /// Uses the login in the server's URL, or none if it has none. For servers that the provider does not cover.
    pub fn from_url() -> Self {
        Self {
            username: None,
            password: None,
            lifetime: Duration::MAX,
            refresh: REFRESH,
        }
    }

    /// Replaces the user name of the URL.
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.username = Some(username.into());
        self
    }

    /// How long the token is valid from now. The provider is asked again after half of that, 100 ms at the earliest.
    /// Without an expiry it is asked once a minute.
    pub fn expires_in(mut self, lifetime: Duration) -> Self {
        self.lifetime = lifetime;
        self.refresh = (lifetime / 2).max(MIN_REFRESH);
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
    /// The host as in its URL, or as sentinels or a cluster announce it; the path of a Unix socket.
    pub host: String,
    /// The port; 0 for a Unix socket.
    pub port: u16,
    /// Whether the server is a sentinel. Sentinels have users of their own.
    pub is_sentinel: bool,
}

type Provide =
    dyn Fn(CredentialsRequest) -> BoxFuture<'static, Result<Credentials, String>> + Send + Sync;

/// Where credentials come from. A file takes precedence over the provider, and both over the URL.
#[derive(Clone, Default)]
pub(crate) struct CredentialSources {
    provider: Option<Arc<Provide>>,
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
        let describe = |error: E| format!("the provider failed: {}", in_short(error));
        self.provider = Some(Arc::new(move |server| {
            let provided = provider(server);
            async move { provided.await.map_err(describe) }.boxed()
        }));
    }

    pub(crate) fn check(&self) -> Result<(), FileError> {
        let mut files = self
            .password_file
            .iter()
            .chain(&self.sentinel_password_file);
        files.try_for_each(|path| read_password(path).map(drop))
    }

    fn file_for(&self, server: &CredentialsRequest) -> Option<&PathBuf> {
        match server.is_sentinel {
            true => self.sentinel_password_file.as_ref(),
            false => self.password_file.as_ref(),
        }
    }

    async fn fetch(&self, server: &CredentialsRequest) -> Result<Credentials, String> {
        match (self.file_for(server).cloned(), &self.provider) {
            (Some(path), _) => files::off_thread(move || read_password(&path)).await,
            (None, Some(provider)) => provider(server.clone()).await,
            (None, None) => Ok(Credentials::from_url()),
        }
    }
}

fn read_password(path: &Path) -> Result<Credentials, FileError> {
    let text = String::from_utf8(files::read(path)?);
    let text = text.map_err(|_| FileError::new(path, "it is not UTF-8"))?;
    let password = text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n']);
    if password.is_empty() || password.contains('\n') {
        return Err(FileError::new(path, "expected one line with the password"));
    }
    Ok(Credentials {
        refresh: REFRESH_FILE,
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
    pub(crate) fn refresh_in(&self) -> Duration {
        self.credentials
            .refresh
            .saturating_sub(self.fetched.elapsed())
    }

    /// The pause after a failed renewal. It leaves room for several more attempts before the token expires.
    pub(crate) fn retry_in(&self) -> Duration {
        (self.credentials.refresh / 4).clamp(MIN_REFRESH, MAX_RETRY)
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        let (own, other) = (&self.credentials, &other.credentials);
        own.username == other.username && own.password == other.password
    }
}

/// The latest login for each server, so that reconnecting does not depend on the provider being up.
pub(super) struct Logins {
    sources: CredentialSources,
    limit: Duration,
    cache: Mutex<HashMap<CredentialsRequest, Login>>,
}

impl Logins {
    pub(super) fn new(sources: CredentialSources, limit: Duration) -> Self {
        Self {
            sources,
            limit,
            cache: Mutex::default(),
        }
    }

    pub(super) fn can_change(&self, server: &CredentialsRequest) -> bool {
        self.sources.provider.is_some() || self.sources.file_for(server).is_some()
    }

    /// The latest login, unless it has expired or was refused.
    pub(super) fn cached(&self, server: &CredentialsRequest) -> Option<Login> {
        let login = lock(&self.cache).get(server).cloned();
        login.filter(|login| login.fetched.elapsed() < login.credentials.lifetime)
    }

    pub(super) async fn fetch(&self, server: &CredentialsRequest) -> Result<Login, Fault> {
        let late = |_| {
            Err(format!(
                "the provider gave no answer within {:?}",
                self.limit
            ))
        };
        let fetched = timeout(self.limit, self.sources.fetch(server)).unwrap_or_else(late);
        let credentials = fetched.await.map_err(|cause| Fault::Credentials {
            cause: cause.into(),
        })?;
        let login = Login {
            credentials,
            fetched: Instant::now(),
        };
        if self.can_change(server) {
            self.remember(server, &login);
        }
        Ok(login)
    }

    pub(super) fn remember(&self, server: &CredentialsRequest, login: &Login) {
        lock(&self.cache).insert(server.clone(), login.clone());
    }

    pub(super) fn forget(&self, server: &CredentialsRequest) {
        lock(&self.cache).remove(server);
    }
}
