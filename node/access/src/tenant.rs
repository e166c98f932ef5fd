//! A tenant's state on this node: its placement, and its quotas on connections and on commands per second.
//!
//! Each node enforces the quotas separately, with its own counts. Memory limits are enforced by the engine.

use predis_meta::{Ack, CROSS_SLOT_VERSION, CrossSlot, Tenant, TenantPlacement, TenantSettings};
use predis_router::colocated_partition;
use predis_types::{PartitionCount, PartitionId, TenantId, lock};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

/// The stored value of a quota that is not set.
const UNLIMITED: u64 = u64::MAX;

/// A tenant's placement, quotas and usage on this node. All connections of the tenant share it.
pub struct TenantState {
    /// The tenant's id.
    pub id: TenantId,
    /// The tenant's name.
    pub name: String,
    /// The partition that holds all of the tenant's keys, if the tenant is colocated or the cluster has only one
    /// partition.
    pub colocated: Option<PartitionId>,
    may_cross_slots: AtomicBool,
    max_connections: AtomicU64,
    connections: AtomicU64,
    internal_connections: AtomicU64,
    max_ops_per_second: AtomicU64,
    bucket: Mutex<TokenBucket>,
}

/// The rate limiter for commands. It refills at the rate of the quota and holds at most one second's worth.
struct TokenBucket {
    /// The available budget in millionths of a command, so that a refill loses nothing to rounding.
    micro_ops: u64,
    /// The time of the last refill, in microseconds of the monotonic clock.
    refilled_at_us: u64,
}

/// The error for a tenant that has exceeded a quota.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OverQuota {
    /// The named tenant has reached its maximum number of connections.
    #[error("ERR max number of clients of tenant '{0}' reached")]
    Connections(String),
    /// The named tenant has exceeded the given number of commands per second.
    #[error("BUSY tenant '{0}' is over its limit of {1} operations per second")]
    Operations(String, u64),
}

impl TenantState {
    /// Creates the state for clients that belong to no tenant and have no keys. No real tenant has its id.
    pub fn without_keys(name: &str) -> TenantState {
        TenantState::unlimited(TenantId(u32::MAX), name, None)
    }

    /// Creates the state of a tenant, with no limits set yet. `partitions` is the cluster's partition count, if known.
    pub fn new(tenant: &Tenant, partitions: Option<PartitionCount>) -> TenantState {
        let is_colocated = tenant.placement == TenantPlacement::Colocated;
        let colocated = partitions
            .filter(|count| is_colocated || count.get() == 1)
            .map(|count| colocated_partition(tenant.id, count));
        TenantState::unlimited(tenant.id, &tenant.name, colocated)
    }

    fn unlimited(id: TenantId, name: &str, colocated: Option<PartitionId>) -> TenantState {
        TenantState {
            id,
            name: name.to_owned(),
            colocated,
            may_cross_slots: AtomicBool::new(false),
            max_connections: AtomicU64::new(UNLIMITED),
            connections: AtomicU64::new(0),
            internal_connections: AtomicU64::new(0),
            max_ops_per_second: AtomicU64::new(UNLIMITED),
            // The bucket starts full: the first refill clamps this value to the capacity.
            bucket: Mutex::new(TokenBucket { micro_ops: u64::MAX, refilled_at_us: 0 }),
        }
    }

    /// Updates the quotas from the tenant's settings. Existing connections stay open even if they exceed the new limit.
    pub(super) fn set_limits(&self, settings: &TenantSettings) {
        self.max_connections.store(settings.max_connections.unwrap_or(UNLIMITED), Relaxed);
        self.max_ops_per_second.store(settings.max_ops_per_second.unwrap_or(UNLIMITED), Relaxed);
    }

    /// Updates [`TenantState::may_cross_slots`]. A quorum tenant may not, because a failure can leave half of an operation applied.
    pub(super) fn set_cross_slot(&self, settings: &TenantSettings, metadata_version: u32) {
        let is_allowed = settings.cross_slot == CrossSlot::On
            && settings.ack == Ack::Async
            && metadata_version >= CROSS_SLOT_VERSION
            && self.colocated.is_none();
        self.may_cross_slots.store(is_allowed, Relaxed);
    }

    /// Returns true if the proxy endpoint executes the tenant's commands and scripts across slots under locks.
    pub fn may_cross_slots(&self) -> bool {
        self.may_cross_slots.load(Relaxed)
    }

    /// Returns the number of connections that count against the tenant's limit on this node.
    pub fn connections(&self) -> u64 {
        self.connections.load(Relaxed)
    }

    fn counter(&self, class: ConnectionClass) -> &AtomicU64 {
        if class.is_internal() { &self.internal_connections } else { &self.connections }
    }

    /// Counts one more connection until the returned permit is dropped.
    ///
    /// # Errors
    /// [`OverQuota::Connections`] if the tenant has reached its limit.
    pub fn acquire_connection(
        self: &Arc<Self>,
        class: ConnectionClass,
    ) -> Result<ConnectionPermit, OverQuota> {
        let limit = class.limit(self.max_connections.load(Relaxed));
        let acquired =
            self.counter(class).try_update(Relaxed, Relaxed, |count| (count < limit).then_some(count + 1));
        match acquired {
            Ok(_) => Ok(ConnectionPermit(self.clone(), class)),
            Err(_) => Err(OverQuota::Connections(self.name.clone())),
        }
    }

