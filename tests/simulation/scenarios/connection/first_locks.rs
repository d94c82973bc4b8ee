//! The first request of a new client: its round trips, and its connections to distant masters.

use futures::future::join_all;

use crate::engine::clock::now;
use crate::engine::harness::{connections, cycle, kinds, run_script, set_delays};
use crate::workload::client;

#[test]
fn p2_the_first_request_of_a_distant_client_is_granted_over_its_first_connections() {
    for each_way in [20, 60] {
        run_script(async move |world| {
            set_delays(world, [each_way; 3]);
            let clients = Vec::from_iter(kinds().map(|kind| (kind, client::redlock(world, 0))));
            join_all(clients.iter().map(|(kind, redlock)| cycle(*kind, redlock))).await;
            // Connections are numbered as they are made, so a closed one leaves a gap.
            let open = connections(world);
            assert_eq!(open.iter().max(), Some(&(open.len() - 1)));
        });
    }
}

/// TCP, the three of the handshake, and the `SET`. The connection's name must take none.
#[test]
fn the_first_lock_takes_five_round_trips() {
    run_script(async |world| {
        set_delays(world, [50; 3]);
        let began = now();
        let _guard = client::redlock(world, 0).lock("a").await.unwrap();
        assert_eq!((now() - began).as_millis() / 100, 5);
    });
}
