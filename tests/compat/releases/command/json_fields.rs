//! The released fields of `--json` keep their types.

use serde_json::Value;

use super::shell;
use crate::shell::quoted;
use crate::support::fleet::Fleet;

async fn json(fleet: &Fleet, line: &str) -> Value {
    serde_json::from_str(&shell(fleet, line).await.out).unwrap()
}

/// The fields are present, and null.
#[track_caller]
fn assert_null(object: &Value, fields: &[&str]) {
    for field in fields {
        assert_eq!(object.get(field), Some(&Value::Null), "{field}: {object}");
    }
}

#[tokio::test]
async fn released_json_fields_keep_their_types() {
    let fleet = Fleet::start(1).await;
    let status = json(&fleet, "rq status --json").await;
    assert_eq!(status["needed"], 1);
    assert_eq!(status["quorum"], true);
    assert_eq!(status["tolerance"], 0);
    assert!(status["warnings"].is_array(), "{status}");
    assert_eq!(status["runbook"][0], "A single server");
    let master = &status["masters"][0];
    assert!(master.get("server").is_some(), "{master}");
    assert!(master["warnings"].is_array(), "{master}");
    assert_eq!(master["connected"], true);
    assert_eq!(master["votes"], true);
    assert!(master["address"].is_string(), "{master}");
    assert!(master["age_seconds"].is_u64(), "{master}");
    assert_eq!(master.get("fault"), Some(&Value::Null));
    assert!(
        master
            .get("latency_ms")
            .is_some_and(|ms| ms.is_f64() || ms.is_null()),
        "{master}"
    );

    let held = json(&fleet, "rq run a -- rq --json who a").await;
    assert!(held["lock"] == "a" && held["state"] == "held", "{held}");
    let holder = &held["holders"][0];
    assert_eq!(holder["owner"], "file");
    assert!(holder["token"].is_string(), "{holder}");
    assert!(holder["remaining_seconds"].is_f64(), "{holder}");

    let free = json(&fleet, "rq who a --json").await;
    assert_eq!(free["state"], "free");
    assert_eq!(free["holders"], Value::Array(Vec::new()));

    let notice = json(&fleet, "rq run a -v --json -- true 2>&1 | head -1").await;
    assert!(notice["notice"].is_string(), "{notice}");

    let failure = json(&fleet, "rq --json -c missing.toml status 2>&1 >/dev/null").await;
    assert!(failure["error"].is_string(), "{failure}");
}

#[tokio::test]
async fn released_json_fields_of_list_and_unlock_keep_their_types() {
    let fleet = Fleet::start(1).await;
    for (line, kind, permit) in [
        ("rq run a -- rq list --json", "exclusive", Value::Null),
        ("rq run a --shared -- rq list --json", "shared", Value::Null),
        (
            "rq run a --permits 1 -- rq list --json",
            "permits",
            0.into(),
        ),
    ] {
        let lock = &json(&fleet, line).await["locks"][0];
        assert_eq!(lock["lock"], "a");
        assert_eq!(lock["kind"], kind);
        assert_eq!(lock["waiters"], 0);
        assert_eq!(lock["holders"][0].get("permit"), Some(&permit));
        assert_eq!(lock["holders"][0]["state"], "held");
    }
    let unlocked = json(
        &fleet,
        "rq run a --min-hold 1m -- true; rq unlock a -y --json",
    )
    .await;
    assert_eq!(unlocked["lock"], "a");
    assert_eq!(unlocked["removed"], 1);
    assert_eq!(unlocked["holders"][0]["state"], "min-hold");
}