    /// Returns true if the tenant has a rate limit.
    #[inline]
    pub fn has_rate_limit(&self) -> bool {
        self.max_ops_per_second.load(Relaxed) != UNLIMITED
    }

    /// Counts one command against the rate limit. `now_us` is the time on the node's monotonic clock.
    ///
    /// # Errors
    /// [`OverQuota::Operations`] if the tenant has exceeded its rate.
    #[inline]
    pub fn admit(&self, now_us: u64) -> Result<(), OverQuota> {
        let limit = self.max_ops_per_second.load(Relaxed);
        if limit == UNLIMITED { Ok(()) } else { self.take_token(limit, now_us) }
    }

    /// Refills the bucket at `limit` commands per second and takes one command from it. This is not inlined, so that
    /// [`Self::admit`] stays small for tenants without a limit.
    #[inline(never)]
    fn take_token(&self, limit: u64, now_us: u64) -> Result<(), OverQuota> {
        const MICRO_OPS_PER_OP: u64 = 1_000_000;
        let mut bucket = lock(&self.bucket);
        let capacity = limit.saturating_mul(MICRO_OPS_PER_OP);
        let elapsed_us = now_us.saturating_sub(bucket.refilled_at_us);
        bucket.micro_ops = bucket.micro_ops.saturating_add(elapsed_us.saturating_mul(limit)).min(capacity);
        bucket.refilled_at_us = bucket.refilled_at_us.max(now_us);
        match bucket.micro_ops.checked_sub(MICRO_OPS_PER_OP) {
            Some(remaining) => {
                bucket.micro_ops = remaining;
                Ok(())
            }
            None => Err(OverQuota::Operations(self.name.clone(), limit)),
        }
    }
}

/// Counts one connection against its tenant's quota until it is dropped.
pub struct ConnectionPermit(Arc<TenantState>, ConnectionClass);

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.0.counter(self.1).fetch_sub(1, Relaxed);
    }
}

/// Who has opened a connection. The classes are limited separately, so that neither can lock the other out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionClass {
    /// A client.
    Client,
    /// A member's proxy, for its own clients.
    Internal {
        /// The size of the cluster.
        members: u16,
    },
}

impl ConnectionClass {
    /// The connections to each node that one client of a proxy may need: one that watches keys, and one that locks them.
    const PER_CLIENT: u64 = 2;

    /// An allowance for the connections that a proxy shares between its clients.
    const SHARED: u64 = 16;

    /// Returns true for a proxy's connection.
    pub fn is_internal(self) -> bool {
        self != ConnectionClass::Client
    }

    /// Returns how many connections of this class may be open, if each node admits `max_clients`.
    pub fn limit(self, max_clients: u64) -> u64 {
        match self {
            ConnectionClass::Client => max_clients,
            ConnectionClass::Internal { members } => max_clients
                .saturating_mul(Self::PER_CLIENT)
                .saturating_add(Self::SHARED)
                .saturating_mul(members.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_meta::{Ack, NewTenant};

    fn tenant_state(max_ops_per_second: Option<u64>, max_connections: Option<u64>) -> Arc<TenantState> {
        let settings = TenantSettings {
            max_ops_per_second,
            max_connections,
            ..TenantSettings::unlimited(Ack::Async, "lru")
        };
        let tenant = NewTenant {
            id: TenantId(3),
            name: "acme".into(),
            placement: TenantPlacement::Spread,
            settings: settings.clone(),
        };
        let NewTenant { id, name, placement, settings } = tenant;
        let tenant = Tenant { id, name, placement, settings, created_at_ms: 1, full_cache: false };
        let state = TenantState::new(&tenant, None);
        state.set_limits(&tenant.settings);
        Arc::new(state)
    }

    #[test]
    fn commands_are_admitted_at_the_rate_of_the_quota() {
        let state = tenant_state(Some(100), None);
        let start_us = 5_000_000;
        let admitted = |from_us: u64, to_us: u64| {
            (from_us..to_us).step_by(100).filter(|now_us| state.admit(*now_us).is_ok()).count()
        };
        // The first second admits the full bucket plus the refill; later seconds admit only the refill.
        assert_eq!(admitted(start_us, start_us + 1_000_000), 199);
        assert_eq!(admitted(start_us + 1_000_000, start_us + 2_000_000), 100);
        let error = state.admit(start_us + 2_000_000 - 1).unwrap_err().to_string();
        assert_eq!(error, "BUSY tenant 'acme' is over its limit of 100 operations per second");
        let unlimited = tenant_state(None, None);
        assert!((0..1000).all(|_| unlimited.admit(1).is_ok()));
    }

    #[test]
    fn connection_permits_are_limited_and_released_on_drop() {
        let state = tenant_state(None, Some(2));
        let first = state.acquire_connection(ConnectionClass::Client).unwrap();
        let _second = state.acquire_connection(ConnectionClass::Client).unwrap();
        let error = state.acquire_connection(ConnectionClass::Client).err().unwrap().to_string();
        assert_eq!(error, "ERR max number of clients of tenant 'acme' reached");
        drop(first);
        assert!(state.acquire_connection(ConnectionClass::Client).is_ok());
        assert_eq!(state.connections(), 1);
    }
}
