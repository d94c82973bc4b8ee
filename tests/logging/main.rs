//! What is logged. These tests need a process of their own, because one subscriber is global.
#![allow(unreachable_pub)]

mod context;
mod detach;
mod incidents;
mod locks;
mod log;
mod long_holds;
mod losses;
mod outage;
mod rounds;
mod sections;
#[path = "../memory/setup.rs"]
mod setup;
mod told_once;

use redquorum_test_support as support;
