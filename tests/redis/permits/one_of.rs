//! Permits that the tasks of several processes want.

use crate::support;

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use support::crowd::connected;
use support::fleet::Fleet;
use support::wait::eventually;
use tokio::time::sleep;

const PERMITS: usize = 10;
const TASKS: usize = 40;

#[tokio::test]
async fn s18_every_task_gets_a_permit_of_its_own_while_masters_are_killed() {
    let _peace = support::machine::busy().await;
    let mut fleet = Fleet::start(3).await;
    let processes = join_all((0..4).map(|_| connected(&fleet))).await;
    let is_in_use = [const { Cell::new(false) }; PERMITS];
    let turns = [const { Cell::new(0) }; TASKS];
    let work = async |task: usize| loop {
        let request = processes[task % 4].lock("gpu").one_of(PERMITS);
        let permit = request.await.unwrap();
        assert!(!is_in_use[permit.number()].replace(true), "a number twice");
        sleep(Duration::from_millis(20)).await;
        is_in_use[permit.number()].set(false);
        turns[task].update(|turns| turns + 1);
    };
    // After two turns each, no permit that was granted before is still held.
    let all_have_turns = async || {
        turns.iter().for_each(|turns| turns.set(0));
        let have_had = async || turns.iter().all(|turns| turns.get() >= 2);
        eventually("each task has its turns", Duration::from_secs(15), have_had).await;
    };
    let kill_each = async {
        for master in fleet.iter_mut() {
            all_have_turns().await;
            master.kill();
            all_have_turns().await;
            master.restart().await;
        }
    };
    tokio::select! {
        _ = join_all((0..TASKS).map(&work)) => unreachable!("the tasks never end"),
        () = kill_each => {}
    }
}
