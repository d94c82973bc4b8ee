//! The replies of a sentinel, which follow from the failover plan and the time.

use std::time::Duration;

use super::clock::{ms, now};
use super::server::resp::Reply;
use super::world::World;
use crate::workload::failover_plan::{Kind, NEVER, Plan, SENTINELS, SERVERS};
use crate::workload::setting::Planted;

const HELLO_PERIOD: Duration = ms(2000);
const PING_PERIOD: Duration = ms(1000);
const DOWN_AFTER: Duration = ms(5000);
const PORT: &str = "6379";

/// The reply of the sentinel at this node to a `SENTINEL` command.
pub(crate) fn reply(world: &World, node: usize, words: &[Vec<u8>]) -> Reply {
    let plan = Plan::of_world(world);
    let mut failovers = plan.failovers.iter();
    let known = failovers.rfind(|failover| failover.named[node - SERVERS] <= now());
    let primary = known.map_or(0, |failover| failover.new);
    let entry = |other: usize, field, period| {
        let millis = |time: Duration| Reply::bulk(&time.as_millis().to_string());
        Reply::Map(vec![
            ("ip", Reply::bulk(&format!("m{other}"))),
            ("port", Reply::bulk(PORT)),
            ("runid", Reply::bulk(&format!("{other:040}"))),
            (field, millis(silence(world, node, other, period))),
            ("down-after-milliseconds", millis(DOWN_AFTER)),
        ])
    };
    match &*words[1] {
        b"GET-MASTER-ADDR-BY-NAME" => {
            Reply::Array(vec![Reply::bulk(&format!("m{primary}")), Reply::bulk(PORT)])
        }
        b"SENTINELS" => {
            let peers = SENTINELS.into_iter().filter(|peer| *peer != node);
            let peers = peers.map(|peer| entry(peer, "last-hello-message", HELLO_PERIOD));
            Reply::Array(peers.collect())
        }
        b"REPLICAS" => {
            let replicas = (0..SERVERS).filter(|server| *server != primary);
            let replicas = replicas.map(|server| entry(server, "last-ok-ping-reply", PING_PERIOD));
            Reply::Array(replicas.collect())
        }
        _ => Reply::error("ERR not simulated: this command of sentinels"),
    }
}

/// For how long a sentinel has not heard from a node that it hears once in a period, until a crash
/// or a partition.
fn silence(world: &World, sentinel: usize, other: usize, period: Duration) -> Duration {
    let last = Plan::of_world(world).last();
    let is_cut_off = |node| node == last.old || node == SENTINELS[0];
    let is_lost = match last.kind {
        _ if world.setting.planted == Planted::LyingSentinel => false,
        Kind::Crash => other == last.old,
        Kind::CutOff => is_cut_off(sentinel) != is_cut_off(other),
        Kind::Forced | Kind::Coordinated | Kind::Freeze => false,
    };
    let until = now().min(if is_lost { last.begins } else { NEVER });
    let phase = ms(other as u64 * 700);
    let since_last = (until + phase).as_millis() % period.as_millis();
    now() - until + ms(since_last as u64)
}
