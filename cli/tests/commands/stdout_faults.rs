//! Subcommands whose output goes to a closed pipe or a full disk.

use crate::shell::Host;

const PRINTING: [&str; 4] = ["status", "who a", "list --json", "completions bash"];

#[tokio::test]
async fn a_closed_pipe_is_no_error() {
    let (host, _fleet) = Host::with_masters(1).await;
    for command in PRINTING {
        let (_, closed) = std::io::pipe().unwrap();
        let status = host
            .command(&format!("redquorum {command}"))
            .stdout(closed)
            .status()
            .await;
        assert_eq!(status.unwrap().code(), Some(0));
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
async fn a_full_disk_is_no_panic() {
    let (host, _fleet) = Host::with_masters(1).await;
    for command in PRINTING {
        host.run(&format!("redquorum {command} >/dev/full"))
            .await
            .gave(1, "can't write the output");
    }
    host.run("redquorum -v run a -- /no/program 2>/dev/full")
        .await
        .gave(127, "");
}
