//! The examples are run as their users would, with default settings, and judged by their outcome.
//!
//! `cargo test` builds them. To run only this suite, first run `cargo build --examples`.
//!
//! Masters are killed or stopped meanwhile. No order may be charged twice or confirmed without a
//! charge, no two leaders may work at once, and a job must be taken over but not repeated.

#[macro_use]
extern crate redquorum_test_support as support;

#[path = "../../docs/samples/guarded_put.rs"]
mod guarded_put;
#[path = "../../docs/samples/guarded_update.rs"]
mod guarded_update;

mod basic;
mod checkout;
mod fencing;
mod handshake_time;
mod helpers;
mod hosts;
mod interrupted;
mod job;
mod leader;
mod local_masters;
mod manual;
mod scheduled;
mod tested;
mod textbook;
mod tutorial;

use helpers::{database, masters, program, provider};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
