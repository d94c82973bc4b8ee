//! Tests on real servers that depend on timeouts and deadlines. They are a program of their own, so that the clusters and crowds of
//! the `redis` suite never run beside them.
#![allow(unreachable_pub)]

mod cancelling;
mod contending;
mod crowds;
mod deleted;
mod hung;
mod idle;
mod killed;
mod leases;
mod permits;
mod progress;
mod replies;
mod resizing;
mod runtimes;
mod several;
mod shared;
mod some_permits;
mod threads;
mod wakeup;

use redquorum_test_support as support;
