//! Which URLs and lists of masters are accepted, and that no error shows a password.

use proptest::prelude::*;
use redquorum::core::InvalidQuorum;
use redquorum::{Config, ConfigError, MemoryMaster, Redlock};
use serde_json::json;

use super::{read, refused, three};
use crate::helpers::*;

#[test]
fn in_process_masters_are_not_mixed_with_real_ones() {
    let mixed = three().masters(["redis://127.0.0.1:1", "redis://127.0.0.1:2"]);
    assert_eq!(refused(mixed), ConfigError::MixedMasters);
}

#[test]
fn s01_there_must_be_masters_but_not_too_many() {
    let none = refused(Redlock::builder());
    assert_eq!(none, ConfigError::Quorum(InvalidQuorum::NoMasters));
    let most: [_; 64] = masters();
    assert!(builder(&most).build().is_ok());
    let too_many: [_; 65] = masters();
    let masters = 65;
    assert_eq!(
        refused(builder(&too_many)),
        ConfigError::Quorum(InvalidQuorum::TooManyMasters { masters })
    );
}

#[test]
fn s14_a_master_given_twice_is_refused_and_named() {
    for twice in [
        ["redis://localhost", "redis://localhost"],
        ["redis://localhost", "redis://localhost:6379/"],
        [
            "redis://user:hunter2@redis-1:7000",
            "redis://redis-1:7000/3",
        ],
        ["redis://Redis-1:7000", "redis://redis-1:7000"],
        ["redis+unix:///run/a.sock", "unix:///run/a.sock"],
    ] {
        let error = refused(Redlock::builder().masters(twice));
        assert_matches!(error, ConfigError::DuplicateMaster { .. });
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
    let master = MemoryMaster::new("m1");
    let error = refused(builder(&[master.clone(), master]));
    assert_contains!(error, "m1");
}

#[test]
fn s14_sockets_whose_paths_differ_in_the_size_of_a_letter_are_two() {
    let urls = ["redis+unix:///run/A.sock", "redis+unix:///run/a.sock"];
    let redlock = Redlock::builder().masters(urls).build().unwrap();
    let addresses: Vec<_> = redlock.addresses().collect();
    assert_eq!(addresses, ["/run/A.sock", "/run/a.sock"]);
}

#[test]
fn a_url_that_does_not_parse_is_refused_and_named_without_its_password() {
    for (url, named) in [
        ("http://redis-1:6379", "redis-1"),
        ("redis://user:hunter2@redis-1:70000", "redis-1"),
        ("redis://user:hunter2@redis-1:port", "redis-1"),
        ("redis://user:hunter2@redis-1/notadb", "redis-1"),
        ("redis-1", "redis-1"),
        ("redis-1:6380,password=hunter2,ssl=True", "redis-1:6380"),
        ("redis://redis-1?protocol=hunter2", "redis-1"),
        ("redis://", "redis://"),
        ("", ""),
    ] {
        let masters = ["redis://localhost", url, "redis://localhost:1"];
        let error = refused(Redlock::builder().masters(masters));
        assert_matches!(error, ConfigError::Url(_));
        for text in [error.to_string(), format!("{error:?}")] {
            assert_contains!(text, named);
            assert!(!text.contains("hunter2"), "{text}");
        }
    }
}

#[test]
fn nothing_shows_a_password() {
    let builder = Redlock::builder().masters(["redis://user:hunter2@redis-1"]);
    assert!(!format!("{builder:?}").contains("hunter2"), "{builder:?}");
    let redlock = builder.build().unwrap();
    assert!(!format!("{redlock:?}").contains("hunter2"), "{redlock:?}");
    assert!(redlock.addresses().eq(["redis-1:6379"]));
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
        ("\"redis://h\"", "only the URL"),
        ("redis+sentinel://h", "redis://:password@host"),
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

#[test]
fn clients_can_be_made_without_depending_on_the_redis_crate() {
    let client = redquorum::redis::Client::open("redis://127.0.0.1:1").unwrap();
    let redlock = redquorum::Redlock::builder()
        .redis_clients([client])
        .build();
    assert_eq!(redlock.unwrap().addresses().count(), 1);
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
}
