//! Version 7: the encoding of version 8, without the actions `SetDiskFailing`, `Depose`, `SetFullCache`, `SetIndex` and
//! `ChangeUsers`, the fields that they set, and `Model::source`. Golden files pin the bytes.

use super::chain::{Downgrade, Unsupported, Versioned};
use super::v6::V6;
use crate::{Action, ClusterState, MetaCommand, PartitionState};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct V7<T>(pub(super) T);

impl Versioned for V7<ClusterState> {
    const VERSION: u32 = 7;
    type Previous = V6<ClusterState>;

    fn migrate(previous: V6<ClusterState>) -> Self {
        V7(previous.0)
    }
}

impl Downgrade for V7<ClusterState> {
    type Older = V6<ClusterState>;

    fn downgrade(&self) -> Result<V6<ClusterState>, Unsupported> {
        let has_history = |partition: &PartitionState| {
            !partition.last_holders.is_empty() || !partition.former_replicas.is_empty()
        };
        if self.0.partitions.iter().any(has_history) {
            return Err(Unsupported("which nodes last held a partition"));
        }
        if self.0.nodes.values().any(|member| member.stopping) {
            return Err(Unsupported("that a node is stopping"));
        }
        Ok(V6(self.0.clone()))
    }
}

impl Versioned for V7<MetaCommand> {
    const VERSION: u32 = 7;
    type Previous = V6<MetaCommand>;

    fn migrate(previous: V6<MetaCommand>) -> Self {
        V7(previous.0)
    }
}

impl Downgrade for V7<MetaCommand> {
    type Older = V6<MetaCommand>;

    fn downgrade(&self) -> Result<V6<MetaCommand>, Unsupported> {
        match &self.0.action {
            Action::Stopping { .. } => Err(Unsupported("that a node is stopping")),
            _ => Ok(V6(self.0.clone())),
        }
    }
}
