//! A program with OpenTelemetry, Sentry and `tracing-appender`, whose telemetry a lock must not
//! change.

/// A call waits for the log for only 100 ms, so these tests need an idle machine.
mod timed {
    use std::process::Output;

    use tokio::process::Command;

    use crate::hosts::host;
    use crate::support::port::Port;
    use crate::support::server::Server;
    use crate::support::wait::finished;

    async fn run(arguments: &[&str]) -> Output {
        let (server, unused) = (Server::start().await, Port::reserve());
        let mut command = Command::from(host("telemetry"));
        command.args(arguments).env("URL", server.url());
        command.env("DOWN", format!("redis://127.0.0.1:{}", unused.number()));
        finished(command.kill_on_drop(true).output()).await.unwrap()
    }

    #[tokio::test]
    #[ignore = "make test-hosts"]
    async fn the_programs_spans_are_the_same_as_around_a_mutex() {
        for level in ["info", "debug", "trace"] {
            for runtime in ["multi-thread", "current-thread"] {
                let output = run(&["compare", level, runtime]).await;
                let differences = String::from_utf8_lossy(&output.stderr);
                assert!(output.status.success(), "{level}, {runtime}: {differences}");
                assert_eq!(output.stdout, b"80\n", "the number of cases");
            }
        }
    }

    #[tokio::test]
    #[ignore = "make test-hosts"]
    async fn a_non_blocking_writer_gets_the_warning_before_main_returns() {
        for (error, warning) in [("outage", "found no quorum"), ("loss", "a lock was lost")] {
            for _ in 0..8 {
                let output = run(&[error]).await;
                let log = String::from_utf8_lossy(&output.stdout);
                assert!(log.contains(warning), "{output:?}");
            }
        }
    }
}
