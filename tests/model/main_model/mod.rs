//! The main model: every order of messages, ticks, decisions and faults within a setting's bounds.
//!
//! The clients decide by the library's own core: `driver/` does what the library's driver does
//! around it. Masters, connections and time are modelled in `state/`.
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
//!   yes in quarantine never counts. The small models have the exact rule.
//! - Nothing follows a broken promise.
//!
//! The main model has unbounded delays, broken connections, restarts, replaced servers, clock jumps,
//! ties and abandoned rounds. It shows that no two holders conflict, that a granted lock is on a
//! quorum, that no key is renewed after its release or left without one, and that a release reports
//! the truth.

mod driver;
mod event;
mod exploration;
mod fault;
mod promise;
mod protocol;
mod setting;
mod state;
mod step;
mod tests {
    mod fencing;
    mod mutations;
    mod permits;
    mod reductions;
    mod safety;
    mod shared;
}
