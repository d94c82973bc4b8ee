//! Masters that are reached by TLS (`rediss://`); `make tls` runs this with each TLS
//! feature alone.
#![cfg(any(feature = "tls-rustls", feature = "tls-native-tls"))]
#![allow(unreachable_pub)]

#[macro_use]
extern crate redquorum_test_support as support;

mod blocked_dials;
mod remedies;
#[path = "../../docs/samples/tls.rs"]
mod sample;

use std::path::PathBuf;
#[cfg(feature = "tls-rustls")]
use std::process::Command;
use std::time::{Duration, Instant};

use redis::{Client, TlsCertificates};
use redquorum::{Builder, Wait};
use support::authority::Authority;
use support::client;
use support::port::free_port;
use support::process::{self, Process};
use support::server::Server;
use support::wait::{LIMIT, LONG_TTL, eventually, finished};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The server asks for no client certificate.
const NO_CLIENTS: [&str; 2] = ["tls-auth-clients", "no"];

/// A client that trusts the authority, and has no certificate.
fn trusting(url: &str, authority: &Authority) -> Client {
    let certificates = TlsCertificates {
        client_tls: None,
        root_cert: Some(std::fs::read(authority.certificate("authority")).unwrap()),
    };
    Client::build_with_tls(url, certificates).unwrap()
}

async fn take_and_release(builder: Builder) {
    let redlock = client::cold(builder);
    let lock = redlock.lock("a").await.unwrap();
    assert_eq!(lock.release().await.unwrap().removed, 1);
}

/// Why there is no connection.
async fn fault(builder: Builder) -> String {
    let redlock = client::cold(builder.connect_timeout(LIMIT));
    let masters = redlock.masters().await;
    let fault = masters.masters()[0].fault.as_ref();
    fault.expect("it can't be reached").to_string()
}

/// Relays the TLS handshake of one connection, and closes it before the login.
async fn close_after_handshake(listener: &TcpListener, server: &str) {
    let (mut client, _) = listener.accept().await.unwrap();
    let mut server = TcpStream::connect(server).await.unwrap();
    let (mut from_client, mut to_client) = client.split();
    let mut buffer = [0; 4096];
    let length = from_client.read(&mut buffer).await.unwrap();
    server.write_all(&buffer[..length]).await.unwrap();
    tokio::select! {
        finish = from_client.read(&mut buffer) => assert_ne!(finish.unwrap(), 0),
        ended = tokio::io::copy(&mut server, &mut to_client) => panic!("{ended:?}"),
    }
}

/// On loopback, TCP sometimes connects before the dial first waits. The rounds repeat that race.
#[tokio::test]
async fn p5_an_accepted_handshake_goes_on_after_the_connect_timeout() {
    let server = Server::start().await;
    let authority = Authority::new();
    let url = authority.serve(&server, "here", &NO_CLIENTS).await;
    let address = url.strip_prefix("rediss://").unwrap();
    for _ in 0..50 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("rediss://{}", listener.local_addr().unwrap());
        let builder = support::builder().redis_clients([trusting(&url, &authority)]);
        let redlock = client::cold(builder.connect_timeout(Duration::from_millis(50)));
        client::until_health(&redlock, |states| {
            states.to_string().contains("no connection within")
        })
        .await;
        finished(close_after_handshake(&listener, address)).await;
    }
}

/// That is what a proxy does that ends TLS, while its server is down.
#[tokio::test]
async fn p5_a_peer_that_closes_after_each_handshake_is_dialled_ever_more_rarely() {
    let Some((url, ca_file)) = process::argument::<(String, PathBuf)>() else {
        let server = Server::start().await;
        let authority = Authority::new();
        let url = authority.serve(&server, "here", &NO_CLIENTS).await;
        let ca_file = authority.certificate("authority");
        // OpenSSL would parse all the system's certificates before each dial. That takes as long as
        // the pauses that are measured, and on a busy machine longer than the connect timeout.
        let mut test = process::this_test(&(url, &ca_file));
        return process::assert_passes(test.env("SSL_CERT_FILE", ca_file)).await;
    };
    let (host, port) = url.rsplit_once(':').unwrap();
    let address = format!("127.0.0.1:{port}");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("{host}:{}", listener.local_addr().unwrap().port());
    let builder = support::builder().masters([url]);
    let began = Instant::now();
    let redlock = client::cold(builder.tls_ca_file(ca_file));
    let closing = async {
        // The first dial of each of the two connections waits for nothing.
        for _ in 0..2 + 21 {
            close_after_handshake(&listener, &address).await;
        }
    };
    tokio::select! {
        () = finished(closing) => {}
        held = redlock.lock("a").wait(Wait::Forever) => panic!("{held:?}"),
    }
    // The pauses grow by a quarter from 20 ms. Two dials may share one.
    assert!(began.elapsed() >= Duration::from_secs(4));
}

