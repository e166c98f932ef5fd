//! Metadata versions. Each stored type declares its version number and its predecessor.
//!
//! ```text
//! read:   4 ---migrate--> 5 ---migrate--> 6 ---migrate--> 7 ---migrate--> 8 ---migrate--> 9: ClusterState, MetaCommand
//! write:  4 <-downgrade-- 5 <-downgrade-- 6 <-downgrade-- 7 <-downgrade-- 8 <-downgrade-- 9
//! ```
//! During a rolling upgrade, members of two releases apply the same commands. Anything that all members must read is written in
//! the older version ([`ClusterState::metadata_version`]), and a command must have the same effect as in that version.
//!
//! **To change a stored type** after version 9 is released, add version 10:
//!
//! 1. Move the `impl`s below to `version/v9.rs`. If version 10 only adds optional data, version 9 is a wrapper like `v6`.
//!    Otherwise it needs its own copy of the types, like `v4`, which the older wrappers then wrap.
//! 2. Change the current types, set [`VERSION`] to 10, and add a step to `write_at`.
//! 3. Implement `migrate` from 9 to 10 and `downgrade` from 10 to 9. The latter fails for data that version 9 cannot represent.
//! 4. Give version 10 its own golden files. Never change `tests/golden/encoding/v9`; check it in
//!    `tests/integration/versions.rs`.

mod chain;
mod v4;
mod v5;
mod v6;
mod v7;
mod v8;

pub(crate) use chain::{read, write};

use crate::{Action, ClusterState, MetaCommand, VersionTooOld, limits};
use chain::{Downgrade, Unsupported, Versioned};
use v8::V8;

/// The newest metadata format version that this release writes. It reads this version and all earlier ones.
pub const VERSION: u32 = 9;

/// The oldest metadata format version that this release can write, for members that have not been upgraded.
pub const OLDEST_WRITTEN: u32 = 4;

/// The first version that records [`crate::PartitionState::last_holders`] and [`Action::Stopping`].
pub const HOLDERS_VERSION: u32 = 7;

/// The first version that records [`crate::Acl`] and [`Action::ChangeUsers`].
pub const ACL_VERSION: u32 = 8;

/// The first version that records [`Action::Depose`].
pub const DEPOSE_VERSION: u32 = 8;

/// The first version that records [`Action::SetDiskFailing`].
pub const DISK_HEALTH_VERSION: u32 = 8;

/// The first version that records [`Action::SetFullCache`].
pub const FULL_CACHE_VERSION: u32 = 8;

/// The first version that records [`crate::TenantSettings::objective`], and whose members can read a model with a cost exponent.
pub const MISS_COST_VERSION: u32 = 8;

/// The first version that records [`crate::TenantSettings::cross_slot`], and whose members know PARTITION ACQUIRE.
pub const CROSS_SLOT_VERSION: u32 = 8;

/// The first version that records [`Action::SetIndex`], and whose members know PARTITION SEARCH.
pub const SEARCH_VERSION: u32 = 8;

/// The first version that records [`crate::Model::source`].
pub const MODEL_SOURCE_VERSION: u32 = 8;

/// The first version in which a role's lease can be renewed although the node through which it was taken is down.
pub const ROLE_RENEWAL_VERSION: u32 = 8;

/// The first version whose members lock single keys for a script across slots, and can undo its writes.
pub const KEY_LOCKS_VERSION: u32 = 9;

/// The first version whose members know PARTITION REBUILDS.
pub const REBUILDS_VERSION: u32 = 9;

/// The first version whose members reply LOADING while another loads the snapshot of a Redis.
pub const FOLLOWING_VERSION: u32 = 9;

/// The first version whose Raft leader honours a requested switchover.
pub const SWITCHOVER_REQUEST_VERSION: u32 = 9;

/// The first version whose members record which ACL file they have.
pub const MEMBER_FILES_VERSION: u32 = 9;

/// The first version that records user names which are not [plain](crate::limits::is_plain_user_name).
pub const USER_NAMES_VERSION: u32 = 9;

/// The first version that records [`Action::DropIndexes`], and whose members know FT.AGGREGATE, aliases, GEO fields and all vector
/// types, and allow thousands of indexes.
pub const EXTENDED_SEARCH_VERSION: u32 = 9;

/// Encodes `body` for members that support metadata versions up to `version`.
pub(crate) fn write_at<T>(body: &T, version: u32) -> Result<Vec<u8>, VersionTooOld>
where
    T: Downgrade<Older: Downgrade<Older: Downgrade<Older: Downgrade<Older: Downgrade>>>>,
{
    // `chain::write_at` can downgrade by only one version, so older targets are approached one version at a time.
    if version >= 8 {
        return chain::write_at(body, version);
    }
    let too_old = |Unsupported(what)| VersionTooOld { what, level: version };
    let v8 = body.downgrade().map_err(too_old)?;
    if version == 7 {
        return chain::write_at(&v8, version);
    }
    let v7 = v8.downgrade().map_err(too_old)?;
    if version == 6 {
        return chain::write_at(&v7, version);
    }
    let v6 = v7.downgrade().map_err(too_old)?;
    if version == 5 {
        return chain::write_at(&v6, version);
    }
    chain::write_at(&v6.downgrade().map_err(too_old)?, version)
}

fn ensure_plain_names<'a>(mut names: impl Iterator<Item = &'a String>) -> Result<(), Unsupported> {
    let are_plain = names.all(|name| limits::is_plain_user_name(name));
    are_plain.then_some(()).ok_or(Unsupported("a user name that is long or not ASCII"))
}

impl Versioned for ClusterState {
    const VERSION: u32 = VERSION;
    type Previous = V8<ClusterState>;

    fn migrate(previous: V8<ClusterState>) -> Self {
        previous.0
    }
}

impl Downgrade for ClusterState {
    type Older = V8<ClusterState>;

    fn downgrade(&self) -> Result<V8<ClusterState>, Unsupported> {
        ensure_plain_names(self.users.keys())?;
        Ok(V8(self.clone()))
    }
}

impl Versioned for MetaCommand {
    const VERSION: u32 = VERSION;
    type Previous = V8<MetaCommand>;

    fn migrate(previous: V8<MetaCommand>) -> Self {
        previous.0
    }
}

impl Downgrade for MetaCommand {
    type Older = V8<MetaCommand>;

    fn downgrade(&self) -> Result<V8<MetaCommand>, Unsupported> {
        match &self.action {
            Action::ChangeUsers { users, .. } => ensure_plain_names(users.keys())?,
            Action::DropIndexes { .. } => return Err(Unsupported("that all search indexes are dropped")),
            _ => {}
        }
        Ok(V8(self.clone()))
    }
}