#[tokio::test]
async fn released_json_fields_of_top_keep_their_types() {
    let fleet = Fleet::start(1).await;
    let sample = json(&fleet, "rq run a -- rq top -n 1 --stuck-after 1h --json").await;
    assert!(sample["time"].is_string(), "{sample}");
    assert_eq!(sample["quorum"], true);
    assert!(sample["masters"][0]["address"].is_string(), "{sample}");
    assert_eq!(sample.get("fault"), Some(&Value::Null));
    let lock = &sample["locks"][0];
    assert_eq!(lock["lock"], "a");
    assert_eq!(lock["kind"], "exclusive");
    assert_eq!(lock["state"], "held");
    assert!(lock["changes"] == 0 && lock["waiters"] == 0, "{lock}");
    let holder = &lock["holders"][0];
    assert_eq!(holder["name"], "file");
    assert_eq!(holder["state"], "held");
    assert!(holder["age_seconds"].is_f64(), "{holder}");
    assert!(holder["remaining_seconds"].is_f64(), "{holder}");
    assert_eq!(holder.get("extended_seconds_ago"), Some(&Value::Null));

    let leader = json(&fleet, "rq run a -- rq top -n 1 --leader a --json").await;
    assert_eq!(leader["locks"][0]["state"], "leader");
}

#[tokio::test]
async fn released_json_fields_of_clients_keep_their_types() {
    let fleet = Fleet::start(1).await;
    let status = json(&fleet, "rq run a -- rq status --json").await;
    assert!(status["unknown_connections"].is_u64(), "{status}");
    assert!(status.get("clients_faults").is_some(), "{status}");
    let group = &status["clients"][0];
    assert_eq!(group["key_prefix"], "p:");
    assert_eq!(group["databases"][0], 0);
    assert!(group["masters"] == 1 && group["seen_on"] == 1, "{group}");
    assert!(group["settings"].is_object(), "{group}");
    assert!(group["version"].is_string(), "{group}");
    let process = &group["processes"][0];
    assert_eq!(process["owner"], "file");
    assert!(process["pid"].is_u64(), "{process}");

    assert_eq!(json(&fleet, "rq who a --json").await["key"], "p:a");
}

#[tokio::test]
async fn released_json_fields_of_forecasts_keep_their_types() {
    let fleet = Fleet::start(1).await;
    let status = json(&fleet, "rq status --json").await;
    for (subject, incident, answer) in [
        ("survives", "restart", "no"),
        ("survives", "planned_failover", "yes"),
        ("survives", "crash", "no"),
        ("survives", "memory_pressure", "yes"),
        ("markers_survive", "restart", "no"),
        ("markers_survive", "crash", "no"),
        ("markers_survive", "memory_pressure", "yes"),
    ] {
        let forecast = &status[subject][incident];
        assert!(
            forecast["answer"] == answer && forecast["detail"].is_string(),
            "{subject} {incident}: {status}"
        );
    }
}

#[tokio::test]
async fn released_json_fields_of_jobs_keep_their_types() {
    let fleet = Fleet::start(1).await;
    for (line, reason) in [
        (
            "rq run job --once a -- true; rq run job --once a --json -- true 2>&1",
            "already_ran",
        ),
        (
            "rq run busy --once a --until-success --json -- env -u REDQUORUM_HELD \
             rq run busy --once a --until-success -w 0s --json -- true 2>&1",
            "running",
        ),
        (
            "rq run busy -- env -u REDQUORUM_HELD rq run busy --once a -w 0s --json -- true 2>&1",
            "blocked",
        ),
    ] {
        let refusal = json(&fleet, line).await;
        assert_eq!(refusal["reason"], reason);
        assert!(refusal["error"].is_string(), "{refusal}");
    }

    for (line, field) in [
        ("rq who job --json", "markers"),
        ("rq unlock job -y --json", "markers"),
        ("rq list job --json", "locks"),
    ] {
        let marker = &json(&fleet, line).await[field][0];
        assert!(
            marker["run"] == "a" && marker["lock"] == "{job}:once:a:run",
            "{line}: {marker}"
        );
        assert_eq!(marker["holders"][0]["state"], "min-hold");
    }
    let plain = json(&fleet, "rq run a -- rq list a --json").await;
    assert_eq!(plain["locks"][0].get("run"), Some(&Value::Null));

    fleet[0].run("ACL SETUSER default -scan").await;
    let unscanned = json(&fleet, "rq who job --json").await;
    assert_eq!(unscanned.get("markers"), Some(&Value::Null));
    assert!(unscanned["markers_fault"].is_string(), "{unscanned}");
    assert_eq!(unscanned.get("missing_masters"), Some(&Value::Null));
}

