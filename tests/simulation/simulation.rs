//! Runs the library and the redis crate unchanged on a simulated network and clock, with faults.
//!
//! | folder | holds |
//! |---|---|
//! | `engine/` | virtual time, processes, the network, the servers, and fault injection |
//! | `workload/` | what the random clients do, and the settings that a seed draws |
//! | `checks/` | the history of a run, and the checks of safety and progress |
//! | `scenarios/` | the tests: by feature, campaigns of random seeds, and planted faults |
//!
//! ```sh
//! make simulate SEEDS=10000               # FROM=… sets the first seed
//! make simulate SEEDS=1000 FROM=1000000   # failovers
//! make simulate FROM=1000000000000        # masters that keep evicting keys
//! make simulate SEED=123                  # the full log of one seed
//! ```
//!
//! A seed decides everything, and replays exactly. It picks 1, 3, 4 or 5 masters, 2 to 4 clients,
//! TTLs from 75 ms to 30 s, default or explicit timeouts, latencies up to 30 ms, the faults, and
//! the poll at which a future is dropped. Clients use every kind of lock, elections, `once`, tickets
//! and `unlock`. The masters speak RESP2 and RESP3, run the real scripts in Lua 5.1, and have clocks
//! that are up to 0.85 % off.
//!
//! Every fourth seed has a second run, in which 2 to 8 clients keep contending for one lock while a
//! minority of the masters stays sick (`engine/sickness.rs`).
//!
//! # What is not covered
//!
//! The simulation has no Cluster, no `unlock` of a paused holder beside restarts, no races between
//! threads, and only one caller's runtime at a time. A runtime does not end while it has a
//! background task of the library. Random runs rarely hit bugs that need several faults at once;
//! the models cover those.

mod checks;
mod engine;
mod scenarios;
mod workload;
