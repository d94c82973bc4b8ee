//! A master with TLS whose certificate is from an authority of your own, and which
//! wants to see a certificate of yours.

use redquorum::redis::{Client, ClientTlsConfig, RedisResult, TlsCertificates};

/// A client for `Builder::redis_clients`. The authority, the certificate and its key
/// are the contents of PEM files.
pub fn client(url: &str, authority: &[u8], certificate: &[u8], key: &[u8]) -> RedisResult<Client> {
    let certificates = TlsCertificates {
        // `None`: those that the TLS feature trusts by itself.
        root_cert: Some(authority.to_vec()),
        // `None`: the server doesn't ask for one.
        client_tls: Some(ClientTlsConfig {
            client_cert: certificate.to_vec(),
            client_key: key.to_vec(),
        }),
    };
    Client::build_with_tls(url, certificates)
}
