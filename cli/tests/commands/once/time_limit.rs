//! What `--time-limit` means for a job that runs once.

use crate::shell::Host;

#[tokio::test]
async fn a_run_that_reaches_its_time_limit_has_failed() {
    let (host, _fleet) = Host::with_masters(3).await;
    for (flags, text, next_status) in [
        (
            "--once x --until-success --json",
            r#""reason":"time_limit""#,
            0,
        ),
        ("--once y", "to allow another", 75),
    ] {
        let job = format!("redquorum run a {flags}");
        let limited = format!("{job} --time-limit 100ms -- sh idle");
        host.run(&limited).await.gave(124, text);
        host.run(&format!("{job} -- true"))
            .await
            .gave(next_status, "");
    }
}
