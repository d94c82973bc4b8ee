//! The few tests that limit a time on a real clock, or need a whole CPU. Each runs alone.
#![allow(unreachable_pub)]
