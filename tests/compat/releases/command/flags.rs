//! The released flags, variables, configuration keys and exit statuses.

use super::shell;
use crate::support::fleet::Fleet;

/// An exit status and a shell line. The lines run in this order, on one master.
const MASTER_UP: &str = r#"
0   rq --version && rq -V && rq --help && rq -h && rq help run
0   for s in bash elvish fish powershell zsh; do rq completions $s || exit; done
0   unset REDQUORUM_CONFIG; rq --config all.toml status && rq status -c all.toml
0   unset REDQUORUM_CONFIG; rq --masters $URL --no-quarantine run a -- true
0   unset REDQUORUM_CONFIG; rq run a -m $URL --no-quarantine -- true
0   unset REDQUORUM_CONFIG; REDQUORUM_MASTERS=$URL rq run a --no-quarantine -- true
0   rq run a --owner flag -- rq who a | grep flag
0   REDQUORUM_OWNER=variable rq run a -- rq who a | grep variable
0   rq run a --ttl 30s -- printenv REDQUORUM_LOCK REDQUORUM_FENCING_TOKEN
0   rq run b --permits 2 -- rq run b --permits 2 -- printenv REDQUORUM_PERMIT
0   rq run c --shared -- rq run c --shared -- true
0   rq run kept --min-hold 1m -- true
75  rq run kept --wait 0s --quiet -- true
75  rq run kept -w 0s -q -- true
0   rq list | grep kept && rq list ke | grep kept
1   rq unlock kept
65  rq unlock kept -y --holder other
0   rq unlock kept --yes --holder file && rq run kept -w 0s -- true
0   rq unlock free
0   redis-cli -u $URL set p:data text; rq who data
65  rq unlock data -y
0   rq run job --once-per 350d --skew 1m -- true
75  rq run job --once-per 350d --skew 1m -- true
3   rq run job --once a --until-success -- sh -c 'exit 3'
0   rq run job --once a --until-success -- true
75  rq run job --once a -- true
3   rq run job --once b --remember 1h -- sh -c 'exit 3'
75  rq run job --once b -- true
0   rq unlock job --once b -y && rq run job --once b -- true
0   rq run daily --once-per 350d --until-success -- true
65  rq unlock job --once '' -y
65  rq run data -- true
0   rq run a --ttl 30s --survive-failover -- true
75  rq run a -- rq run a -- true
0   rq run a --key-prefix q: -- rq run a -- true
0   rq run a --wait forever -- printenv REDQUORUM_HELD
0   rq status --verbose && rq status -v
0   REDQUORUM_KEY_PREFIX=q: rq run a -- redis-cli -u $URL exists q:a | grep 1
0   rq run a --time-limit forever -- true
124 rq run a --time-limit 100ms -- sleep 60
0   rq run a --time-limit 100ms --json -- sleep 60 2>&1 | grep '"reason":"time_limit"'
0   rq status --max-pause forever
2   REDQUORUM_MAX_PAUSE=nonsense rq status
0   printf '\nmax-pause = "forever"' >>all.toml; rq status
0   rq status --accept-risk atomicity,calendar,eviction,identity,persistence
2   REDQUORUM_ACCEPT_RISK=nonsense rq status
0   printf '\naccept-risk = ["eviction"]' >>all.toml; rq status
0   rq list --markers | grep '{job}:once:a:run'
0   rq top --count 1 && rq top ke -n 2 --interval 100ms
0   rq top -n 1 --stuck-after 1s --leader a --leader b
0   rq run a -n -x -o -- true && rq run a --nonblock --exclusive --close -- true
0   rq run a --nb -e -- true && rq run a --nonblocking -s --timeout 5 -- true
0   rq run skipped --min-hold 1m -- true
75  rq run skipped -n -- true
9   rq run skipped -n -E 9 -- true
9   rq run skipped -w 0 --conflict-exit-code 9 -- true
8   rq run job --once a --until-success --done-exit-code 8 -- true
0   rq status --max-ttl 2m
2   REDQUORUM_MAX_TTL=nonsense rq status
0   rq status --accept-risk expiry,failover,insecure,key-prefix,max-pause,no-quarantine,permissions,sentinels
0   rq status --strict --json | grep '"unaccepted":.*{"risk":"no-quarantine","warning":"'
78  rq status --strict
0   rq run a --single-child -- true
0   unset REDQUORUM_CONFIG; rq run a -m "$URL?restart_quarantine=false" -- true
65  rq run ./a -- true
65  rq run ../a -- true
0   rq run ./a --accept-risk relative-name -- true
0   REDQUORUM_ACCEPT_RISK=relative-name rq run ./a -- true
0   printf '\naccept-risk = ["odd-prefix", "relative-name"]' >>all.toml; rq run ./a -- true
65  printf '\naccept-risk = ["nonsense"]' >>all.toml; rq status
65  rq run a --key-prefix '"q:"' -- true
65  rq list --key-prefix '"q:"'
0   rq run a --key-prefix '"q:"' --accept-risk odd-prefix -- true
65  rq run monthly --once-per 30d -- true
0   rq run monthly --once-per 30d --accept-risk calendar -- true
65  REDQUORUM_OWNER=$(printf '\377') rq status
65  rq status --owner "$(printf '\377')"
0   rq run "$(printf 'b\t')" --min-hold 1m -- true && rq list 'b\x09' | grep -F 'b\x09'
0   rq who 'b\x09' | grep file && rq top 'b\x09' -n 1 | grep -F 'b\x09'
0   rq unlock 'b\x09' -y && rq run "$(printf 'b\t')" -n -- true
0   iconv -f UTF-8 -t UTF-16 all.toml >wide.toml && rq -c wide.toml status
0   rq run a -- sh -c '(sleep 0.2; touch late) &' && test -e late
0   mkfifo go; rq run a -o -- sh -c 'cat go >/dev/null 2>&1 &' && rq run a -n -- true && echo >go
143 rq run job --once c --until-success -- sh -c 'trap "exit 0" TERM; kill $PPID; sleep 60 & wait'
0   rq run job --once c --until-success -- true
7   rq run a -- sh -c 'exit 7'
143 rq run a -- sh -c 'kill $$'
2   rq run a
65  rq -c missing.toml status
65  rq run a --permits 0 -- true
74  rq run a -- sh -c 'redis-cli -u $URL del p:a; exec sleep 60'
71  ulimit -n 16; rq run a -- true
126 rq run a -- ./all.toml
127 rq run a -- ./missing
"#;

