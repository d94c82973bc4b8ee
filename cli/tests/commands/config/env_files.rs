//! Each variable as env files deliver it gives the clean result, or a message with the variable and
//! the cause.

use crate::shell::{Host, Ran, quoted};
use crate::support::wait::eventually;

/// What comes before and after the value, and the words that name it.
const FORMS: [(&str, &str, &str); 11] = [
    ("", "\r", "a carriage return"),
    ("", "\r\n", "a carriage return"),
    ("", "\n", "a line end"),
    ("\"", "\"", "quotes"),
    ("'", "'", "quotes"),
    ("\"", "\"\r", "quotes"),
    (" ", "", "white space"),
    ("", " ", "white space"),
    ("", "\t", "white space"),
    ("", " # production", "a comment"),
    ("", "\t#production", "a comment"),
];

const STRICT: &str = "redquorum status --strict --accept-risk no-quarantine";

async fn with_variable(host: &Host, name: &str, value: &str, command: &str) -> Ran {
    let script = format!("REDQUORUM_{name}={} {command}", quoted(value));
    host.run(&script).await
}

#[tokio::test]
async fn each_variable_gives_the_clean_result_or_names_the_cause() {
    let (host, fleet) = Host::with_masters(1).await;
    fleet[0]
        .run("ACL SETUSER app on >hunter2 ~* &* +@all")
        .await;
    host.write("password", "hunter2");
    let url = format!("redis://app:hunter2@{}", fleet[0].addr());
    let login = format!("redquorum -m redis://app@{} run a -- true", fleet[0].addr());
    let tls = format!("redquorum -m rediss://{} status", fleet[0].addr());
    let key = format!("{tls} --tls-cert-file certificate");
    let authority = crate::support::authority::Authority::new();
    std::fs::copy(authority.certificate("here"), host.path("certificate")).unwrap();
    let run = "redquorum run a -- true";
    let status = "redquorum status";
    let quarantined = format!("redquorum --config= -m {url} status");
    let strict = "redquorum status --strict";
    let who = "redquorum run a -- redquorum who a";
    // This name is refused after the settings are checked, and before anything is sent.
    let unsent = |flag: &str| format!("redquorum {flag} who {}", "x".repeat(9_000));
    let is_read = Some("check the name");
    let nodes = unsent("--cluster-masters 3");
    let count = unsent(&format!("--cluster {url}"));
    let sentinels = unsent("--sentinel-master redis://group");
    let group = unsent(&format!("--sentinels {url}"));
    // The last column shows that the value was understood. No form of a path is.
    let rows = [
        (
            "ACCEPT_RISK",
            "no-quarantine",
            strict,
            Some("1 of 1 masters"),
        ),
        ("CLUSTER", &url, &nodes, is_read),
        ("CLUSTER_MASTERS", "3", &count, is_read),
        ("CONFIG", "config.toml", run, None),
        ("KEY_PREFIX", "lock:", run, None),
        ("MASTERS", &url, status, Some("1 of 1 masters")),
        ("MAX_PAUSE", "3s", &quarantined, Some("`max_pause` is 3s")),
        (
            "MAX_TTL",
            "2s",
            "redquorum run a --ttl 3s -- true",
            Some("max_ttl of 2s"),
        ),
        ("OWNER", "web-1", who, None),
        ("PASSWORD_FILE", "password", &login, None),
        ("SENTINEL_MASTER", "redis://group", &group, is_read),
        ("SENTINEL_PASSWORD_FILE", "password", run, None),
        ("SENTINELS", &url, &sentinels, is_read),
        ("TLS_CA_FILE", "certificate", &tls, None),
        ("TLS_CERT_FILE", "certificate", &tls, None),
        ("TLS_KEY_FILE", "certificate", &key, None),
        (
            "TTL",
            "3s",
            "redquorum run a --max-ttl 2s -- true",
            Some("max_ttl of 2s"),
        ),
        ("WAIT", "1h", run, Some("")),
    ];
    let help = host.run("redquorum --help").await.out;
    let variables = help.split("REDQUORUM_").skip(1);
    for rest in variables {
        assert!(rows.iter().any(|row| rest.starts_with(row.0)), "{rest}");
    }

    // The exit status of `status` changes when the pause ends, so that must not happen among the rows.
    // Only `status` itself can tell, because a new client may wait a second longer than an earlier one.
    eventually("the pause is over for a new client", async || {
        let ran = with_variable(&host, "MAX_PAUSE", "3s", &quarantined).await;
        ran.status == Some(0)
    })
    .await;

    let mut flaws = Vec::new();
    for (name, value, command, understood) in rows {
        if name.starts_with("TLS") && !cfg!(feature = "tls") {
            continue;
        }
        let clean = with_variable(&host, name, value, command).await;
        for (before, after, cause) in FORMS {
            let value = format!("{before}{value}{after}");
            let ran = with_variable(&host, name, &value, command).await;
            let said = format!("{}{}", ran.out, ran.err);
            let is_clean =
                ran.status == clean.status && understood.is_some_and(|text| said.contains(text));
            let is_explained = ran.err.contains(cause) && ran.err.contains(name);
            if !(is_clean || is_explained) || said.contains("hunter2") {
                flaws.push(format!("{name}={value:?}: {:?} {}", ran.status, ran.err));
            }
        }
    }
    assert!(flaws.is_empty(), "{}", flaws.join("\n"));
}

