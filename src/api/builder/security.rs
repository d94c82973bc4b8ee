//! The builder's options for credentials and TLS.

use std::fmt::Display;
use std::path::PathBuf;

use super::Builder;
use crate::master::{Credentials, CredentialsRequest};

impl Builder {
    /// Gets the login for each server from an async provider, for tokens that expire and passwords
    /// that rotate. The provider's login replaces the login in the URLs of masters, cluster nodes
    /// and sentinels.
    ///
    /// The provider's answer is cached for each server. The provider is asked again halfway to the
    /// [expiry](Credentials::expires_in), and when a server refuses the login. The client first
    /// tries a new login on a separate connection. The open connections to masters then
    /// authenticate again, and held locks are kept.
    ///
    /// A call that fails, or takes more than five [connect timeouts](Self::connect_timeout), is
    /// retried within a second. Until then open connections keep their login, and a master without
    /// a connection reports [`Fault::Credentials`](crate::Fault::Credentials). The error's text is
    /// shown and logged, so keep secrets out of the text.
    ///
    /// Calls of the provider may run concurrently, and may be cancelled. Each call has its own
    /// thread, so a call that blocks does not delay the extension of locks. If 16 calls for one
    /// server are still blocked after their time limit, further calls for that server fail until
    /// one of the 16 ends. Tasks that the provider spawns share one more thread. If these tasks
    /// block their thread, other calls are delayed, but extensions are not.
    ///
    /// An AWS IAM token needs `rediss://`, and is signed for the name of the cache, not for the
    /// cache's host. Passwords never appear in the errors or logs of this library.
    ///
    /// ```
    /// use std::time::Duration;
    /// use redquorum::{Credentials, Redlock};
    /// # async fn iam_token(_: &str) -> std::io::Result<String> { Ok(String::new()) }
    ///
    /// let redlock = Redlock::builder()
    ///     .key_prefix("lock:")
    ///     .masters(["redis://10.0.0.1"])
    ///     .credentials(|server| async move {
    ///         let login = Credentials::new(iam_token(&server.host).await?).username("app");
    ///         Ok::<_, std::io::Error>(login.expires_in(Duration::from_secs(900)))
    ///     })
    ///     .build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    pub fn credentials<F, E>(
        mut self,
        provider: impl Fn(CredentialsRequest) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: Display,
    {
        self.credentials.set_provider(provider);
        self
    }

    /// Reads the password of masters and cluster nodes from a file: one line of UTF-8, with or
    /// without a line ending. Spaces on that line are part of the password; blank lines after it
    /// are ignored. The user name comes from the URL (`redis://app@host`). The file takes
    /// precedence over the URL's password and over a [provider](Self::credentials).
    ///
    /// The file is read again every second, and when a server refuses the password.
    /// [`build`](Self::build) fails if the file is unusable.
    ///
    /// To rotate a password without an outage, first add the new one on the servers, then write it
    /// into the clients' files, and finally remove the old one from the servers.
    ///
    /// ```no_run
    /// let redlock = redquorum::Redlock::builder()
    ///     .key_prefix("lock:")
    ///     .masters(["redis://app@10.0.0.1"])
    ///     .password_file("/run/secrets/redis-password")
    ///     .build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    pub fn password_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.credentials.password_file = Some(path.into());
        self
    }

    /// Like [`password_file`](Self::password_file), for sentinels. The file is read again when a
    /// sentinel refuses the password.
    pub fn sentinel_password_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.credentials.sentinel_password_file = Some(path.into());
        self
    }

    /// Trusts the certificate authorities in this PEM file, and no others, for all `rediss://`
    /// servers.
    ///
    /// ```no_run
    /// // `rediss://` needs one of the crate's `tls-…` features.
    /// let redlock = redquorum::Redlock::builder()
    ///     .key_prefix("lock:")
    ///     .masters(["rediss://redis.example.com"])
    ///     .tls_ca_file("/etc/redis/ca.pem")
    ///     .build()?;
    /// # Ok::<_, redquorum::ConfigError>(())
    /// ```
    ///
    /// The file is read again for each connection. [`build`](Self::build) fails if the file is
    /// unusable, or if no URL uses TLS. After a server's certificate was rejected, the client
    /// pauses for up to 10 s between dials. So requests can still fail for that long after you have
    /// corrected the file.
    ///
    /// If a sentinel or cluster announces a server by IP address, the server needs a certificate
    /// for that address, or for a host name in the group's URLs. With rustls, the certificate must
    /// be X.509 version 3, name the host, and not be a CA.
    ///
    /// Without a CA certificate, you can end a URL with `#insecure`, [at a
    /// risk](crate::guide::servers). `#insecure` applies only to that URL, with two exceptions. On
    /// the first URL of a cluster, it applies to all the nodes. On the URL of the first listed
    /// sentinel, it also applies to the sentinels that the client discovers. With rustls, such a
    /// connection sends no server name (SNI).
    pub fn tls_ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.ca = Some(path.into());
        self
    }

    /// Presents a client certificate to all `rediss://` servers. Both files are PEM. The key must
    /// be unencrypted, and with `tls-native-tls` in PKCS #8 format. The files are read and checked
    /// like the [CA file](Self::tls_ca_file).
    ///
    /// Redis demands a client certificate by default. Without a certificate, the client may see
    /// only a connection reset.
    pub fn tls_client_certificate(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.tls.client = Some((certificate.into(), key.into()));
        self
    }
}
