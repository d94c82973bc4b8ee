//! The ledger on imitations of Redis 6.0, of Redis Software, and of a server that hides its policy.

use redquorum::{MarkerIncident, Redlock, Survives};

use super::*;
use crate::quarantine::incomplete_info::imitated;
use crate::quarantine::{SHORT, grow_up, long_quarantine, short_quarantine};
use crate::support;
use crate::support::client::{cold, state, until_unhealthy};
use crate::support::fleet::Fleet;
use crate::support::imitation::Imitation;

#[tokio::test]
async fn s29_on_redis_6_0() {
    let fleet = Fleet::start_with(1, &cache("volatile-lru")).await;
    fleet[0].run("SET cached 1 EX 3600").await;
    squeeze(&fleet[0]).await;
    let builder = support::builder().masters([imitated(&fleet[0], Imitation::REDIS_6_0).await]);
    let kinds = Vec::from_iter(Kind::all_but(&[Kind::Blocking]));
    assert_nothing_is_lost(builder.clone(), &fleet, &kinds).await;

    let redlock = connect(patient(builder)).await;
    let _guard = redlock.lock("listed").await.unwrap();
    squeeze(&fleet[0]).await;
    assert_eq!(redlock.list("listed").await.unwrap().len(), 1);
}

#[tokio::test]
async fn s13_on_redis_6_0_only_the_first_client_waits_after_a_flush() {
    let server = Server::start().await;
    grow_up(&server).await;
    server.run("FLUSHDB").await;
    let url = imitated(&server, Imitation::REDIS_6_0).await;
    connect(short_quarantine([&url])).await;
    let later = state(&cold(patient(short_quarantine([&url]))), 0).await;
    assert!(later.votes() && later.age >= Some(SHORT), "{later:?}");
}

#[tokio::test]
async fn s29_where_the_last_braces_are_the_hash_tag() {
    let fleet = Fleet::start_with(1, &cache("volatile-lru")).await;
    let url = imitated(&fleet[0], Imitation::STANDARD_HASHING).await;
    let kinds = Vec::from_iter(Kind::all_but(&[Kind::Blocking]));
    for prefix in ["", "app:{lock}:", "/users/{7}/orders/{42}/"] {
        let builder = support::builder().masters([&url]).key_prefix(prefix);
        assert_nothing_is_lost(builder, &fleet, &kinds).await;
    }
}

#[tokio::test]
async fn s13_under_a_hidden_policy_a_ledger_that_is_missing_after_evictions_is_lost() {
    let server = Server::start_with(&cache("allkeys-lru")).await;
    grow_up(&server).await;
    let hiding = Imitation::without(&["maxmemory", "maxmemory_policy"]);
    let url = imitated(&server, hiding).await;
    let states = connect(short_quarantine([&url])).await.masters().await;
    let markers = states.marker_forecast(MarkerIncident::MemoryPressure);
    assert_eq!(markers.survives, Survives::Unknown);
    assert_contains!(markers.detail, "hides its maxmemory-policy");

    super::all_keys::replace_cache(&server).await;
    let began = std::time::Instant::now();
    let redlock: Redlock = cold(long_quarantine([&url]));
    until_unhealthy(&redlock, &["quarantine"]).await;
    assert!(state(&redlock, 0).await.age.unwrap() <= began.elapsed() + SHORT);
    let error = redlock.lock("a").try_once().await.unwrap_err();
    assert_contains!(error, "may have evicted the ledger");
}
