//! The servers that have answered for one master in turn, and how long each may overlap with its predecessor (S13).

use std::time::Duration;

use crate::core::{Age, Identity, Moment, Tenure};
use crate::timing::{OVERLAP, PROMOTION_OVERLAP};

/// How a server may have come to answer for a master.
#[derive(Clone, Copy)]
pub(super) enum Arrival<'a> {
    /// At a fixed address, where the previous server must have stopped.
    Fixed,
    Moved,
    /// The cluster node at this address was a replica once.
    Promoted(&'a str),
}

#[derive(Default)]
pub(super) struct Succession {
    tenure: Tenure,
    /// The latest server's age and overlap.
    last: Option<(Age, Duration)>,
    /// Where the latest server has redirected this client to.
    redirect: Option<String>,
}

impl Succession {
    /// The server of this age answered `MOVED`, so it grants nothing any more.
    pub(super) fn redirected(&mut self, by: Age, to: &str) {
        if self.last.is_some_and(|(age, _)| age == by) {
            self.redirect = Some(to.to_owned());
        }
    }

    /// The age of the server that a connection has found, and its overlap, which counts from age zero.
    pub(super) fn enter(
        &mut self,
        server: Identity,
        says: Age,
        arrival: Arrival<'_>,
        now: Moment,
    ) -> (Age, Duration) {
        let age = self.tenure.find(server, says, now);
        let redirect = self.redirect.take();
        let own = match arrival {
            Arrival::Fixed => Duration::ZERO,
            // Without this exception, moving a slot to a node that was promoted last year would count as a failover.
            Arrival::Promoted(place) if !redirect.is_some_and(|to| place.ends_with(&to)) => {
                PROMOTION_OVERLAP
            }
            Arrival::Promoted(_) | Arrival::Moved => OVERLAP,
        };
        let overlap = match self.last {
            None => own,
            Some((known, overlap)) if known == age => overlap,
            // The server before the previous one may still be granting.
            Some((known, overlap)) => own.max(overlap.saturating_sub(known.at(now))),
        };
        *self.last.insert((age, overlap))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enter(
        succession: &mut Succession,
        second: u64,
        process: &str,
        arrival: Arrival<'_>,
    ) -> (Age, u64) {
        let now = Moment::from_origin(Duration::from_secs(second));
        let server = Identity {
            process: Some(process.into()),
            ..Identity::default()
        };
        let (age, overlap) = succession.enter(server, Age::since(now), arrival, now);
        (age, overlap.as_secs())
    }

    #[test]
    fn s13_neither_a_reconnect_nor_a_second_change_cuts_an_overlap_short() {
        let servers = &mut Succession::default();
        assert_eq!(enter(servers, 0, "a", Arrival::Moved).1, 10);
        assert_eq!(enter(servers, 100, "b", Arrival::Promoted("b:1")).1, 25);
        assert_eq!(enter(servers, 101, "b", Arrival::Moved).1, 25);
        assert_eq!(enter(servers, 103, "c", Arrival::Moved).1, 22);
        assert_eq!(enter(servers, 120, "d", Arrival::Moved).1, 10);
    }

    #[test]
    fn s13_only_a_redirect_from_the_previous_server_to_the_new_one_shortens_the_overlap() {
        let servers = &mut Succession::default();
        let (a, _) = enter(servers, 0, "a", Arrival::Moved);
        servers.redirected(a, "b:1");
        assert_eq!(enter(servers, 100, "b", Arrival::Promoted("b:1")).1, 10);
        assert_eq!(enter(servers, 101, "b", Arrival::Promoted("b:1")).1, 10);
        servers.redirected(a, "c:1");
        let (c, overlap) = enter(servers, 200, "c", Arrival::Promoted("c:1"));
        assert_eq!(overlap, 25);
        servers.redirected(c, "other:1");
        assert_eq!(enter(servers, 300, "d", Arrival::Promoted("d:1")).1, 25);
    }
}
