//! Where members were, by what a disk holds: read before its own member runs.
//!
//! The snapshot and the whole log behind it, committed or not. Good for asking somebody, not for deciding.

use crate::{disk::Disk, log_store::LogStore, snapshot::Applied, state_machine::StateMachine};
use predis_meta::ClusterState;
use predis_types::{NodeId, probe::NoProbe};
use std::{collections::BTreeMap, io, sync::Arc};

/// The gRPC addresses of all members that the disk knows, by node id.
///
/// # Errors
/// When the disk cannot be read, or holds what this version does not read.
pub fn last_known(disk: &Arc<dyn Disk>) -> io::Result<BTreeMap<u64, String>> {
    Ok(replay(disk)?.addresses())
}

/// Returns the cluster metadata that results from everything on the disk.
///
/// # Errors
/// As [`last_known`].
pub fn last_known_state(disk: &Arc<dyn Disk>) -> io::Result<ClusterState> {
    Ok(ClusterState::clone(&replay(disk)?.state))
}

fn replay(disk: &Arc<dyn Disk>) -> io::Result<Applied> {
    let probe = Arc::new(NoProbe);
    let machine = StateMachine::open(NodeId(0), disk.clone(), probe.clone())?;
    let log = LogStore::new(NodeId(0), disk.clone(), probe);
    machine.foresee(|from| log.entries(from, u64::MAX))
}
