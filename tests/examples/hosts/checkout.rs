//! The checkout passes the same tests under actix-web as under axum.
//!
//! Every charge must be stored, also after timeouts, resets and a stop.

use rustix::process::Signal;

use super::host;
use crate::checkout::{Build, Shop, checkout_tests};
use crate::masters::Masters;

mod actix {
    super::checkout_tests!(super::Build::Host("checkout-actix"), #[ignore = "make test-hosts"]);
}

/// The other tests of the axum checkout run on the workspace's build.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-hosts"]
async fn under_axum_charges_are_stored_after_timeouts_resets_and_a_stop() {
    let axum = Build::Host("checkout-axum");
    crate::checkout::charges_are_stored_after_timeouts_resets_and_a_stop(axum).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-hosts"]
async fn a_drain_after_the_stop_of_actix_reports_the_dropped_sections() {
    let masters = Masters::start(&[]).await;
    for signal in [Signal::TERM, Signal::INT] {
        let mut command = host("late-drain");
        command.env("REDQUORUM_MASTERS", masters.fleet.urls().join(","));
        let mut shop = Shop::start(&mut command).await;
        for way in ["spawned", "local"] {
            assert_eq!(shop.post(way.to_owned()).await.0, 200);
        }
        shop.program.signal(signal);
        assert_eq!(shop.program.exit().await.code(), Some(1));
        assert_eq!(shop.log.count("a runtime ended, and dropped a section"), 2);
        assert_eq!(shop.log.count("dropped unfinished sections (2)"), 1);
    }
}
