//! Reads the last known cluster metadata from a disk, before Raft has started.
//!
//! It replays the snapshot and all later log entries, committed or not. So use the result to find members to ask, and do not
//! treat it as authoritative.

use crate::{log_store::LogStore, snapshot::Applied, state_machine::StateMachine};
use predis_io::Disk;
use predis_meta::ClusterState;
use predis_types::{NodeId, probe::NoProbe};
use std::{collections::BTreeMap, io, sync::Arc};

/// Returns the gRPC addresses of all members that are recorded on the disk, by node id.
///
/// # Errors
/// Fails if the disk cannot be read, or holds data that this release cannot decode.
pub fn last_known_addresses(disk: &Arc<dyn Disk>) -> io::Result<BTreeMap<u64, String>> {
    Ok(replay(disk)?.addresses())
}

/// Returns the cluster metadata that results from everything on the disk.
///
/// # Errors
/// See [`last_known_addresses`].
pub fn last_known_state(disk: &Arc<dyn Disk>) -> io::Result<ClusterState> {
    Ok(ClusterState::clone(&replay(disk)?.state))
}

fn replay(disk: &Arc<dyn Disk>) -> io::Result<Applied> {
    let probe = Arc::new(NoProbe);
    let machine = StateMachine::open(NodeId(0), disk.clone(), probe.clone())?;
    let log = LogStore::new(disk.clone(), probe);
    machine.preview(|from| log.entries(from, u64::MAX))
}
