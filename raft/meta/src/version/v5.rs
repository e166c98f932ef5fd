//! Version 5 is version 6 without libraries and resumed partitions, byte for byte: `tests/versions.rs` holds it to that.

use super::chain::{Backward, Unsayable, Versioned};
use super::v4;
use crate::{ClusterState, MetaCommand};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct V5<T>(pub(super) T);

impl Versioned for V5<ClusterState> {
    const VERSION: u32 = 5;
    type Previous = v4::ClusterState;

    fn migrate(previous: v4::ClusterState) -> Self {
        V5(previous.into_next())
    }
}

impl Backward for V5<ClusterState> {
    type Past = v4::ClusterState;

    fn backward(&self) -> Result<v4::ClusterState, Unsayable> {
        v4::ClusterState::of_next(&self.0)
    }
}

impl Versioned for V5<MetaCommand> {
    const VERSION: u32 = 5;
    type Previous = v4::MetaCommand;

    fn migrate(previous: v4::MetaCommand) -> Self {
        V5(previous.into_next())
    }
}

impl Backward for V5<MetaCommand> {
    type Past = v4::MetaCommand;

    fn backward(&self) -> Result<v4::MetaCommand, Unsayable> {
        v4::MetaCommand::of_next(&self.0)
    }
}
