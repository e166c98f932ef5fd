//! Version 6: the encoding of version 7, without `last_holders`, `former_replicas` and `Stopping`. Golden files pin the bytes.

use super::chain::{Downgrade, Unsupported, Versioned};
use super::v5::V5;
use crate::{Action, ClusterState, MetaCommand, PlacementKind};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct V6<T>(pub(super) T);

impl Versioned for V6<ClusterState> {
    const VERSION: u32 = 6;
    type Previous = V5<ClusterState>;

    fn migrate(previous: V5<ClusterState>) -> Self {
        V6(previous.0)
    }
}

impl Downgrade for V6<ClusterState> {
    type Older = V5<ClusterState>;

    fn downgrade(&self) -> Result<V5<ClusterState>, Unsupported> {
        if !self.0.libraries.is_empty() {
            return Err(Unsupported("functions"));
        }
        Ok(V5(self.0.clone()))
    }
}

impl Versioned for V6<MetaCommand> {
    const VERSION: u32 = 6;
    type Previous = V5<MetaCommand>;

    fn migrate(previous: V5<MetaCommand>) -> Self {
        V6(previous.0)
    }
}

impl Downgrade for V6<MetaCommand> {
    type Older = V5<MetaCommand>;

    fn downgrade(&self) -> Result<V5<MetaCommand>, Unsupported> {
        match &self.0.action {
            Action::ChangeLibraries { .. } => Err(Unsupported("functions")),
            Action::Place { changes }
                if changes.iter().any(|change| matches!(change.kind, PlacementKind::Resume { .. })) =>
            {
                Err(Unsupported("that a partition is resumed"))
            }
            _ => Ok(V5(self.0.clone())),
        }
    }
}
