//! A program with TLS of its own, in the builds of `tests/hosts/tls/builds`.

use tokio::process::Command;

use super::host;
use crate::support::authority::Authority;
use crate::support::server::{DURABLE, Server};
use crate::support::wait::finished;

/// In these, the redis crate has both TLS libraries, and rustls has two providers.
const MIXES: [&str; 2] = ["tls-rustls-beside-native", "tls-native-beside-rustls"];

/// A server without a quarantine, whose authority the system trusts.
struct Site {
    server: Server,
    authority: Authority,
    url: String,
}

impl Site {
    async fn start() -> Self {
        Self::with_certificate("here").await
    }

    async fn with_certificate(name: &str) -> Self {
        let server = Server::start_with(DURABLE).await;
        server.mark_data("lock:").await;
        let authority = Authority::new();
        let options = ["tls-auth-clients", "no"];
        let url = authority.serve(&server, name, &options).await;
        Self {
            server,
            authority,
            url,
        }
    }

    fn host(&self, build: &str, steps: &str) -> Command {
        let mut command = Command::from(host(build));
        command.args(steps.split(' ')).kill_on_drop(true);
        command.env("URL", &self.url);
        command.env("PEER", self.url.trim_start_matches("rediss://"));
        command.env("SSL_CERT_FILE", self.authority.certificate("authority"));
        command.env_remove("SSL_CERT_DIR");
        command
    }

    fn host_with_ca_file(&self, build: &str, steps: &str) -> Command {
        let mut command = self.host(build, steps);
        command.env("CA_FILE", self.authority.certificate("authority"));
        command
    }

    fn insecure_host(&self, build: &str, steps: &str) -> Command {
        let mut command = self.host(build, steps);
        command.env("URL", format!("{}#insecure", self.url));
        command
    }
}

/// The lines of the steps that failed, and what panics have printed.
async fn run(mut host: Command) -> (Vec<String>, String) {
    let output = finished(host.output()).await.unwrap();
    let panics = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{host:?}: {panics}");
    let steps = String::from_utf8(output.stdout).unwrap();
    let failed = steps.lines().filter(|line| !line.ends_with(": ok"));
    (failed.map(str::to_owned).collect(), panics)
}

async fn assert_works(host: Command) {
    let command = format!("{host:?}");
    assert_eq!(run(host).await, (vec![], String::new()), "{command}");
}

/// Exactly one step fails, with all these words and without a panic. Returns its line.
async fn assert_fails(host: Command, words: &[&str]) -> String {
    let (mut failed, panics) = run(host).await;
    assert_eq!(panics, "");
    assert_eq!(failed.len(), 1, "{failed:?}");
    let line = failed.remove(0);
    assert!(words.iter().all(|word| line.contains(word)), "{line}");
    line
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn its_own_rustls_works_before_and_after_the_first_lock() {
    let site = Site::start().await;
    for steps in ["rustls lock rustls", "lock rustls", "install lock rustls"] {
        assert_works(site.host("tls-aws-lc-rs", steps)).await;
        assert_works(site.host_with_ca_file("tls-ring", steps)).await;
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn its_own_native_tls_works_before_and_after_the_first_lock() {
    let site = Site::start().await;
    for steps in ["native lock native", "lock native"] {
        assert_works(site.host("tls-native", steps)).await;
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn a_provider_can_be_installed_until_the_first_tls_connection() {
    let site = Site::start().await;
    let host = || site.host("tls-aws-lc-rs", "lock install rustls");
    assert_fails(host(), &["install: there is a provider already"]).await;
    let mut plain = host();
    plain.env("URL", site.server.url());
    assert_works(plain).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn two_providers_are_a_permanent_error_in_each_topology() {
    let site = Site::start().await;
    for topology in ["masters", "sentinel", "cluster"] {
        let mut host = site.host("tls-rustls-beside-native", "lock");
        host.env("TOPOLOGY", topology);
        assert_fails(host, &["permanent", "no crypto provider", "tls-rustls"]).await;
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn two_providers_are_an_error_until_one_is_installed() {
    let site = Site::start().await;
    let steps = "lock install connect lock rustls";
    let host = site.host_with_ca_file("tls-rustls-beside-native", steps);
    assert_fails(host, &["permanent", "aws-lc-rs", "install_default"]).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn native_tls_that_gives_way_to_rustls_without_a_provider_names_the_features() {
    let site = Site::start().await;
    let (failed, _) = run(site.host("tls-native-beside-rustls", "lock")).await;
    for word in ["permanent", "tls-native-tls", "tokio-rustls-comp"] {
        assert!(failed[0].contains(word), "{failed:?}");
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn both_libraries_work_with_a_ca_file_and_else_name_the_features() {
    let site = Site::start().await;
    let self_signed = Site::with_certificate("authority").await;
    for build in MIXES {
        assert_works(site.host_with_ca_file(build, "install lock")).await;
        for site in [&site, &self_signed] {
            let words = ["permanent", "tokio-native-tls-comp", "tokio-rustls-comp"];
            let error = assert_fails(site.host(build, "install lock"), &words).await;
            assert!(!error.contains("insecure"), "{error}");
        }
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn the_program_decides_on_insecure_urls() {
    let site = Site::with_certificate("elsewhere").await;
    assert_works(site.insecure_host("tls-ring", "lock")).await;
    for build in ["tls-aws-lc-rs", "tls-native-beside-rustls"] {
        let host = site.insecure_host(build, "install lock");
        assert_fails(host, &["permanent", "tls-rustls-insecure", "redis crate"]).await;
    }
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn the_program_decides_on_tls_1_2() {
    let site = Site::start().await;
    site.server.run("CONFIG SET tls-protocols TLSv1.2").await;
    assert_works(site.host("tls-aws-lc-rs", "lock")).await;
    assert_fails(site.host_with_ca_file("tls-ring", "lock"), &["tls12"]).await;
}

#[tokio::test]
#[ignore = "make test-hosts"]
async fn the_authorities_of_mozilla_replace_those_of_the_system() {
    let site = Site::start().await;
    let words = ["UnknownIssuer", "tls-ca-file", "tls-rustls-webpki-roots"];
    assert_fails(site.host("tls-ring", "lock"), &words).await;
}