#[tokio::test]
async fn a_lock_is_taken_and_released_with_the_client_certificate_that_a_server_demands() {
    let server = Server::start().await;
    let authority = Authority::new();
    let url = authority
        .serve(&server, "here", &["tls-auth-clients", "yes"])
        .await;
    let read = |path| std::fs::read(path).unwrap();
    let client = sample::client(
        &url,
        &read(authority.certificate("authority")),
        &read(authority.certificate("here")),
        &read(authority.key("here")),
    );
    take_and_release(support::builder().redis_clients([client.unwrap()])).await;

    let without = trusting(&url, &authority);
    let fault = fault(support::builder().redis_clients([without])).await;
    // By TLS 1.3, the server closes the connection after the handshake: what is seen of it
    // is its reason or the end, whichever is first.
    let seen = [
        "CertificateRequired",
        "certificate required",
        "if it demands a client certificate",
    ];
    assert!(seen.iter().any(|seen| fault.contains(seen)), "{fault}");
}

#[tokio::test]
async fn connect_fails_at_once_if_either_side_refuses_a_certificate() {
    let server = Server::start().await;
    let (authority, other) = (Authority::new(), Authority::new());
    // With TLS 1.3, the alert about a client's certificate races with the server's reset.
    let options = ["tls-auth-clients", "yes", "tls-protocols", "TLSv1.2"];
    let url = authority.serve(&server, "here", &options).await;
    let distrusting = support::builder().masters([&url]);
    let stranger = distrusting
        .clone()
        .tls_ca_file(authority.certificate("authority"))
        .tls_client_certificate(other.certificate("here"), other.key("here"));
    for builder in [distrusting, stranger] {
        let connecting = builder.wait(redquorum::Wait::Forever).connect();
        let error = finished(connecting).await.unwrap_err();
        assert!(error.is_permanent(), "{error}");
    }
}

#[tokio::test]
async fn a_server_may_be_too_old_for_tls_1_3() {
    let server = Server::start().await;
    let authority = Authority::new();
    let old = ["tls-protocols", "TLSv1.2"];
    let url = authority
        .serve(&server, "here", &[NO_CLIENTS, old].concat())
        .await;
    take_and_release(support::builder().redis_clients([trusting(&url, &authority)])).await;
}

#[tokio::test]
async fn a_certificate_that_is_not_trusted_is_named_as_the_cause() {
    let server = Server::start().await;
    let authority = Authority::new();
    let url = authority.serve(&server, "here", &NO_CLIENTS).await;
    let unknown = fault(support::builder().masters([&url])).await;
    assert!(
        unknown.contains("UnknownIssuer") || unknown.contains("certificate verify failed"),
        "{unknown}"
    );
    let url = authority.serve(&server, "elsewhere", &NO_CLIENTS).await;
    let elsewhere = fault(support::builder().redis_clients([trusting(&url, &authority)])).await;
    assert!(
        elsewhere.contains("not valid for name") || elsewhere.contains("mismatch"),
        "{elsewhere}"
    );
}

/// Runs `openssl` in the authority's directory.
#[cfg(feature = "tls-rustls")]
fn openssl(authority: &Authority, arguments: &str) -> bool {
    let mut openssl = Command::new("openssl");
    openssl.current_dir(authority.key("here").parent().unwrap());
    let output = openssl.args(arguments.split(' ')).output().unwrap();
    output.status.success()
}

