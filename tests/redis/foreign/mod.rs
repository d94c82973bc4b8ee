//! Locks beside an application's own data (S21).
//!
//! The tests have multi-thread runtimes. On any other, their connections would load the library's one thread, which all tests share.

mod acl;
mod case;
mod crossslot;
mod data;
mod kind;
mod leftovers;
mod marks;
mod matrix;
mod waiting;

use std::time::Duration;

use redquorum::{Builder, Redlock};

use crate::support;

/// A limit that only a failing test reaches.
const PATIENCE: Duration = Duration::from_secs(20);

fn builder(urls: &[String]) -> Builder {
    support::builder().masters(urls).key_prefix("lock:")
}

/// A client that is connected to all its masters.
async fn connect(builder: Builder) -> Redlock {
    let redlock = builder.build().unwrap();
    let masters = redlock.masters().await;
    assert!(masters.has_quorum(), "{masters}");
    redlock
}