#[tokio::test]
async fn an_odd_key_prefix_is_refused_and_if_accepted_is_used_as_it_is() {
    let (host, fleet) = Host::with_masters(1).await;
    let prefixes = FORMS.map(|(before, after, _)| format!("{before}lock:{after}"));
    let others = ["\r", "\"\"", "my lock:", "\u{feff}lock:", "lock:\u{a0}"];
    for prefix in prefixes.iter().map(String::as_str).chain(others) {
        let shown = format!("the key prefix {prefix:?} has ");
        let run = "run a --quiet --min-hold 1h -- true";
        let ran = with_variable(&host, "KEY_PREFIX", prefix, &format!("redquorum {run}")).await;
        ran.gave(65, &shown).gave(65, "REDQUORUM_KEY_PREFIX");
        assert_eq!(fleet[0].get(format!("{prefix}a")).await, None);
        let strict = with_variable(&host, "KEY_PREFIX", prefix, STRICT).await;
        strict.gave(65, &shown).gave(65, ",odd-prefix)");

        let accepted = format!("redquorum --accept-risk odd-prefix {run}");
        let ran = with_variable(&host, "KEY_PREFIX", prefix, &accepted).await;
        ran.gave(0, "").assert_no_warning();
        assert!(fleet[0].get(format!("{prefix}a")).await.is_some());
    }
    for prefix in [
        "lock:",
        "app:{lock}:",
        "bob's#1:",
        "{app}:",
        "us$:",
        r"App\Lock:",
        "锁:",
    ] {
        let strict = with_variable(&host, "KEY_PREFIX", prefix, STRICT).await;
        strict.gave(0, "").without("the key prefix");
    }
}

#[tokio::test]
async fn each_subcommand_refuses_an_odd_key_prefix_unless_it_is_accepted() {
    let (host, _fleet) = Host::with_masters(1).await;
    let config = host.read("config.toml") + "key-prefix = 'lock: '";
    host.write("config.toml", config);
    let warning = r#"the key prefix "lock: " has"#;
    for command in ["run a -- true", "who a", "list", "unlock a -y", "top -n 1"] {
        let ran = host.run(&format!("redquorum {command}")).await;
        let ran = ran.gave(65, "the config file");
        assert_eq!(ran.err.matches(warning).count(), 1, "{command}: {ran:?}");
        let accepted = format!("redquorum --accept-risk odd-prefix {command}");
        host.run(&accepted).await.gave(0, "").without(warning);
    }
    let accepted = host.run(&format!("{STRICT},odd-prefix")).await;
    assert_eq!(accepted.gave(0, warning).err, "");
}

#[tokio::test]
async fn a_key_prefix_with_unexpanded_or_invisible_parts_is_refused() {
    let (host, _fleet) = Host::with_masters(1).await;
    let mut missed = Vec::new();
    for (prefix, cause) in [
        ("${APP}:lock:", "an unexpanded variable"),
        ("$APP:", "an unexpanded variable"),
        ("$(hostname):", "an unexpanded command"),
        ("`hostname`:", "backticks"),
        (r"lock:\r", "a backslash escape"),
        (r"lock:\n", "a backslash escape"),
        ("lock:\u{202c}", "an invisible character"),
        ("lock:\u{fe0f}", "an invisible character"),
        ("\u{2066}lock:", "an invisible character"),
        ("lock:\u{e0001}", "an invisible character"),
    ] {
        let run = "redquorum run a --min-hold 1h -- true";
        let ran = with_variable(&host, "KEY_PREFIX", prefix, run).await;
        let shown = format!("the key prefix {prefix:?} has {cause}");
        if !(ran.status == Some(65) && ran.err.contains(&shown) && ran.err.is_ascii()) {
            missed.push(prefix);
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}
