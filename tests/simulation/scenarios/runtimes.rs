//! A drain reports a section that was dropped when its runtime ended (P4).

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;

use crate::checks::drain;
use crate::engine::clock::ms;
use crate::engine::process::DropOrder;
use crate::engine::world::World;
use crate::scenarios::release_order::{FAULT, leaves_no_key, two_sets};
use crate::workload::client;

#[test]
fn p4_a_drain_reports_the_section_that_a_runtime_dropped() {
    for (order, abandoned) in [(DropOrder::TasksFirst, 0), (DropOrder::ConnectionsFirst, 1)] {
        let kept = Rc::new(Cell::new(None));
        let keep = kept.clone();
        let holding = |world: Rc<World>| async move {
            let redlock = client::redlock(&world, 0);
            keep.set(Some(redlock.clone()));
            let section = async |_| {
                let _running = drain::Running::begin(&world, 0);
                pending().await
            };
            redlock.lock("a").hold(section).await.unwrap()
        };
        let (world, mut scheduler) = two_sets();
        scheduler.start(0, holding(world.clone()));
        scheduler.run_until(FAULT).unwrap();
        let (report, mut reported) = tokio::sync::oneshot::channel();
        let same_world = world.clone();
        scheduler.replace_runtime(0, order, async move {
            let redlock = kept.take().unwrap();
            report
                .send(drain::run(&same_world, &redlock, 0, ms(2000)).await)
                .unwrap();
            pending().await
        });
        assert_eq!(leaves_no_key(&world, &mut scheduler), Ok(()));
        let error = reported.try_recv().unwrap().err();
        assert_eq!(error.map_or(0, |error| error.abandoned), abandoned);
    }
}
