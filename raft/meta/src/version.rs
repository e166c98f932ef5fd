//! The versions of everything that is kept: each kept type knows its number and its predecessor.
//!
//! ```text
//! read:     4 --migrate--> 5 --migrate--> 6 --migrate--> 7 --migrate--> 8: ClusterState, MetaCommand
//! written:  4 <-backward-- 5 <-backward-- 6 <-backward-- 7 <-backward-- 8
//! ```
//! A cluster is upgraded while it runs, so members of two versions apply the same commands: what all of them must read
//! is written in the lower one ([`ClusterState::level`]), and a command does at that level what it does in that version.
//!
//! **To change a kept type** after version 8 is released, which makes version 9:
//!
//! 1. Keep version 8 in `version/v8.rs`, with the `impl`s from below. Where 9 only adds what can be left out, that is a wrapper
//!    as `v6` is. Otherwise it is a self-contained copy of the shapes as `v4` is, which `v5` then wraps.
//! 2. Change the living types. [`VERSION`] becomes 9, and `write_at` gets one more step.
//! 3. Below, `migrate` says what the old is in the new, and `backward` what the new is in the old, if that has words for it.
//! 4. `tests/golden/encoding/v8` stays as it is, for ever, held by `tests/versions.rs`; version 9 gets a folder of its own.

mod chain;
mod v4;
mod v5;
mod v6;
mod v7;

pub(crate) use chain::{read, write};

use crate::{Action, ClusterState, MetaCommand, NotYet};
use chain::{Backward, Unsayable, Versioned};
use v7::V7;

/// The newest version this code writes. It reads this one and all before it.
pub const VERSION: u32 = 8;

/// The oldest version this code writes, for members that read no newer one.
pub const OLDEST_WRITTEN: u32 = 4;

/// The first version that records a partition's last holders, and [`Action::Stopping`].
pub const HOLDERS_VERSION: u32 = 7;

/// The first version that records [`Action::Depose`].
pub const DEPOSE_VERSION: u32 = 8;

/// The first version that records [`Action::SetDiskFailing`].
pub const DISK_HEALTH_VERSION: u32 = 8;

/// The first version that records [`Action::SetFullCache`].
pub const FULL_CACHE_VERSION: u32 = 8;

/// The first version that records [`crate::Model::source`].
pub const MODEL_SOURCE_VERSION: u32 = 8;

/// Bytes that a member which reads version `level` can read.
pub(crate) fn write_at<T>(body: &T, level: u32) -> Result<Vec<u8>, NotYet>
where
    T: Backward<Past: Backward<Past: Backward<Past: Backward>>>,
{
    // `chain::write_at` goes back by at most one version.
    if level >= 7 {
        return chain::write_at(body, level);
    }
    let not_yet = |Unsayable(what)| NotYet { what, level };
    let v7 = body.backward().map_err(not_yet)?;
    if level == 6 {
        return chain::write_at(&v7, level);
    }
    let v6 = v7.backward().map_err(not_yet)?;
    if level == 5 {
        return chain::write_at(&v6, level);
    }
    chain::write_at(&v6.backward().map_err(not_yet)?, level)
}

impl Versioned for ClusterState {
    const VERSION: u32 = VERSION;
    type Previous = V7<ClusterState>;

    fn migrate(previous: V7<ClusterState>) -> Self {
        previous.0
    }
}

impl Backward for ClusterState {
    type Past = V7<ClusterState>;

    fn backward(&self) -> Result<V7<ClusterState>, Unsayable> {
        if self.nodes.values().any(|member| member.disk_failing) {
            return Err(Unsayable("that a node's disk is failing"));
        }
        if self.tenants.values().any(|tenant| tenant.full_cache) {
            return Err(Unsayable("that a tenant is a full cache"));
        }
        if self.models.values().any(|model| !model.source.is_empty()) {
            return Err(Unsayable("the source of a model"));
        }
        Ok(V7(self.clone()))
    }
}

impl Versioned for MetaCommand {
    const VERSION: u32 = VERSION;
    type Previous = V7<MetaCommand>;

    fn migrate(previous: V7<MetaCommand>) -> Self {
        previous.0
    }
}

impl Backward for MetaCommand {
    type Past = V7<MetaCommand>;

    fn backward(&self) -> Result<V7<MetaCommand>, Unsayable> {
        match &self.action {
            Action::Depose { .. } => Err(Unsayable("that a primary is deposed")),
            Action::SetDiskFailing { .. } => Err(Unsayable("that a node's disk is failing")),
            Action::SetFullCache { .. } => Err(Unsayable("that a tenant is a full cache")),
            Action::AddModel { source, .. } if !source.is_empty() => Err(Unsayable("the source of a model")),
            _ => Ok(V7(self.clone())),
        }
    }
}
