//! Notices cluster nodes that are configured as independent masters.

use redquorum::MasterStates;

use super::text::master_faults;
use crate::exit::Exit;

/// Fails if no quorum is left without such nodes. Each answers `SCAN` with only its own keys, so a
/// listing succeeds, but lacks locks.
pub fn refuse_cluster_nodes(states: &MasterStates) -> Result<(), Exit> {
    let others = states
        .masters()
        .iter()
        .filter(|master| !master.is_cluster_node_used_alone());
    if others.count() < states.needed() {
        return Err(Exit::Unreadable(master_faults(states)));
    }
    Ok(())
}
