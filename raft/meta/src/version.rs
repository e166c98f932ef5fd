//! The versions of everything that is kept: each kept type knows its number and its predecessor.
//!
//! ```text
//! read:     4 --migrate--> 5 --migrate--> 6: ClusterState, MetaCommand
//! written:  4 <-backward-- 5 <-backward-- 6
//! ```
//! A cluster is upgraded while it runs, so members of two versions apply the same commands: what all of them must read
//! is written in the lower one ([`ClusterState::level`]), and a command does at that level what it does in that version.
//!
//! **To change a kept type**, which makes version 7:
//!
//! 1. Keep version 6 in `version/v6.rs`, with the `impl`s from below. Where 7 only adds what can be left out, that is a wrapper
//!    as `v5` is. Otherwise it is a self-contained copy of the shapes as `v4` is, which `v5` then wraps.
//! 2. Change the living types. [`VERSION`] becomes 7, [`OLDEST_WRITTEN`] 5.
//! 3. Below, `migrate` says what the old is in the new, and `backward` what the new is in the old, if that has words for it.
//! 4. `tests/golden/encoding/v6` stays as it is, for ever, held by `tests/versions.rs`; version 7 gets a folder of its own.

mod chain;
mod v4;
mod v5;

pub(crate) use chain::{read, write};

use crate::{Action, ClusterState, MetaCommand, NotYet, PlacementKind};
use chain::{Backward, Unsayable, Versioned};
use v5::V5;

/// The newest version this code writes. It reads this one and all before it.
pub const VERSION: u32 = 6;

/// The oldest version this code writes, for members that read no newer one.
pub const OLDEST_WRITTEN: u32 = 4;

/// Bytes that whoever reads version `level` can read.
pub(crate) fn write_at<T: Backward<Past: Backward>>(body: &T, level: u32) -> Result<Vec<u8>, NotYet> {
    if level >= T::Past::VERSION {
        return chain::write_at(body, level);
    }
    chain::write_at(&body.backward().map_err(|Unsayable(what)| NotYet { what, level })?, level)
}

impl Versioned for ClusterState {
    const VERSION: u32 = VERSION;
    type Previous = V5<ClusterState>;

    fn migrate(previous: V5<ClusterState>) -> Self {
        previous.0
    }
}

impl Backward for ClusterState {
    type Past = V5<ClusterState>;

    fn backward(&self) -> Result<V5<ClusterState>, Unsayable> {
        if !self.libraries.is_empty() {
            Err(Unsayable("which functions there are"))
        } else {
            Ok(V5(self.clone()))
        }
    }
}

impl Versioned for MetaCommand {
    const VERSION: u32 = VERSION;
    type Previous = V5<MetaCommand>;

    fn migrate(previous: V5<MetaCommand>) -> Self {
        previous.0
    }
}

impl Backward for MetaCommand {
    type Past = V5<MetaCommand>;

    fn backward(&self) -> Result<V5<MetaCommand>, Unsayable> {
        match &self.action {
            Action::ChangeLibraries { .. } => Err(Unsayable("which functions there are")),
            Action::Place { changes }
                if changes.iter().any(|change| matches!(change.kind, PlacementKind::Resume { .. })) =>
            {
                Err(Unsayable("that a partition is resumed"))
            }
            _ => Ok(V5(self.clone())),
        }
    }
}
