//! An application that uses each master with a memory limit as its cache, and keeps it full.

use crate::engine::clock::now;
use crate::engine::master::Master;
use crate::engine::network::Health;
use crate::engine::server::Policy;
use crate::engine::world::World;

/// How many entries fill a server.
const ENTRIES: usize = 128;

/// The time between two writes, in milliseconds. So a cache turns over within 640 ms.
const PERIOD: u32 = 5;

/// Called at each tick. The run fails if a write is refused for lack of memory.
pub(crate) fn tick(world: &World, master: &Master) {
    if !world.setting.has_application
        || !now().subsec_millis().is_multiple_of(PERIOD)
        || world.network().master(master.index) != Health::Up
    {
        return;
    }
    let mut server = master.server();
    let primary_limit = server.options.max_memory;
    let Some(limit) = primary_limit.filter(|_| !server.replication.is_replica) else {
        return;
    };
    let size = limit / ENTRIES;
    // A cache that is empty or has shrunk is filled at once.
    let missing = (limit.saturating_sub(server.used_memory()) / size).saturating_sub(1);
    // With a hidden policy, evictions before the ledger's birth start a quarantine that no fault
    // explains. `scenarios/eviction/` tests that by itself.
    let may_evict = server.options.policy != Policy::Hidden || server.store.ledger().is_some();
    let writes = missing + usize::from(may_evict);
    let is_refused = !(0..writes).all(|_| server.write_to_cache(size));
    let ledger = server.store.ledger_bytes();
    drop(server);
    master.notify(world);
    if is_refused {
        world.breaks(format!(
            "m{} refused the application's write, and its ledger takes {ledger} of {limit} bytes",
            master.index
        ));
    }
}
