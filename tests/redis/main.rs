//! Real servers, which the tests start themselves, some of them behind a proxy that fails.
//!
//! `cargo test --test redis waiting::` runs the tests of one feature.
//!
//! The suite catches wrong assumptions about Redis, Sentinel, Cluster and permissions, harm to
//! other data, and broken samples. `parity.rs` checks that in-memory masters behave like real ones.
#![allow(unreachable_pub)]

#[macro_use]
extern crate redquorum_test_support as support;

#[path = "../../docs/samples/guarded_set.rs"]
mod guarded_set;

mod acl;
mod acquire;
mod blocking;
mod by_name;
mod cancellation;
mod compose;
mod config;
mod connect;
mod connection;
mod credentials;
mod crossslot;
mod election;
mod eviction;
mod extension;
mod failover;
mod fencing;
mod fixture;
mod foreign;
mod formats;
mod health;
mod job_failures;
mod listing;
mod loss;
mod max_pause;
mod membership;
mod metrics;
mod once;
mod outage;
mod parity;
mod permits;
mod quarantine;
mod release;
mod risks;
mod runtimes;
mod scripts;
mod several;
mod shared;
mod shutdown;
mod tickets;
mod ties;
mod waiting;