/// The master can evict any key.
const ALL_KEYS: &str = r#"
0   rq run a -- true
69  rq run evictable --once a -- true
0   rq run evictable --once a --accept-risk eviction -- true
"#;

const MASTER_DOWN: &str = r#"
69  rq status
69  rq list
69  rq top -n 1
0   rq top -n 1 --json | grep '"fault":".*"locks":null'
69  rq unlock a -y
0   rq who a --json | grep '"fault":"'
69  rq run a --wait 0s -- true
69  echo "cluster = { nodes = ['$URL'], masters = 3 }" >all.toml; rq status
69  echo "sentinel = [{ master = 'redis://group', sentinels = ['$URL'] }]" >all.toml; rq status
0   rq who a --json | grep '"state":"unclear"'
"#;

async fn check(fleet: &Fleet, table: &str) {
    for row in table.trim().lines() {
        let (status, line) = row.split_once(' ').unwrap();
        let ran = shell(fleet, line).await;
        let expected = status.parse().unwrap();
        assert_eq!(ran.status, Some(expected), "{row}\n{}", ran.err);
    }
}

#[tokio::test]
async fn released_command_lines_keep_their_exit_status() {
    let mut fleet = Fleet::start(1).await;
    check(&fleet, MASTER_UP).await;
    #[cfg(target_os = "linux")]
    check(&fleet, "1 rq status >/dev/full").await;
    fleet.run("CONFIG SET maxmemory 100mb").await;
    fleet.run("CONFIG SET maxmemory-policy allkeys-lru").await;
    check(&fleet, ALL_KEYS).await;
    fleet[0].kill();
    check(&fleet, MASTER_DOWN).await;
}

#[tokio::test]
async fn released_file_settings_keep_their_flag_variable_and_key() {
    let fleet = Fleet::start(1).await;
    for name in [
        "password",
        "sentinel-password",
        "tls-ca",
        "tls-cert",
        "tls-key",
    ] {
        let variable = name.to_uppercase().replace('-', "_");
        let line = format!(
            "rq --help | grep REDQUORUM_{variable}_FILE && \
             printf '\\n{name}-file = \"\"' >>all.toml && rq status --{name}-file ''"
        );
        check(&fleet, &format!("0 {line}")).await;
    }
}
