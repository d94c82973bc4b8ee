//! The program's own use of rustls.
#![allow(
    deprecated,
    reason = "programs that use the default provider are the ones at risk"
)]

use std::env;
use std::net::TcpStream;

#[cfg(feature = "aws-lc-rs")]
use rustls::crypto::aws_lc_rs as provider;
#[cfg(not(feature = "aws-lc-rs"))]
use rustls::crypto::ring as provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::Result;

pub fn install_provider() -> Result {
    let installed = provider::default_provider().install_default();
    installed.map_err(|_| "there is a provider already".into())
}

/// Leaves the choice of the provider to rustls.
pub fn handshake() -> Result {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(env::var("SSL_CERT_FILE")?)?)?;
    let config = ClientConfig::builder()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let mut connection = ClientConnection::new(config.into(), "127.0.0.1".try_into()?)?;
    connection.complete_io(&mut TcpStream::connect(env::var("PEER")?)?)?;
    assert!(!connection.is_handshaking());
    Ok(())
}
