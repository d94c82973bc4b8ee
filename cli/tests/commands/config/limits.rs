//! A setting that is past its limit gets a short refusal, with little memory and CPU time.

use crate::shell::Host;

#[tokio::test]
async fn settings_past_their_limits_are_refused_briefly() {
    let (host, fleet) = Host::with_masters(1).await;
    let master = format!("masters = {:?}\n", fleet.urls());
    let (long, many) = ("x".repeat(500_000), vec![fleet[0].url(); 10_000]);
    let mut flaws = Vec::new();
    for (config, limit) in [
        (format!("{master}key-prefix = '{long}'"), "8191"),
        (format!("{master}key-prefix = '{long} '"), "8191"),
        (format!("{master}password-file = '{long}'"), "4096"),
        (format!("masters = {many:?}"), "at most 64"),
        (format!("masters = 'redis://{long}:port'"), "65536"),
    ] {
        host.write("config.toml", config);
        let ran = host.run("ulimit -v 500000; redquorum list").await;
        if ran.status != Some(65) || !ran.err.contains(limit) || ran.err.len() > 500 {
            let (status, length) = (ran.status, ran.err.len());
            flaws.push(format!(
                "{limit}: {status:?}, {length} bytes: {:.200}",
                ran.err
            ));
        }
    }
    assert!(flaws.is_empty(), "{}", flaws.join("\n"));
}
