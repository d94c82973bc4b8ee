//! The few tests that limit a time on a real clock, or need a whole CPU. Each runs alone.
#![allow(unreachable_pub)]

#[macro_use]
extern crate redquorum_test_support as support;

mod cancellation;
mod extension;
mod loss;
mod once;
mod outage;
mod overload;
mod waiting;
