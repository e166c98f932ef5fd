//! Version 6 is version 7 without last holders and announced stops, byte for byte: `tests/versions.rs` holds it to that.

use super::chain::{Backward, Unsayable, Versioned};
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

impl Backward for V6<ClusterState> {
    type Past = V5<ClusterState>;

    fn backward(&self) -> Result<V5<ClusterState>, Unsayable> {
        if !self.0.libraries.is_empty() {
            return Err(Unsayable("functions"));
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

impl Backward for V6<MetaCommand> {
    type Past = V5<MetaCommand>;

    fn backward(&self) -> Result<V5<MetaCommand>, Unsayable> {
        match &self.0.action {
            Action::ChangeLibraries { .. } => Err(Unsayable("functions")),
            Action::Place { changes }
                if changes.iter().any(|change| matches!(change.kind, PlacementKind::Resume { .. })) =>
            {
                Err(Unsayable("that a partition is resumed"))
            }
            _ => Ok(V5(self.0.clone())),
        }
    }
}