#[cfg(feature = "tls-rustls")]
#[tokio::test]
async fn a_refused_certificate_comes_with_the_remedy() {
    let server = Server::start().await;
    let authority = Authority::new();
    let openssl = |arguments: &str| openssl(&authority, arguments);
    let request = "req -config config -key here.key -subj /CN=127.0.0.1";
    let signed = format!("{request} -x509 -CA authority.pem -CAkey authority.key");
    assert!(openssl(&format!(
        "{signed} -addext basicConstraints=CA:FALSE -out nameless.pem"
    )));
    // OpenSSL 3.2 and later need the option, and earlier versions don't know it.
    assert!(
        openssl(&format!("{signed} -x509v1 -out v1.pem"))
            || openssl(&format!("{signed} -out v1.pem"))
    );
    for name in ["nameless", "v1"] {
        std::fs::copy(authority.key("here"), authority.key(name)).unwrap();
    }
    let trusting = support::builder().tls_ca_file(authority.certificate("authority"));
    for (name, remedy) in [
        ("authority", "basicConstraints=critical,CA:FALSE"),
        ("nameless", "subjectAltName=DNS:"),
        ("v1", "subjectAltName=DNS:"),
        ("elsewhere", "subjectAltName=DNS:"),
    ] {
        let url = authority.serve(&server, name, &NO_CLIENTS).await;
        let fault = fault(trusting.clone().masters([url])).await;
        assert!(fault.contains(remedy), "{name}: {fault}");
    }

    let url = [authority.serve(&server, "here", &NO_CLIENTS).await];
    let unknown = fault(support::builder().masters(&url)).await;
    assert_contains!(unknown, "tls-ca-file");
    for (certificate, key, remedy) in [
        ("v1", "v1", "reissue the client certificate"),
        ("here", "elsewhere", "tls-key-file"),
    ] {
        let certificate = authority.certificate(certificate);
        let key = authority.key(key);
        let builder = trusting.clone().tls_client_certificate(certificate, key);
        let fault = fault(builder.masters(&url)).await;
        assert_contains!(fault, remedy);
    }
}

#[tokio::test]
async fn a_stale_variable_beside_a_ca_file_is_ignored_or_named() {
    const CA_FILE: &str = "RQ_TEST_CA_FILE";
    if let Some(master) = process::argument::<String>() {
        let builder = support::builder().masters([master]);
        let builder = builder.tls_ca_file(std::env::var(CA_FILE).unwrap());
        if cfg!(any(
            feature = "tls-rustls-webpki-roots",
            feature = "tls-native-tls"
        )) {
            take_and_release(builder).await;
        } else {
            let fault = fault(builder).await;
            assert_contains!(fault, "unset SSL_CERT_FILE and SSL_CERT_DIR");
        }
        return;
    }
    let server = Server::start().await;
    let authority = Authority::new();
    let url = authority.serve(&server, "here", &NO_CLIENTS).await;
    let missing = authority.certificate("missing");
    let invalid = authority.certificate("invalid");
    let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    std::fs::write(&invalid, pem).unwrap();
    for (variable, path) in [
        ("SSL_CERT_FILE", &missing),
        ("SSL_CERT_FILE", &invalid),
        ("SSL_CERT_DIR", &missing),
    ] {
        let mut test = process::this_test(&url);
        test.env(CA_FILE, authority.certificate("authority"));
        process::assert_passes(test.env(variable, path)).await;
    }
}

#[tokio::test]
async fn ssl_cert_file_names_an_authority_for_urls_but_not_beside_those_of_mozilla() {
    if let Some(master) = process::argument::<String>() {
        let builder = support::builder().masters([master]);
        if cfg!(feature = "tls-rustls-webpki-roots") {
            assert!(fault(builder).await.contains("UnknownIssuer"));
        } else {
            take_and_release(builder).await;
        }
        return;
    }
    let server = Server::start().await;
    let authority = Authority::new();
    let url = authority.serve(&server, "here", &NO_CLIENTS).await;
    let file = authority.certificate("authority");
    process::assert_passes(process::this_test(&url).env("SSL_CERT_FILE", file)).await;
}

#[cfg(feature = "tls-rustls")]
#[tokio::test]
async fn the_crypto_provider_of_the_program_is_used() {
    if let Some(master) = process::argument::<String>() {
        #[allow(
            deprecated,
            reason = "the feature `tls-rustls` brings only this provider"
        )]
        let mut own = rustls::crypto::ring::default_provider();
        let suites = &mut own.cipher_suites;
        suites.retain(|suite| suite.suite() == rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
        own.install_default().unwrap();
        let fault = fault(support::builder().masters([master])).await;
        assert_contains!(fault, "HandshakeFailure");
        return;
    }
    let server = Server::start().await;
    let authority = Authority::new();
    let other = ["tls-ciphersuites", "TLS_AES_256_GCM_SHA384"];
    let url = authority
        .serve(&server, "here", &[NO_CLIENTS, other].concat())
        .await;
    process::assert_passes(&mut process::this_test(&url)).await;
}

/// Arguments for a server that demands a client certificate, and its TLS port.
fn tls_args(authority: &Authority, name: &str) -> (Vec<String>, u16) {
    let port = free_port();
    let mut args = vec!["--tls-port".to_owned(), port.to_string()];
    for (option, path) in [
        ("--tls-cert-file", authority.certificate(name)),
        ("--tls-key-file", authority.key(name)),
        ("--tls-ca-cert-file", authority.certificate("authority")),
    ] {
        args.extend([option.to_owned(), path.display().to_string()]);
    }
    (args, port)
}

