//! Tenants, which are namespaces of keys, and their settings.
//!
//! The nodes check whether an eviction policy exists, because different releases may support different policies.

use crate::string_enum::string_enum;
use predis_types::TenantId;
use serde::{Deserialize, Serialize};

string_enum! {
    /// How a tenant's keys are distributed over partitions. It is fixed when the tenant is created.
    TenantPlacement: "placement" {
        /// Keys are distributed over all partitions by hash slot.
        Spread = "spread",
        /// All keys are in one partition, for applications that use multi-key transactions and scripts.
        Colocated = "colocated",
    }
}

string_enum! {
    /// When a write is acknowledged.
    Ack: "ack" {
        /// A write is acknowledged as soon as the primary has executed it.
        Async = "async",
        /// A write is acknowledged once every in-sync replica has it.
        Quorum = "quorum",
    }
}

string_enum! {
    /// What learned eviction optimizes for a tenant.
    TenantObjective: "objective" {
        /// The time that misses cost the application. Where all cost the same, that is the same as hits.
        OriginTime = "origin-time",
        /// The hit ratio, whatever misses cost.
        Hits = "hits",
    }
}

impl TenantObjective {
    /// The objective of a tenant that has not chosen one.
    pub const DEFAULT: TenantObjective = TenantObjective::OriginTime;

    fn or_default() -> TenantObjective {
        TenantObjective::DEFAULT
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == TenantObjective::DEFAULT
    }
}

string_enum! {
    /// Whether the proxy endpoint executes a tenant's commands and scripts whose keys are in several slots.
    CrossSlot: "cross-slot setting" {
        /// It executes them under key locks, unless the tenant's writes are acknowledged by quorum.
        On = "on",
        /// It replies CROSSSLOT.
        Off = "off",
    }
}

impl CrossSlot {
    /// The setting of a tenant that has not chosen one.
    pub const DEFAULT: CrossSlot = CrossSlot::On;

    fn or_default() -> CrossSlot {
        CrossSlot::DEFAULT
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == CrossSlot::DEFAULT
    }
}

/// A tenant's mutable settings. An update replaces all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TenantSettings {
    /// Whether the tenant's writes wait for the in-sync replicas before they are acknowledged.
    pub ack: Ack,
    /// The lower-case name of the eviction policy.
    pub policy: String,
    /// The memory budget on each node, in bytes. With `None`, the tenant shares the node's unreserved memory.
    pub memory_bytes: Option<u64>,
    /// The maximum number of commands per second on each node, or `None` for no limit.
    pub max_ops_per_second: Option<u64>,
    /// The maximum number of connections to each node. With `None`, only the node's own limit applies.
    pub max_connections: Option<u64>,
    /// What learned eviction optimizes. Any but the default needs [`crate::MISS_COST_VERSION`].
    #[serde(default = "TenantObjective::or_default", skip_serializing_if = "TenantObjective::is_default")]
    pub objective: TenantObjective,
    /// Whether commands and scripts may cross slots. Any but the default needs [`crate::CROSS_SLOT_VERSION`].
    #[serde(default = "CrossSlot::or_default", skip_serializing_if = "CrossSlot::is_default")]
    pub cross_slot: CrossSlot,
}

impl TenantSettings {
    /// Returns settings without a memory budget or quotas.
    pub fn unlimited(ack: Ack, policy: &str) -> TenantSettings {
        let policy = policy.to_owned();
        TenantSettings {
            ack,
            policy,
            memory_bytes: None,
            max_ops_per_second: None,
            max_connections: None,
            objective: TenantObjective::DEFAULT,
            cross_slot: CrossSlot::DEFAULT,
        }
    }
}

/// A namespace of keys, with its own settings and users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tenant {
    /// The tenant's id, which is never reused after it is removed.
    pub id: TenantId,
    /// The tenant's name, unique in the cluster.
    pub name: String,
    /// How the tenant's keys are distributed over partitions.
    pub placement: TenantPlacement,
    /// The mutable settings.
    pub settings: TenantSettings,
    /// When the tenant was created, in milliseconds since the Unix epoch.
    pub created_at_ms: u64,
    /// Whether the tenant's writes have caused evictions, and it has not been well below its memory budget since. Such a tenant
    /// has no free memory, so nodes may evict its keys to make space for replicas after a failure or during an upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub full_cache: bool,
}

/// The parameters for creating a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewTenant {
    /// The new tenant's id, which must equal [`crate::ClusterState::next_tenant_id`]. A new cluster's default tenant has id 0.
    pub id: TenantId,
    /// The name: 1 to 64 bytes of letters, digits, `.`, `_`, `-`.
    pub name: String,
    /// How the tenant's keys are distributed over partitions.
    pub placement: TenantPlacement,
    /// The initial settings.
    pub settings: TenantSettings,
}

impl NewTenant {
    /// Returns the stored form of a tenant that is created at `at_ms`.
    pub(crate) fn into_tenant(self, at_ms: u64) -> Tenant {
        Tenant {
            id: self.id,
            name: self.name,
            placement: self.placement,
            settings: self.settings,
            created_at_ms: at_ms,
            full_cache: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ack_round_trips_and_a_parse_error_lists_the_valid_values() {
        for ack in [Ack::Async, Ack::Quorum] {
            assert_eq!(ack.to_string().parse::<Ack>().unwrap(), ack);
        }
        let error = "fast".parse::<Ack>().unwrap_err();
        assert_eq!(error, "ack must be one of async quorum, got \"fast\"");
    }
}
