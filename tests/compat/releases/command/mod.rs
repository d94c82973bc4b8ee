//! What the last release's command accepts and prints. A change to these tests is a break, and the
//! changelog needs its upgrade step.

mod flags;
mod json_fields;
mod mixed_versions;

use crate::shell::{Host, Ran, quoted};
use crate::support::fleet::Fleet;

/// Runs a shell line in which `rq` is the command and `$URL` the master.
async fn shell(fleet: &Fleet, line: &str) -> Ran {
    let host = Host::new(&[]);
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_redquorum"), host.path("rq")).unwrap();
    let url = fleet[0].url();
    let config = format!(
        "masters = ['{url}']\nquorum = 1\nttl = '20s'\nmax-ttl = '1m'\nwait = '30s'\nmax-hold = '1h'\n\
         master-timeout = '5s'\nconnect-timeout = '5s'\nrestart-quarantine = false\nowner = 'file'\nkey-prefix = 'p:'\n\
         drift-factor = 0.01\ndrift-floor = '2ms'\nmin-validity = '1ms'\ncounter-life = '1d'\n\
         retry-base = '10ms'\nretry-cap = '1s'\nretry-attempts = 100\nsurvive-failover = false"
    );
    host.write("all.toml", config);
    let url = quoted(url);
    let variables = format!("PATH=\"$PWD:$PATH\" URL={url} REDQUORUM_CONFIG=all.toml");
    host.run(&format!("export {variables}; {line}")).await
}
