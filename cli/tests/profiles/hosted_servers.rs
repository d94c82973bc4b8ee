//! What works on each imitated server and under each ACL, whether `status` predicts it, and what
//! `run` says about it.

use std::collections::BTreeSet;

use futures::future::join_all;

use crate::feature::Feature;
use crate::profile::{Profile, Rented};
use crate::shell::Host;
use crate::site::Site;
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;

/// Compares the table, the prediction of `status` and what happens. Then follows the advice of
/// `status`.
async fn check(profile: Profile, mut site: Site) {
    let failures = site.failures().await;
    let failed = BTreeSet::from_iter(failures.keys().copied());
    assert_eq!(failed, profile.failing(), "{failures:#?}");
    let status = site.status().await;
    assert_eq!(status.predicts(), failed, "{status:#?}");
    match profile.remedy {
        "" => assert_eq!(status.complaints, [""; 0]),
        remedy => assert!(status.names(remedy), "{status:#?}"),
    }
    for error in failures.values() {
        assert_contains!(error, profile.remedy);
    }
    if !failed.is_empty() {
        site.follow(&status).await;
        let failures = site.failures().await;
        assert!(failures.is_empty(), "after {status:#?}: {failures:#?}");
    }
}

macro_rules! profiles {
    ($($(#[$attribute:meta])* $test:ident: $profile:expr;)+) => {$(
        $(#[$attribute])*
        #[tokio::test]
        async fn $test() {
            check($profile, Site::start($profile.server, $profile.prefix).await).await;
        }
    )+
        /// With default settings, so each request first waits for the new server's vote.
        mod quarantine {
            use super::*;
            $(
                $(#[$attribute])*
                #[tokio::test]
                async fn $test() {
                    let site = Site::start_in_quarantine($profile.server, $profile.prefix).await;
                    check($profile, site).await;
                }
            )+
        }

        #[test]
        fn the_manual_has_the_same_table() {
            let manual = include_str!("../../../docs/servers.md");
            let table = manual.split("\n## ").nth(1).unwrap();
            let rows = table.lines().filter(|line| line.starts_with("| ")).skip(1);
            let rows = Vec::from_iter(rows.map(|row| Vec::from_iter(row.split('|').map(str::trim))));
            let profiles = [$($profile),+];
            assert_eq!(rows.len(), profiles.len());
            for (row, profile) in rows.iter().zip(profiles) {
                assert_eq!((row[1], row[3]), (profile.name, &*Feature::names(&profile.failing())));
                assert!(row[4].contains(profile.remedy), "{row:?}");
            }
        }
    };
}

profiles! {
    no_config: Profile::NO_CONFIG;
    an_evicting_cache: Profile::CACHE;
    a_cache_that_evicts_any_key: Profile::ALL_KEYS_CACHE;
    a_sharded_service: Profile::SHARDED;
    a_false_uptime: Profile::REDIS_CLOUD;
    a_distant_server: Profile::DISTANT;
    an_acl_on_the_prefix: Profile::PREFIX_ACL;
    an_acl_on_a_prefix_with_a_hash_tag: Profile::TAGGED_PREFIX_ACL;
    an_acl_without_dangerous_commands: Profile::NO_DANGEROUS;
    #[cfg(feature = "tls")]
    an_unknown_authority: Profile::UNKNOWN_AUTHORITY;
}

/// `status` may be too careful here, because a lock that can't be extended still works for a
/// moment.
#[tokio::test]
async fn whichever_permission_is_missing_status_names_all_that_fails() {
    let documented = include_str!("../../../docs/servers.md").lines();
    let lines =
        documented.filter(|line| line.starts_with("ACL SETUSER") && !line.contains("+sentinel"));
    let commands = BTreeSet::from_iter(lines.flat_map(|line| line.split(" +").skip(1)));
    assert!(commands.len() > 25, "{commands:?}");
    for some in Vec::from_iter(commands).chunks(4) {
        join_all(some.iter().map(async |command| {
            let site = Site::start(Rented::Acl("~* &* +@all"), "lock:").await;
            site.server
                .run(&format!("ACL SETUSER app -{command}"))
                .await;
            let failures = site.failures().await;
            let status = site.status().await;
            for (feature, error) in failures {
                assert!(
                    status.predicts().contains(&feature),
                    "-{command}: {error}; {status:#?}"
                );
                let rule = format!("+{command}");
                assert!(status.names(&rule), "-{command}: {status:#?}");
                assert!(error.contains(&rule), "-{command}: {error}");
            }
        }))
        .await;
    }
}

/// Needs Redis 7.
#[tokio::test]
async fn status_notices_a_selector_that_leaves_out_the_counters() {
    let rules = "+@all -@write ~* &* (+@write ~lock:*)";
    let site = Site::start(Rented::Acl(rules), "lock:").await;
    let failed = BTreeSet::from_iter(site.failures().await.into_keys());
    assert_eq!(failed, Profile::PREFIX_ACL.failing());
    let status = site.status().await;
    assert_eq!(status.predicts(), failed, "{status:#?}");
    let advice = &status.complaints[0];
    let selector = &advice[advice.find('(').unwrap()..=advice.find(')').unwrap()];
    site.server
        .run(&format!("ACL SETUSER app {selector}"))
        .await;
    let failures = site.failures().await;
    assert!(failures.is_empty(), "after {advice}: {failures:#?}");
    assert_eq!(site.status().await.complaints, [""; 0]);
}

#[tokio::test]
async fn status_names_the_limits_of_what_is_known_of_dragonfly_and_garnet() {
    use support::imitation::Imitation;
    let read_locks = Feature::Lock(support::kind::Kind::Shared);
    let jobs = Profile::ALL_KEYS_CACHE.failing();
    for (imitation, warning, failing, is_accepted) in [
        (Imitation::DRAGONFLY_CACHE, "--cache_mode", jobs, false),
        (
            Imitation::GARNET,
            "--lua-transaction-mode",
            [read_locks].into(),
            true,
        ),
    ] {
        let mut site = Site::start(Rented::Behind(imitation), "lock:").await;
        site.accept("atomicity");
        let failures = site.failures().await;
        let status = site.status().await;
        assert!(failures.keys().eq(&failing), "{failures:#?}");
        assert!(status.predicts().iter().eq(&failing), "{status:#?}");
        assert!(status.names(warning), "{status:#?}");
        let ran = site.host.run("redquorum run a -- true").await.gave(0, "");
        assert_eq!(ran.err.contains(warning), !is_accepted, "{ran:?}");
    }
}

#[tokio::test]
async fn without_info_a_job_runs_without_a_token_and_says_so() {
    let site = Site::start(Profile::NO_DANGEROUS.server, "").await;
    for flags in ["", "--wait 0s", "--once a", "--once-per 1h --until-success"] {
        let run = format!(
            "REDQUORUM_FENCING_TOKEN=7 redquorum run job {flags} -- sh -c 'echo token ${{REDQUORUM_FENCING_TOKEN-unset}}'"
        );
        let ran = site.host.run(&run).await;
        ran.gave(0, "token unset").gave(0, "has no fencing token");
    }
    let again = site.host.run("redquorum run job --once a -- true").await;
    again.gave(75, "already run");
}

#[tokio::test]
async fn status_notices_renamed_commands_and_keys_that_scripts_may_not_use() {
    for (rented, complaint) in [
        (
            Rented::Arguments(&[
                "--rename-command",
                "PEXPIRE",
                "",
                "--rename-command",
                "PEXPIREAT",
                "",
            ]),
            "no command PEXPIRE (undo the renaming",
        ),
        (
            Rented::Arguments(&["--rename-command", "HINCRBY", ""]),
            "+hincrby, or undo their renaming",
        ),
        (Rented::Acl("+@all %W~*"), "%W~"),
        (Rented::Acl("+@all -eval ~lock:job"), "can't be extended"),
        (Rented::Acl("+@all ~lock:* (+@all_~{lock:*)"), "~{lock:*"),
    ] {
        let status = Site::start_in_quarantine(rented, "lock:")
            .await
            .status()
            .await;
        assert!(status.names(complaint), "{status:?}");
    }
}

#[tokio::test]
async fn run_warns_of_a_master_that_hides_its_identity_or_promotions() {
    let fleet = Fleet::start(1).await;
    let without_ids = Imitation::without(&["run_id", "master_replid", "master_replid2"]);
    for imitation in [Imitation::DRAGONFLY, without_ids] {
        let address = imitation.in_front_of(fleet[0].addr()).await;
        let host = Host::new(&[format!("redis://{address}")]);
        let ran = host.run("redquorum run a --shared -- true").await;
        ran.gave(0, "two holders");
        let ran = host.run("redquorum run a --shared -q -- true").await;
        assert_eq!(ran.gave(0, "").err, "");
    }
}

#[tokio::test]
async fn a_server_without_ids_runs_jobs_without_a_token_and_a_missing_command_ends_the_wait() {
    let (host, fleet) = Host::with_masters(1).await;
    let kvrocks = Imitation::KVROCKS.in_front_of(fleet[0].addr()).await;
    for flags in ["", "--once-per 1d"] {
        let run =
            format!("redquorum run a -m redis://{kvrocks} --accept-risk atomicity {flags} -- true");
        host.run(&run).await.gave(0, "has no fencing token");
    }
    fleet[0].run("ACL SETUSER default -hincrby").await;
    for flags in ["", "--quiet", "--once a"] {
        let run = format!("redquorum run a {flags} -- true");
        host.run(&run).await.gave(69, "+hincrby");
    }
}

#[tokio::test]
async fn the_log_names_each_optional_command_that_is_refused() {
    let (host, fleet) = Host::with_masters(1).await;
    let acl = "ACL SETUSER default -client|tracking -subscribe -script";
    fleet[0].run(acl).await;
    let mut ran = host.run("redquorum run job --verbose -- true").await;
    for command in ["CLIENT TRACKING", "SUBSCRIBE", "SCRIPT LOAD"] {
        let line = format!("the server refused the optional command {command} cause=");
        ran = ran.gave(0, &line);
    }
}
