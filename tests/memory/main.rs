//! In-process masters, with time that is paused: what is sent when, and the order of events, are
//! exact.
//!
//! `cargo test --test memory waiting::` runs the tests of one feature.
#![cfg(feature = "testing")]

#[macro_use]
extern crate redquorum_test_support as support;

mod acquire;
mod api;
mod blocking;
mod by_name;
mod cancellation;
mod config;
mod connect;
mod election;
mod eviction;
mod extension;
mod fencing;
mod health;
mod helpers;
mod labels;
mod listing;
mod loss;
mod max_pause;
mod metrics;
mod minimum_hold;
mod once;
mod one_server;
mod outage;
mod overload;
mod permits;
mod quarantine;
mod release;
mod runtimes;
mod sections;
mod several;
mod shared;
mod shutdown;
mod streak;
mod tickets;
mod waiting;
