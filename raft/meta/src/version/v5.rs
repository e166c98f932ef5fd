//! Version 5: the encoding of version 6, without function libraries and `PlacementKind::Resume`. Golden files pin the bytes.

use super::chain::{Downgrade, Unsupported, Versioned};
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

impl Downgrade for V5<ClusterState> {
    type Older = v4::ClusterState;

    fn downgrade(&self) -> Result<v4::ClusterState, Unsupported> {
        v4::ClusterState::from_next(&self.0)
    }
}

impl Versioned for V5<MetaCommand> {
    const VERSION: u32 = 5;
    type Previous = v4::MetaCommand;

    fn migrate(previous: v4::MetaCommand) -> Self {
        V5(previous.into_next())
    }
}

impl Downgrade for V5<MetaCommand> {
    type Older = v4::MetaCommand;

    fn downgrade(&self) -> Result<v4::MetaCommand, Unsupported> {
        v4::MetaCommand::from_next(&self.0)
    }
}