#[tokio::test]
async fn released_json_fields_of_runs_keep_their_types() {
    let fleet = Fleet::start(1).await;
    for (line, state) in [
        ("rq run a --once x -- true; rq who a --json", "succeeded"),
        ("rq run b --once x -- false; rq who b --json", "failed"),
        ("rq run c --once x -- rq who c --json", "started"),
    ] {
        let marker = &json(&fleet, line).await["markers"][0];
        assert_eq!(marker["run_state"], state, "{line}");
        assert_null(marker, &["period_start", "period_seconds"]);
    }
    let periodic = json(&fleet, "rq run d --once-per 1d -- true; rq list d --json").await;
    let marker = &periodic["locks"][0];
    assert_eq!(marker["period_seconds"], 86_400.0);
    let start = marker["period_start"].as_str().unwrap();
    assert!(start.ends_with("T00:00:00Z"), "{marker}");

    let plain = json(&fleet, "rq run e -- rq list e --json").await;
    let fields = ["run_state", "period_start", "period_seconds"];
    assert_null(&plain["locks"][0], &fields);
}

#[tokio::test]
async fn released_json_fields_of_origins_keep_their_types() {
    let fleet = Fleet::start(1).await;
    for (line, path, has_since) in [
        ("rq run a -- rq who a --json", "", true),
        ("rq run a -- rq list --json", "/locks/0", true),
        ("rq run a -- rq top -n 1 --json", "/locks/0", false),
        (
            "rq run a --min-hold 1m -- true; rq unlock a -y --json",
            "",
            true,
        ),
    ] {
        let output = json(&fleet, line).await;
        let holder = &output.pointer(path).unwrap()["holders"][0];
        assert!(holder["host"].is_string(), "{line}: {holder}");
        assert!(holder["pid"].is_u64(), "{line}: {holder}");
        if has_since {
            humantime::parse_rfc3339(holder["since"].as_str().unwrap()).unwrap();
        }
    }
    let unlabelled = "0123456789ab0f8fad5bd9cb869fa16570867728950e";
    fleet.run(&format!("SETEX p:b 600 {unlabelled}")).await;
    let held = json(&fleet, "rq who b --json").await;
    assert_null(&held["holders"][0], &["host", "pid", "since"]);
}

#[tokio::test]
async fn released_json_fields_of_names_and_missing_masters_keep_their_types() {
    let fleet = Fleet::start(1).await;
    shell(&fleet, r#"rq run "$(printf 'a\t')" --min-hold 5m -- true"#).await;
    for (line, path) in [
        (r"rq who 'a\x09' --json", ""),
        ("rq list --json", "/locks/0"),
        ("rq top -n 1 --json", "/locks/0"),
        (r"rq unlock 'a\x09' -y --json", ""),
    ] {
        let output = json(&fleet, line).await;
        let lock = output.pointer(path).unwrap();
        assert_eq!(lock["lock"], "a\t", "{line}");
        assert_eq!(lock["lock_escaped"], r"a\x09", "{line}");
        assert_eq!(
            output["missing_masters"],
            Value::Array(Vec::new()),
            "{line}"
        );
    }

    let mut fleet = Fleet::start(3).await;
    fleet[2].kill();
    let masters = quoted(fleet.urls().join(","));
    let line = format!("unset REDQUORUM_CONFIG; rq list --json --no-quarantine -m {masters}");
    let missing = &json(&fleet, &line).await["missing_masters"][0];
    let address = missing["address"].as_str().unwrap();
    assert!(address.contains(&fleet[2].addr().to_string()), "{missing}");
    assert!(missing["fault"].is_string(), "{missing}");
}
