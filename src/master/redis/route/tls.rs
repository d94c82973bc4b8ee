//! TLS set-up: the CA file, the client certificate and the crypto provider.

use std::path::{Path, PathBuf};

use ::redis::{ConnectionAddr, ConnectionInfo};

use super::files::{self, FileError};

#[derive(Clone, Default)]
pub(crate) struct TlsFiles {
    pub(crate) ca: Option<PathBuf>,
    /// The certificate chain and its private key.
    pub(crate) client: Option<(PathBuf, PathBuf)>,
}

impl TlsFiles {
    pub(crate) fn is_empty(&self) -> bool {
        self.ca.is_none() && self.client.is_none()
    }

    pub(crate) fn check(&self) -> Result<(), FileError> {
        self.load().map(drop)
    }

    /// Adds the certificates as the files have them now. A client that the caller built with certificates keeps its own.
    pub(super) async fn apply(&self, info: ConnectionInfo) -> Result<ConnectionInfo, String> {
        let mut address = info.addr().clone();
        let ConnectionAddr::TcpTls { tls_params, .. } = &mut address else {
            return Ok(info);
        };
        // rustls panics in a program with no provider or with two. This comes as late as possible, so that the program
        // can install its own first; the error only says that it has.
        #[cfg(feature = "tls-rustls")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        if tls_params.is_none() && !self.is_empty() {
            let paths = self.clone();
            let loaded = files::off_thread(move || paths.load()).await?;
            if let Some(ConnectionAddr::TcpTls {
                tls_params: loaded, ..
            }) = loaded
            {
                *tls_params = loaded;
            }
        }
        Ok(info.set_addr(address))
    }

    /// The redis crate hands out parsed certificates only as part of an address.
    fn load(&self) -> Result<Option<ConnectionAddr>, FileError> {
        let (mut ca, mut parsed) = (None, None);
        if let Some(path) = &self.ca {
            ca = Some(read_pem(path, "CERTIFICATE")?);
            let invalid = || FileError::new(path, "it has an invalid certificate");
            parsed = Some(parse(ca.clone(), None).ok_or_else(invalid)?);
        }
        if let Some((chain, key)) = &self.client {
            let client = (
                read_pem(chain, "CERTIFICATE")?,
                read_pem(key, "PRIVATE KEY")?,
            );
            let reason =
                format!("it or its key {key:?} is invalid; use an unencrypted PKCS #8 key");
            parsed = Some(parse(ca, Some(client)).ok_or_else(|| FileError::new(chain, reason))?);
        }
        Ok(parsed)
    }
}

fn read_pem(path: &Path, label: &str) -> Result<Vec<u8>, FileError> {
    let pem = files::read(path)?;
    match String::from_utf8_lossy(&pem).contains(&format!("{label}-----")) {
        true => Ok(pem),
        false => Err(FileError::new(
            path,
            format!("it has no {label} in PEM format"),
        )),
    }
}

/// The parser's error is dropped, because it may quote a line of the key.
#[cfg(any(feature = "tls-rustls", feature = "tls-native-tls"))]
fn parse(root_cert: Option<Vec<u8>>, client: Option<(Vec<u8>, Vec<u8>)>) -> Option<ConnectionAddr> {
    use ::redis::{Client, ClientTlsConfig, TlsCertificates};

    let client_tls = client.map(|(client_cert, client_key)| ClientTlsConfig {
        client_cert,
        client_key,
    });
    let certificates = TlsCertificates {
        client_tls,
        root_cert,
    };
    let client = Client::build_with_tls("rediss://unused.invalid", certificates).ok()?;
    Some(client.get_connection_info().addr().clone())
}

#[cfg(not(any(feature = "tls-rustls", feature = "tls-native-tls")))]
fn parse(_: Option<Vec<u8>>, _: Option<(Vec<u8>, Vec<u8>)>) -> Option<ConnectionAddr> {
    None
}
