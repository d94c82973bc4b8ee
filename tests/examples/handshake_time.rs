//! The script that measures a server's time for one handshake.

use std::process::Output;

use tokio::process::Command;

use crate::ROOT;
use crate::support::authority::Authority;
use crate::support::server::Server;
use crate::support::wait::finished;

async fn measure(options: &[&str]) -> Output {
    let mut script = Command::new(format!("{ROOT}/docs/samples/handshake-time.sh"));
    let output = script.args(options).kill_on_drop(true).output();
    finished(output).await.unwrap()
}

async fn number(server: &Server, section: &str, field: &str) -> f64 {
    server.info(section, field).await.unwrap().parse().unwrap()
}

#[tokio::test]
#[ignore = "needs redis-benchmark with TLS: make test-samples"]
async fn sample_divides_the_servers_cpu_time_among_its_handshakes() {
    let authority = Authority::new();
    let server = Server::start().await;
    server.run("ACL SETUSER me on >secret +info +ping").await;
    let url = authority.serve(&server, "here", &[]).await;
    let (_, port) = url.rsplit_once(':').unwrap();
    let files = [
        authority.certificate("authority"),
        authority.certificate("here"),
        authority.key("here"),
    ];
    let [ca, certificate, key] = files.each_ref().map(|file| file.to_str().unwrap());
    let address = ["-h", "127.0.0.1", "-p", port, "--tls", "--cacert", ca];
    let login = [&address[..], &["--user", "me", "-a", "secret"]].concat();

    // redis-benchmark alone can hang without the certificate.
    let refused = measure(&login).await;
    assert!(!refused.status.success(), "{refused:?}");
    assert!(refused.stdout.is_empty(), "{refused:?}");

    let output = measure(&[&login[..], &["--cert", certificate, "--key", key]].concat()).await;
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    let millis: f64 = printed.strip_suffix(" ms\n").unwrap().parse().unwrap();
    assert!(number(&server, "stats", "total_connections_received").await > 500.0);
    let seconds = number(&server, "cpu", "used_cpu_user").await
        + number(&server, "cpu", "used_cpu_sys").await;
    // The server has done little else. The script adds 0.5 ms, and rounds.
    let each = seconds * 1000.0 / 500.0;
    let expected = each / 2.0 + 0.45..=each + 0.55;
    assert!(
        expected.contains(&millis),
        "{millis} is not in {expected:?}"
    );
}
