//! A model of the protocol, explored exhaustively by stateright: every order of
//! messages, ticks, decisions and faults within a setting's bounds.
//!
//! The clients decide by the library's own core: `driver.rs` does what the
//! library's driver does around it. Masters, connections and time are modelled.
//!
//! | file | noun |
//! |---|---|
//! | `setting.rs` | the bounds of an exploration, and how the protocol is broken |
//! | `world.rs`, `master.rs`, `link.rs`, `request.rs`, `client.rs`, `count.rs` | a state and its parts |
//! | `protocol.rs`, `step.rs` | what can happen next, and one such step |
//! | `driver.rs`, `tie.rs`, `fencing.rs`, `ballot.rs` | what clients do, and the core's rounds in it |
//! | `fault.rs` | what masters and connections do |
//! | `promise.rs`, `event.rs` | what always holds, and what sometimes happens |
//! | `exploration.rs`, `budget.rs` | runs the checker, and says what it found |
//! | `holds.rs`, `mutations.rs`, `deep.rs` | the tests: what holds, what must not, more by command |
//! | `fenced.rs` | all of these for fencing tokens |
//! | `shared.rs` | the same for clients that share the lock |
//! | `sound.rs` | the ways of saving states, held against doing without |
//!
//! `repair/`, `reclaim/`, `slots.rs`, `membership.rs`, `once.rs`, `switchover.rs` and `ticket.rs`
//! are separate small models of one question each, built on `small.rs` and `grant.rs`. The rest of
//! this section is about the main model.
//!
//! What is in the state, and what is not:
//!
//! - Time is in whole ticks, and unbounded: states keep distances from now alone,
//!   so that those which differ in the date are one.
//! - Requests travel in order on one connection, and are delayed without bound;
//!   so are answers. A loss is the loss of a connection: what it carried is lost
//!   with it, or goes astray and is still executed, whenever it likes.
//! - A crash is amnesia: the master is up again at once, since being away is no
//!   more than delay.
//! - Time-outs have no length: a client stops waiting whenever it likes.
//! - An answer that nobody waits for changes nothing, so it is not on its way.
//! - Clients keep no grants: an extension may set the key on any one master, and a
//!   yes in quarantine never counts. `repair/` and `reclaim/` have the exact rule.
//! - Nothing follows a broken promise.
//!
//! The main model has unbounded delays, broken connections, restarts, replaced servers, clock jumps,
//! ties and abandoned rounds. It shows that no two holders conflict, that a granted lock is on a
//! quorum, that no key is renewed after its release or left without one, and that a release reports
//! the truth.
//!
//! # All models
//!
//! The bounds are small: up to five masters, a few clients, and TTLs of a few ticks. Each model has
//! deliberately wrong variants that must give a counterexample, and events that must be reached.
//! `cargo test --test model -- --nocapture` prints the settings, state counts and counterexamples.
//!
//! Not modelled: queues; client crashes (the TTL covers them); several resources; a client that
//! misses a failover and so does not inherit its overlap; an old primary that outlives its overlap;
//! how a server is recognised as promoted or as having replicas; drift in a client's measure of the
//! overlap; and the margin of tickets and minimum holds. A reply from the old primary that arrives
//! after the holder has found the new one is modelled for one failover only.

mod ballot;
mod budget;
mod client;
mod count;
mod deep;
mod driver;
mod event;
mod exploration;
mod fault;
mod fenced;
mod fencing;
mod grant;
mod holds;
mod link;
mod master;
mod membership;
mod mutations;
mod once;
mod promise;
mod protocol;
mod reclaim;
mod release;
mod repair;
mod request;
mod setting;
mod shared;
mod slots;
mod small;
mod sound;
mod step;
mod switchover;
mod ticket;
mod tie;
mod unlock;
mod view;
mod world;
