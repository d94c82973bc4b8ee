//! URLs and settings are understood, or refused with the cause and without secrets. Nothing here
//! connects.

use std::time::Duration;

use proptest::prelude::*;
use redquorum::{Config, Redlock};
use serde_json::{Value, json};

/// The masters' addresses, or the error.
fn read(settings: Value) -> Result<Vec<String>, String> {
    let config: Config = serde_json::from_value(settings).map_err(|error| error.to_string())?;
    let redlock = config
        .builder()
        .build()
        .map_err(|error| error.to_string())?;
    Ok(redlock.addresses().map(str::to_owned).collect())
}

#[test]
fn a_url_that_would_be_misread_is_refused_with_the_remedy() {
    for (url, remedy) in [
        ("redis://h?db=3", "redis://host/3"),
        ("redis://h/2?Database=3", "redis://host/3"),
        ("redis://h/-1", "negative"),
        ("redis://h?ssl=true", "rediss://"),
        ("redis://h?password=Winter", "redis://user:password@host"),
        ("redis+unix:///s?password=Winter", "&pass="),
        ("redis://h?addr=g:1", "its own URL"),
        ("redis://app:2024#Winter@h", "percent-encode"),
        ("redis://app:2024?Winter@h", "percent-encode"),
        ("redis://app:2024/Winter@h", "percent-encode"),
        ("redis://a,b,c", "one host"),
        ("redis://a:1,b:2", "one host"),
        ("redis://a\nb", "one host"),
        ("redis://${HOST}:6379", "variable"),
        ("\"redis://h\"", "quotes"),
        ("redis+sentinel://h", "`sentinel`"),
        ("redis://a,,redis://c", "empty"),
        (",redis://b", "empty"),
    ] {
        let builder = Redlock::builder;
        for builder in [
            builder().masters([url]),
            builder().sentinel("redis://g", [url]),
            builder().cluster([url], 3),
        ] {
            let error = builder.build().expect_err(url).to_string();
            assert!(error.contains(remedy), "{url}: {error}");
            assert!(
                !error.contains("Winter") && !error.contains("2024"),
                "{error}"
            );
        }
    }
}

#[test]
fn harmless_forms_are_accepted() {
    for url in [
        "redis://h/3?db=3",
        "redis://h?db=0&ssl=false&protocol=resp3&timeout=5",
        "redis://app@h",
        "redis://app:@h",
        "redis://:a,b;c d$@@h",
        " VALKEY://h/\n",
    ] {
        assert_eq!(read(json!({ "masters": [url] })).unwrap(), ["h:6379"]);
    }
    assert_eq!(
        read(json!({ "masters": "unix:///s?db=3&user=a&pass=b;;" })).unwrap(),
        ["/s"]
    );
}

#[test]
fn settings_reach_the_builder_in_both_spellings() {
    for (key, good, bad) in [
        ("quorum", "1", "2"),
        ("ttl", "1m 30s", "1 30s"),
        ("wait", "100years", "18446744073709551615s 1000ms"),
        ("max-ttl", "5months", "5M"),
        ("max-ttl", "1H", "1s"),
        ("master-timeout", "1s", "1ms"),
        ("connect-timeout", "", "1ms"),
        ("restart-quarantine", "False", "maybe"),
        ("drift-factor", "0.02", "1"),
        ("drift-floor", "5ms", "1m"),
        ("min-validity", "1s", "1m"),
        ("retry-base", "1ms", "1s"),
        ("retry-cap", "1s", "1ms"),
        ("retry-attempts", "3", "0"),
        ("counter-life", "2d", "forever"),
        ("owner", "", &"x".repeat(65)),
    ] {
        for key in [key.to_owned(), key.replace('-', "_")] {
            read(json!({ "masters": "redis://h", &key: good })).expect(&key);
            read(json!({ "masters": "redis://h", &key: bad })).expect_err(&key);
        }
    }
    let settings = json!({ "wait": "forever", "max_hold": "forever", "drift-factor": 0, "ttl": null, "restart_quarantine": "off" });
    let config: Config = serde_json::from_value(settings).unwrap();
    assert_eq!(
        [config.wait, config.max_hold, config.ttl],
        [Some(Duration::MAX), Some(Duration::MAX), None]
    );
    assert_eq!(
        (config.drift_factor, config.restart_quarantine),
        (Some(0.0), Some(false))
    );
}

proptest! {
    #[test]
    fn a_password_never_becomes_a_host_or_part_of_a_message(
        user in "(app)?",
        password in r"(QZ|777|[@:/?#,; =&%$\[\]\\é]){1,8}",
    ) {
        match read(json!({ "masters": format!("redis://{user}:{password}@h,redis://g") })) {
            Ok(addresses) => prop_assert_eq!(addresses, ["h:6379", "g:6379"]),
            Err(error) => prop_assert!(!error.to_uppercase().contains("QZ") && !error.contains("777"), "{}", error),
        }
    }

    #[test]
    fn any_separators_give_the_same_masters(separators in prop::collection::vec(" ?[,; \n\t\u{a0}](\r\n)? ?", 1..=8)) {
        let list: String = separators.iter().enumerate().map(|(n, after)| format!("redis://:a,b@h{n}:1{after}")).collect();
        let expected = (0..separators.len()).map(|n| format!("h{n}:1")).collect();
        prop_assert_eq!(read(json!({ "masters": list })), Ok(expected));
    }

    #[test]
    fn no_value_panics_or_is_quoted(
        key in "masters|sentinel|cluster|ttl|wait|max-ttl|quorum|drift-factor|drift-floor|restart-quarantine",
        value in r"(redis://|unix:|[0-9]{1,21}|ns|[smhyM.,:/?#@ ]|\PC){0,8}( QZQZ)?",
    ) {
        let mut settings = json!({ "masters": "redis://h" });
        settings[&key] = value.into();
        if let Err(error) = read(settings) {
            prop_assert!(key == "masters" || !error.contains("QZQZ"), "{}", error);
        }
    }
}

#[test]
fn a_list_of_sockets_with_one_slash_is_several_masters() {
    let builder = redquorum::Redlock::builder().masters(["unix:/a,redis+unix:/b,unix:///c"]);
    assert_eq!(builder.build().unwrap().addresses().count(), 3);
}

#[test]
fn the_masters_of_a_cluster_are_counted_by_a_number_or_a_string() {
    let voters = |masters: &str| {
        let json = format!(r#"{{"cluster": {{"nodes": "redis://a", "masters": {masters}}}}}"#);
        let config: Config = serde_json::from_str(&json).ok()?;
        Some(config.cluster?.masters)
    };
    assert_eq!(["3", r#""3""#].map(voters), [Some(3); 2]);
    assert_eq!(["-1", "null", r#""""#, r#""x""#].map(voters), [None; 4]);
}