/// Each topology runs in a process of its own, where no other connection has installed a crypto
/// provider. All servers are announced by IP address, while their certificates name the host.
#[tokio::test]
async fn masters_sentinels_and_clusters_work_with_certificate_files() {
    let Some(topology) = process::argument::<String>() else {
        for topology in ["masters", "sentinel", "impostor", "cluster"] {
            process::assert_passes(&mut process::this_test(&topology)).await;
        }
        return;
    };
    let authority = Authority::new();
    let builder = support::builder()
        .tls_ca_file(authority.certificate("authority"))
        .tls_client_certificate(authority.certificate("here"), authority.key("here"));
    let (args, port) = tls_args(&authority, "localhost");
    let mut args: Vec<_> = args.iter().map(String::as_str).collect();
    let url = [format!("rediss://localhost:{port}")];
    match &*topology {
        "masters" => {
            let _server = Server::start_with(&args).await;
            take_and_release(builder.masters(url)).await;
        }
        "cluster" => {
            args.extend(
                "--cluster-enabled yes --tls-cluster yes --cluster-announce-ip 127.0.0.1"
                    .split(' '),
            );
            let node = Server::start_with(&args).await;
            node.run("CLUSTER ADDSLOTSRANGE 0 16383").await;
            take_and_release(builder.cluster(url, 1)).await;
        }
        _ => {
            let name = if topology == "impostor" {
                "elsewhere"
            } else {
                "localhost"
            };
            let primary = Server::start().await;
            let served = authority.serve(&primary, name, &[]).await;
            let port = served.rsplit(':').next().unwrap().parse().unwrap();
            args.extend(["--tls-replication", "yes"]);
            let _sentinel = support::sentinels::watching(port, &args).await;
            let builder = builder.sentinel("rediss://mymaster", url);
            if topology == "impostor" {
                let fault = fault(builder).await;
                assert_contains!(fault, "found at", "certificate");
            } else {
                take_and_release(builder).await;
            }
        }
    }
}

#[tokio::test]
async fn certificate_files_are_checked_at_once_and_read_again_when_replaced() {
    let server = Server::start().await;
    let authority = Authority::new();
    let builder = support::builder().masters([authority.serve(&server, "here", &NO_CLIENTS).await]);
    let certificate = authority.certificate("here");
    let key = authority.key("here");
    for wrong in [
        builder.clone().tls_ca_file(&key),
        builder.clone().tls_client_certificate(&key, &certificate),
    ] {
        let error = wrong.build().unwrap_err().to_string();
        assert_contains!(error, "here.key", "no CERTIFICATE");
    }
    let former = Authority::new();
    let file = former.certificate("authority");
    let redlock = client::cold(builder.tls_ca_file(&file));
    assert!(!redlock.masters().await.has_quorum());
    std::fs::copy(authority.certificate("authority"), &file).unwrap();
    // The rejection stands until the next dial, which waits for its backoff (P5).
    let has_quorum = async || redlock.masters().await.has_quorum();
    assert!(support::wait::until(LIMIT, has_quorum).await);
    drop(redlock.lock("a").await.unwrap());
    // A reconnect falls back to what was read last.
    std::fs::remove_file(file).unwrap();
    assert_eq!(server.ask::<usize>("CLIENT KILL TYPE pubsub").await, 1);
    drop(redlock.lock("b").await.unwrap());
}

/// Once a client has exited, the server executes only its first two writes.
#[tokio::test(flavor = "multi_thread")]
async fn s06_a_stalled_server_finds_the_release_right_behind_the_request() {
    if let Some((url, ca_file)) = process::argument::<(String, PathBuf)>() {
        let builder = support::builder().masters([url]).tls_ca_file(ca_file);
        let redlock = client::connect(builder.ttl(LONG_TTL)).await;
        process::answer(&());
        process::requests::<()>().next();
        redlock.lock("a").try_once().await.unwrap_err();
        std::process::exit(0);
    }
    let mut server = Server::start().await;
    let authority = Authority::new();
    let url = authority.serve(&server, "here", &NO_CLIENTS).await;
    let mut child = Process::this_test(&(url, authority.certificate("authority")));
    child.answer::<()>().await;
    server.stop();
    child.tell(&()).await;
    assert!(child.wait().await.success());
    server.cont();
    eventually("it has left", async || server.client_ids().await.is_empty()).await;
    assert_eq!(server.get("a").await, None);
}
