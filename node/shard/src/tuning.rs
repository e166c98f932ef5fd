//! The settings that affect what commands reply: Redis's parameters for its data structures, and the limits on collections.
//! All shards of a node share them.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering::Relaxed};

use predis_types::{Database, TenantId};

use crate::collection::{Limit, Limits};
use crate::types::Kind;

/// The values in force; none is negative.
#[derive(Debug)]
pub struct Tuning {
    /// A HyperLogLog that would be longer is dense.
    pub hll_sparse_max_bytes: AtomicI64,
    /// Trimming with `~` removes a multiple of so many entries of a stream.
    pub stream_node_max_entries: AtomicI64,
    /// How many databases clients may use, at most [`Database::COUNT`].
    pub databases: AtomicI64,
    /// Whether every member of the cluster can back up and restore collections that do not fit into one change.
    allows_large_collections: AtomicBool,
    /// The metadata version of the oldest member. A shard outside a cluster has no such limit.
    metadata_version: AtomicU32,
    base_limit: Limit,
    /// Whether the default tenant's keys are a replica of a Redis.
    follows_redis: AtomicBool,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning::with_base_limit(Limit::BASE)
    }
}

impl Tuning {
    /// The first version of the cluster metadata in which a collection may be larger than one change.
    pub const LARGE_COLLECTIONS_VERSION: u32 = 7;

    /// The first version of the cluster metadata whose members can apply effects that are not [absolute](crate::Effect::is_absolute).
    pub const RELATIVE_EFFECTS_VERSION: u32 = 9;

    /// Creates the default settings, with all limits on collections derived from `base_limit`. Tests use a small one.
    pub fn with_base_limit(base_limit: Limit) -> Tuning {
        Tuning {
            hll_sparse_max_bytes: 3000.into(),
            stream_node_max_entries: 100.into(),
            databases: (Database::COUNT as i64).into(),
            allows_large_collections: false.into(),
            metadata_version: u32::MAX.into(),
            base_limit,
            follows_redis: false.into(),
        }
    }

    /// Returns the database with this number, if clients may use it.
    pub fn database(&self, number: i64) -> Option<Database> {
        Database::new(number).filter(|_| number < self.databases.load(Relaxed))
    }

    /// Records the metadata version of the oldest cluster member.
    pub fn set_metadata_version(&self, version: u32) {
        self.allows_large_collections.store(version >= Tuning::LARGE_COLLECTIONS_VERSION, Relaxed);
        self.metadata_version.store(version, Relaxed);
    }

    /// Returns true if every member of the cluster can apply renames, conversions and swaps.
    pub(crate) fn allows_relative_effects(&self) -> bool {
        self.metadata_version.load(Relaxed) >= Tuning::RELATIVE_EFFECTS_VERSION
    }

    /// Rejects a type that a member of the cluster does not know.
    pub(crate) fn ensure_known(&self, kind: Kind) -> Result<(), String> {
        kind.ensure_known(self.metadata_version.load(Relaxed))
    }

    /// Records whether the default tenant's keys are a replica of a Redis.
    pub fn set_follows_redis(&self, follows: bool) {
        self.follows_redis.store(follows, Relaxed);
    }

    /// Returns true if the tenant's keys are a replica of a Redis. Expired keys are then hidden, and only that Redis removes them.
    #[inline]
    pub fn follows_redis(&self, tenant: TenantId) -> bool {
        self.follows_redis.load(Relaxed) && tenant == TenantId::default()
    }

    /// Returns the limits on collections that are in force.
    #[inline]
    pub(crate) fn limits(&self) -> Limits {
        Limits { base: self.base_limit, allows_large: self.allows_large_collections.load(Relaxed) }
    }
}
