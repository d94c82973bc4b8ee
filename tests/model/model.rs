//! Models of the protocol, explored exhaustively by stateright. `main_model/` covers acquiring,
//! ties, quarantine, fencing, read locks and permits. Each of `small_models/` answers one question.
//!
//! The bounds are small: up to five masters, a few clients, and TTLs of a few ticks. Each model has
//! deliberately wrong variants that must give a counterexample, and events that must be reached.
//! `cargo test --test model -- --nocapture` prints the settings, state counts and counterexamples.
//!
//! Not modelled: queues of readers and for permits; client crashes (the TTL covers them); several
//! resources; a client that misses a failover and so does not inherit its overlap; an old primary
//! that outlives its overlap; how a server is recognised as promoted or as having replicas; drift
//! in a client's measure of the overlap; and the margin of tickets and minimum holds. A reply from
//! the old primary that arrives after the holder has found the new one is modelled for one failover
//! only.

mod budget;
// The library keeps its core private, and uses more of it than this crate does.
#[allow(dead_code, unused_imports)]
#[path = "../../src/core/mod.rs"]
mod core;
mod main_model;
mod small_models;
