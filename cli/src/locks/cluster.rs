//! Notices cluster nodes that are configured as independent masters.

use redquorum::{Fault, MasterState, MasterStates};

use super::text::master_faults;
use crate::exit::Exit;

/// Fails if no quorum is left without such nodes. Each answers `SCAN` with only its own keys, so a
/// listing succeeds, but lacks locks.
pub fn refuse_cluster_nodes(states: &MasterStates) -> Result<(), Exit> {
    let others = states.masters().iter().filter(|master| !is_node(master));
    if others.count() < states.needed() {
        return Err(Exit::Unreadable(master_faults(states)));
    }
    Ok(())
}

fn is_node(master: &MasterState) -> bool {
    matches!(&master.fault, Some(Fault::Unusable { cause, .. }) if cause.contains("node of a cluster"))
}
