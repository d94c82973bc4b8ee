//! What is logged. These tests need a process of their own, because one subscriber is global.
#![allow(unreachable_pub)]

#[macro_use]
extern crate redquorum_test_support as support;

mod collector;
mod election;
mod health;
#[path = "../memory/helpers.rs"]
mod helpers;
mod logger;
mod long_holds;
mod loss;
mod outage;
mod quarantine;
mod rounds;
mod sections;
mod spans;
mod targets;
mod tickets;
