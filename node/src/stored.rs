//! What a standalone node's directories say before it boots. The program decides from it whether to import an RDB file.

use crate::{identity::Identity, io::Io};
use predis_io::Pending;
use predis_log::Manifest;
use predis_persistence::append_log;
use predis_persistence::saving::rdb::{self, FileState, RdbPath, node_field_value};
use predis_raft::last_known_state;
use std::io;

/// The state in which the previous process has left a standalone node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredState {
    /// Whether the node has no identity yet.
    pub is_new: bool,
    /// Whether its cluster has other members.
    pub has_other_members: bool,
    /// Whether it has an append-only log, or should have one.
    pub has_log: bool,
    /// Whose the RDB file is.
    pub rdb: FileState,
}

impl StoredState {
    /// Reads the state, and completes a save of `rdb` that a crash has interrupted.
    ///
    /// # Errors
    /// Fails if the RDB file cannot be examined. Other unreadable files are left for the boot to report.
    pub fn read<'a>(io: &'a Io, rdb: &'a RdbPath) -> Pending<'a, io::Result<StoredState>> {
        Box::pin(async move {
            let identity = Identity::load(&*io.disk);
            let is_new = matches!(identity, Ok(None));
            let identity = identity.ok().flatten();
            let state = last_known_state(&io.disk).ok().filter(|state| state.cluster().is_some());
            let has_joined = identity.as_ref().is_some_and(|identity| identity.founded.is_none());
            let has_log = !matches!(Manifest::read(&*io.log_directory).await, Ok(None))
                || matches!(append_log::location(&*io.data_directory).await, Ok(Some(_)));
            let own_name = identity.map(|identity| node_field_value(identity.cluster, identity.node));
            Ok(StoredState {
                is_new,
                has_other_members: state.as_ref().map_or(has_joined, |state| state.nodes().len() > 1),
                has_log: has_log || state.as_ref().is_some_and(append_log::is_enabled),
                rdb: rdb::inspect(&*io.data_directory, rdb, own_name.as_deref()).await?,
            })
        })
    }
}
