//! The versions of everything that is kept: each kept type knows its number and its predecessor.
//!
//! ```text
//! read:     4 --migrate--> 5 --migrate--> 6 --migrate--> 7: ClusterState, MetaCommand
//! written:  4 <-backward-- 5 <-backward-- 6 <-backward-- 7
//! ```
//! A cluster is upgraded while it runs, so members of two versions apply the same commands: what all of them must read
//! is written in the lower one ([`ClusterState::level`]), and a command does at that level what it does in that version.
//!
//! **To change a kept type** after version 7 is released, which makes version 8:
//!
//! 1. Keep version 7 in `version/v7.rs`, with the `impl`s from below. Where 8 only adds what can be left out, that is a wrapper
//!    as `v6` is. Otherwise it is a self-contained copy of the shapes as `v4` is, which `v5` then wraps.
//! 2. Change the living types. [`VERSION`] becomes 8.
//! 3. Below, `migrate` says what the old is in the new, and `backward` what the new is in the old, if that has words for it.
//! 4. `tests/golden/encoding/v7` stays as it is, for ever, held by `tests/versions.rs`; version 8 gets a folder of its own.

mod chain;
mod v4;
mod v5;
mod v6;

pub(crate) use chain::{read, write};

use crate::{Action, ClusterState, MetaCommand, NotYet, PartitionState};
use chain::{Backward, Unsayable, Versioned};
use v6::V6;

/// The newest version this code writes. It reads this one and all before it.
pub const VERSION: u32 = 7;

/// The oldest version this code writes, for members that read no newer one.
pub const OLDEST_WRITTEN: u32 = 4;

/// The first version that records a partition's last holders, and [`Action::Stopping`].
pub const HOLDERS_VERSION: u32 = 7;

/// Bytes that a member which reads version `level` can read.
pub(crate) fn write_at<T>(body: &T, level: u32) -> Result<Vec<u8>, NotYet>
where
    T: Backward<Past: Backward<Past: Backward>>,
{
    if level >= T::Past::VERSION {
        return chain::write_at(body, level);
    }
    let not_yet = |Unsayable(what)| NotYet { what, level };
    let past = body.backward().map_err(not_yet)?;
    if level >= <T::Past as Backward>::Past::VERSION {
        return chain::write_at(&past, level);
    }
    chain::write_at(&past.backward().map_err(not_yet)?, level)
}

impl Versioned for ClusterState {
    const VERSION: u32 = VERSION;
    type Previous = V6<ClusterState>;

    fn migrate(previous: V6<ClusterState>) -> Self {
        previous.0
    }
}

impl Backward for ClusterState {
    type Past = V6<ClusterState>;

    fn backward(&self) -> Result<V6<ClusterState>, Unsayable> {
        let has_history = |partition: &PartitionState| {
            !partition.last_holders.is_empty() || !partition.former_replicas.is_empty()
        };
        if self.partitions.iter().any(has_history) {
            return Err(Unsayable("which nodes last held a partition"));
        }
        if self.nodes.values().any(|member| member.stopping) {
            return Err(Unsayable("that a node is stopping"));
        }
        Ok(V6(self.clone()))
    }
}

impl Versioned for MetaCommand {
    const VERSION: u32 = VERSION;
    type Previous = V6<MetaCommand>;

    fn migrate(previous: V6<MetaCommand>) -> Self {
        previous.0
    }
}

impl Backward for MetaCommand {
    type Past = V6<MetaCommand>;

    fn backward(&self) -> Result<V6<MetaCommand>, Unsayable> {
        match &self.action {
            Action::Stopping { .. } => Err(Unsayable("that a node is stopping")),
            _ => Ok(V6(self.clone())),
        }
    }
}
