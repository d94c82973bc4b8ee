//! redquorum beside the baseline (the redis crate alone) and beside other libraries: a package of
//! its own, so that neither its users nor `cargo test` compile these. `make help` lists the
//! targets.
//!
//! | program | what it measures |
//! |---|---|
//! | `compare/` | locks that nobody else wants, and masters that fail |
//! | `contention/` | waiting for a busy lock, in several processes |
//! | `leases.rs` | keeping many locks |
//! | `outage.rs` | memory and recovery when the only server hangs for minutes |
//! | `regression/` | the working tree beside the last release |
//! | `recovery.rs` | a fleet of clients after a fault of their TLS server |
//! | `listing.rs` | listing locks beside an application's data, or beside markers |
//! | `costs.rs` | commands, connections and memory on a server |
//! | `sizes/` | the round trips of each call, and how its cost grows with its input |
//! | `core.rs` | the decisions of the pure core, in nanoseconds |
//! | `instructions.rs` | instructions and allocations of one lock |
//!
//! All but the last two measure *subjects* (`subject.rs`) in *turns* (`turns.rs`). A turn gives
//! *readings*, and those of all turns come to *figures* (`figure.rs`).

mod baseline;
pub mod clock;
mod figure;
pub mod postgres;
pub mod program;
mod subject;
mod turns;

pub use figure::{Bar, Counts, Figure, Reading, median, sorted};
pub use program::Options;
pub use redquorum_test_support as support;
pub use subject::{Client, Masters, Subject, TTL};
pub use turns::take_turns;
