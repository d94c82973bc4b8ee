//! `redquorum_master_connected` with several clients of one master in a process.
#![cfg(feature = "metrics")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use crate::support::fleet::Fleet;
use crate::support::wait::eventually;
use crate::support::{self, client};

/// Records only that gauge of one master, so it costs the other tests of this process next to nothing.
struct Connected {
    master: String,
    value: Arc<AtomicU64>,
}

impl Recorder for Connected {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let is_ours = || key.labels().any(|label| label.value() == self.master);
        match key.name() {
            "redquorum_master_connected" if is_ours() => Gauge::from_arc(self.value.clone()),
            _ => Gauge::noop(),
        }
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[tokio::test]
async fn p4_a_master_counts_as_connected_after_a_second_client_is_dropped() {
    let mut fleet = Fleet::start(1).await;
    let proxy = fleet.proxies().await.remove(0);
    let value = Arc::new(AtomicU64::new(0));
    let recorder = Connected {
        master: proxy.addr().to_string(),
        value: value.clone(),
    };
    // Global, because the library's own thread sets the gauge.
    metrics::set_global_recorder(recorder).unwrap();
    let gauge = || f64::from_bits(value.load(Ordering::SeqCst));
    let builder = support::builder().masters([proxy.url()]);
    let _first = client::connect(builder.clone()).await;
    let of_first = proxy.open_connections();
    let second = client::connect(builder.clone()).await;
    assert_eq!(gauge(), 1.0);

    drop(second);
    eventually("the second client disconnects", async || {
        proxy.open_connections() == of_first
    })
    .await;
    assert_eq!(gauge(), 1.0);

    fleet[0].kill();
    eventually("the gauge falls to 0", async || gauge() == 0.0).await;
}
