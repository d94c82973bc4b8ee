//! Real servers, which the tests start themselves, some of them behind a proxy that fails.
//!
//! `cargo test --test redis cluster::` runs one file.
#![allow(unreachable_pub)]

#[path = "../../docs/samples/guarded_put.rs"]
mod guarded_put;
#[path = "../../docs/samples/guarded_set.rs"]
mod guarded_set;
#[path = "../../docs/samples/guarded_update.rs"]
mod guarded_update;

mod acl;
mod admission;
mod admitted;
mod batches;
mod cluster;
mod compose;
mod connecting;
mod credentials;
mod discovery;
mod extending;
mod fenced_counters;
mod fenced_processes;
mod fencing;
mod foreign;
mod guarded;
mod health;
mod identity;
mod jobs;
mod kinds;
mod lock;
mod membership;
mod order;
mod outliving;
mod owed;
mod parity;
mod peers;
mod replaced;
mod restarts;
mod scriptless;
mod scripts;
mod secrets;
mod sentinel;
mod support_compose;
mod support_masters;
mod support_proxy;
mod support_servers;
mod voters;

use redquorum_test_support as support;
