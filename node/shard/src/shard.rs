//! [`Shard`] holds one replica of a partition, with one keyspace per tenant, and is the entry point of this crate.
//!
//! Every method that changes data takes a [`Context`] and records its effects. The caller holds the partition's lock
//! for the whole call. Commands are implemented elsewhere, and a shard has no access to other partitions.

use std::sync::Arc;

use bytes::Bytes;
use predis_policy::{AccessProfile, MissCost, Pool};
use predis_resp::{CommandId, CommandSpec, Reply};
use predis_types::{PartitionId, TenantId};

use crate::context::{Context, Source};
use crate::cost::Cost;
use crate::data::{Discarded, Tiered};
use crate::effect::{DeleteReason, Effect, Effects, Journal, NoJournal};
use crate::entry::Entry;
use crate::execute;
use crate::expiring::NEVER;
use crate::hashing::{HashPosition, KeyHasher};
use crate::keyspace::Keyspace;
use crate::keyspaces::Keyspaces;
use crate::prefetch_directory::{Destination, Publisher, SharedDirectory};
use crate::reclaim::Reclaimer;
use crate::reply_writer::ReplyWriter;
use crate::request::Request;
use crate::stats::{Counters, Stats};
use crate::store::Store;
use crate::table;
use crate::tier::{Listing, Tier};
use crate::time::PartitionTime;
use crate::tuning::Tuning;

/// Selects keys, which it is given with their database's prefix.
pub(crate) type KeyFilter<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The result of one eviction attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evicted {
    /// A key was evicted.
    Key {
        /// The key.
        key: Bytes,
        /// The cost of the evicted entry, in the unit of the shard's [`Cost`].
        cost: u64,
    },
    /// The policy kept its candidate. The caller should choose a victim again.
    Again,
    /// The victim is locked, and has been given back to the policy. The caller should choose a victim again.
    Locked,
    /// The shard has no candidate of the requested class. The caller should choose a victim again.
    Empty,
}

/// The data of one replica of a partition.
pub struct Shard {
    partition: PartitionId,
    pub(crate) hasher: KeyHasher,
    cost: Cost,
    /// Whether values declare their size; see [`Shard::with_declared_sizes`].
    declared_sizes: bool,
    pub(crate) time: PartitionTime,
    /// A lower bound on the earliest expiry time of any tenant's keys.
    no_expiry_before_ms: u64,
    pub(crate) tenants: Keyspaces,
    tier: Option<Arc<dyn Tier>>,
    prefetch_destination: Option<Arc<Destination>>,
    pub(crate) tuning: Arc<Tuning>,
    reclaimer: Option<Reclaimer>,
    /// Whether a keyspace may have exports.
    pub(crate) has_exports: bool,
}

impl Shard {
    /// Creates an empty shard. All replicas of a partition must use the same `hasher`, which is a property of the
    /// cluster.
    pub fn new(partition: PartitionId, hasher: KeyHasher) -> Self {
        Shard {
            partition,
            hasher,
            cost: Cost::Memory,
            declared_sizes: false,
            time: PartitionTime::default(),
            no_expiry_before_ms: NEVER,
            tenants: Keyspaces::default(),
            tier: None,
            prefetch_destination: None,
            tuning: Arc::default(),
            reclaimer: None,
            has_exports: false,
        }
    }

    /// Sets the cost model, which is [`Cost::Memory`] by default. The shard must be empty.
    #[must_use]
    pub fn with_cost(mut self, cost: Cost) -> Self {
        self.cost = cost;
        self
    }

    /// Treats the first 8 bytes of each value as the value's size, in little-endian order, when costs are computed. A
    /// trace replay can then account for large values without storing them.
    #[must_use]
    pub fn with_declared_sizes(mut self) -> Self {
        self.declared_sizes = true;
        self
    }

    /// Sets the directory through which other threads prefetch the shard's keys. The shard must be empty.
    #[must_use]
    pub fn with_prefetch_directory(mut self, directory: Arc<dyn SharedDirectory>) -> Self {
        self.prefetch_destination = Some(Arc::new(Destination { directory, partition: self.partition }));
        self
    }

    /// Sets the tuning parameters.
    #[must_use]
    pub fn with_tuning(mut self, tuning: Arc<Tuning>) -> Self {
        self.tuning = tuning;
        self
    }

    /// Sets the function that frees large collections and flushed keyspaces. The shard must be empty.
    #[must_use]
    pub fn with_reclaimer(mut self, reclaimer: Reclaimer) -> Self {
        self.reclaimer = Some(reclaimer);
        self
    }

    /// Sets the device tier that stores the shard's strings. The shard must be empty.
    #[must_use]
    pub fn with_tier(mut self, tier: Option<Arc<dyn Tier>>) -> Self {
        self.tier = tier;
        self
    }

    /// Returns what the device's own table holds of the tenant's keys.
    pub fn listing(&self, tenant: TenantId) -> Listing {
        // The device's table has physical keys, so it is not searched while databases are swapped.
        let keyspace = self.tenants.get(tenant).filter(|keyspace| !keyspace.is_renumbered());
        let tiered = keyspace.and_then(Keyspace::tiered);
        let (space, listed, removals) =
            tiered.map_or((0, 0, 0), |tiered| (tiered.space.number, tiered.listed, tiered.removals));
        Listing { space, is_complete: listed == self.len(tenant), removals }
    }

    /// Returns true if host memory may still hold strings that belong on the device.
    pub fn needs_tier_sweep(&self) -> bool {
        self.tenants.all().filter_map(Keyspace::tiered).any(|tiered| tiered.rounds > 0)
    }

    /// Returns the partition that this shard is a replica of.
    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// Returns the partition's time in milliseconds. Clock skew between nodes does not move this time backwards, so an
    /// expired key does not reappear.
    pub fn time_ms(&self) -> u64 {
        self.time.ms()
    }

    /// Returns the position of a tenant's key in hash order.
    pub fn position(&self, tenant: TenantId, key: &[u8]) -> HashPosition {
        let keyspace = self.tenants.get(tenant);
        HashPosition::of_hash(keyspace.map_or_else(|| self.hasher.hash(key), |keyspace| keyspace.hash(key)))
    }

    /// Returns the entry of a tenant's key, even if the key has expired.
    pub(crate) fn entry(&self, tenant: TenantId, key: &[u8]) -> Option<Entry<'_>> {
        let keyspace = self.tenants.get(tenant)?;
        keyspace.find(keyspace.hash(key), key).map(|at| keyspace.entry(at))
    }

    /// Returns true if [`Shard::execute`] implements `command`. All other commands concern the node or several
    /// partitions.
    #[inline]
    pub fn executes(command: CommandId) -> bool {
        table::contains(command)
    }

    /// Returns true if `command` may run for tens of milliseconds.
    pub fn takes_long(command: CommandId) -> bool {
        command == CommandId::Lcs
    }

    /// Advances the partition's time and runs `work` on the tenant's keyspace, which is created on first use.
    /// Afterwards, publishes the keyspace's eviction candidates.
    #[inline]
    pub(crate) fn with_store<R>(
        &mut self,
        cx: &Context<'_>,
        effects: &mut dyn Journal,
        work: impl FnOnce(&mut Store<'_>) -> R,
    ) -> R {
        let now_ms = self.time.told(cx.now_ms);
        self.with_store_at(cx, now_ms, (effects, self.tuning.follows_redis(cx.tenant)), work)
    }

    #[cold]
    pub(crate) fn new_keyspace(&self, cx: &Context<'_>) -> Box<Keyspace> {
        let tiered = self.tier.clone().map(|tier| Tiered::new(tier, cx.tenant, self.partition));
        let publisher =
            self.prefetch_destination.clone().map(|destination| Publisher::new(destination, cx.tenant));
        Box::new(Keyspace::new(
            self.hasher,
            self.cost,
            self.declared_sizes,
            cx.pool.kind(),
            tiered,
            self.reclaimer,
            publisher,
        ))
    }

    /// Runs `work` on the tenant's keyspace at `now_ms`, without advancing the partition's time. If `frozen` is true,
    /// expired keys are hidden but not removed, and `work` must not change the data.
    #[inline]
    pub(crate) fn with_store_at<R>(
        &mut self,
        cx: &Context<'_>,
        now_ms: u64,
        (effects, frozen): (&mut dyn Journal, bool),
        work: impl FnOnce(&mut Store<'_>) -> R,
    ) -> R {
        let keyspace = match self.tenants.get_mut(cx.tenant) {
            Some(keyspace) => keyspace,
            None => {
                let new = self.new_keyspace(cx);
                self.tenants.insert(cx.tenant, new)
            }
        };
        let mut store = Store {
            cx: Context { now_ms, ..*cx },
            keyspace,
            effects,
            frozen,
            touches: true,
            has_accessed: false,
            replayed_at_ms: 0,
            tuning: &self.tuning,
        };
        let result = work(&mut store);
        store.keyspace.finish_operation(cx.pool, usize::from(self.partition.0));
        self.no_expiry_before_ms = self.no_expiry_before_ms.min(store.keyspace.no_expiry_before_ms());
        result
    }

    /// Builds a request from borrowed arguments and hashes its first key.
    pub fn request<'a>(&self, command: &'static CommandSpec, args: &'a [&'a [u8]]) -> Request<'a> {
        let hash = args.get(command.keys.first).map_or(0, |key| self.hasher.hash(key));
        Request { command, args, owned: &[], hash }
    }

    /// Executes one command for which [`Shard::executes`] is true and returns the reply. The command's effects are
    /// applied to the shard and recorded in `effects`; together they form one atomic operation. `args` starts with the
    /// command name. The arity is checked here.
    pub fn execute<A: AsRef<[u8]>>(
        &mut self,
        cx: &Context<'_>,
        command: &'static CommandSpec,
        args: &[A],
        effects: &mut dyn Journal,
    ) -> Reply {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        let request = self.request(command, &args);
        self.execute_request(cx, &request, effects)
    }

    /// Like [`Shard::execute`], but takes a prepared [`Request`].
    pub fn execute_request(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
    ) -> Reply {
        self.with_store(cx, effects, |store| execute::reply(store, request))
    }

    /// Executes `request` and encodes the reply directly into `out`.
    pub fn execute_into(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
        out: &mut ReplyWriter<'_>,
    ) {
        self.with_store(cx, effects, |store| execute::encode_reply(store, request, out));
    }

    /// Applies a replicated effect. `cx.now_ms` is the time at which the primary produced the effect. For an
    /// [`Effect::Set`] of a large string, `owned` may hold the value, which is then shared instead of copied.
    pub fn apply(&mut self, cx: &Context<'_>, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        self.with_store(&Context { source: Source::Copy, ..*cx }, &mut Effects::new(), |store| {
            let hash = effect.key().map_or(0, |key| store.keyspace.hash(key));
            // The primary has counted the expiry or eviction, so a sum over all nodes must not get it again.
            let counters = store.keyspace.counters;
            store.keyspace.apply(&store.cx, hash, effect, owned);
            store.keyspace.counters = counters;
        });
    }

    /// Gives a key the miss cost that it has on the primary, or in a trace. Does nothing if the key does not exist.
    pub fn set_miss_cost(&mut self, cx: &Context<'_>, key: &[u8], cost: MissCost) {
        self.with_store(cx, &mut Effects::new(), |store| {
            let hash = store.keyspace.hash(key);
            if let Some(at) = store.keyspace.locate(hash, key) {
                store.keyspace.set_miss_cost(&store.cx, hash, at, cost);
            }
        });
    }

    /// Gives keys the profiles that they have on the primary, or had when they were saved. Skips keys that do not exist.
    pub fn restore_profiles<'k>(
        &mut self,
        cx: &Context<'_>,
        profiles: impl Iterator<Item = (&'k [u8], AccessProfile)>,
    ) {
        self.with_store(cx, &mut NoJournal, |store| {
            profiles.for_each(|(key, profile)| store.restore_profile(store.key(key), profile));
        });
    }

    /// Lets the tenant's policy evaluate its next eviction candidate in `class`, one of [`predis_policy::CLASSES`].
    /// While a pool is over budget, the node calls this method for the partition and class that [`Pool::victim`]
    /// returns.
    pub fn evict(&mut self, cx: &Context<'_>, class: usize, effects: &mut dyn Journal) -> Evicted {
        self.evict_unlocked(cx, class, &|_| false, effects)
    }

    /// Like [`Shard::evict`], but keeps a key that `is_locked` accepts.
    pub fn evict_unlocked(
        &mut self,
        cx: &Context<'_>,
        class: usize,
        is_locked: KeyFilter<'_>,
        effects: &mut dyn Journal,
    ) -> Evicted {
        self.with_store(cx, effects, |store| {
            let evicted = store.keyspace.evict(&store.cx, class, is_locked);
            if let Evicted::Key { key, .. } = &evicted {
                store.effects.record(&Effect::Delete { key, reason: DeleteReason::Evicted }, None);
            }
            evicted
        })
    }

    /// Publishes the tenant's eviction candidates again after [`Pool::withdraw`].
    pub fn republish(&mut self, cx: &Context<'_>) {
        self.with_store(cx, &mut Effects::new(), |store| store.keyspace.republish());
    }

    /// Removes up to `limit` of the tenant's expired keys and returns them. Also removes expired hash fields. Keys
    /// that `is_locked` accepts are left as they are.
    pub fn expire(
        &mut self,
        cx: &Context<'_>,
        limit: usize,
        is_locked: KeyFilter<'_>,
        effects: &mut dyn Journal,
    ) -> Vec<Vec<u8>> {
        self.with_store(cx, effects, |store| {
            crate::types::field_expiry::remove_due(store, limit, is_locked);
            let mut due = store.keyspace.expired_keys(store.cx.now_ms, limit);
            due.retain(|key| !is_locked(key));
            due.iter().for_each(|key| store.remove(store.key(key), DeleteReason::Expired));
            due
        })
    }

    /// Returns a lower bound on the earliest expiry time of any tenant's keys, or `None` if no key expires. After
    /// removing expired keys, call [`Shard::refresh_first_expiry`] to raise the bound.
    pub fn first_expiry_ms(&self) -> Option<u64> {
        Some(self.no_expiry_before_ms).filter(|at| *at != NEVER)
    }

    /// Recomputes [`Shard::first_expiry_ms`] from the keyspaces of all tenants.
    pub fn refresh_first_expiry(&mut self) {
        let first = self.tenants.all().map(Keyspace::no_expiry_before_ms).min();
        self.no_expiry_before_ms = first.unwrap_or(NEVER);
    }

    /// Returns a lower bound on the tenant's next expiry time, in milliseconds since the Unix epoch. A key expires once
    /// its expiry time is in the past.
    pub fn next_expiry_ms(&self, tenant: TenantId) -> Option<u64> {
        self.tenants.get(tenant)?.first_expiry_ms()
    }

    /// Returns the number of the tenant's keys in all databases, including expired keys that have not been removed yet.
    pub fn len(&self, tenant: TenantId) -> usize {
        self.tenants.get(tenant).map_or(0, |keyspace| keyspace.len())
    }

    /// Returns true if the tenant has no keys in this shard.
    pub fn is_empty(&self, tenant: TenantId) -> bool {
        self.len(tenant) == 0
    }

    /// Returns the tenants that have a keyspace in this shard, in ascending order. A keyspace exists from its first use
    /// until the tenant is dropped.
    pub fn tenants(&self) -> impl Iterator<Item = TenantId> + '_ {
        self.tenants.tenants()
    }

    /// Returns the bytes allocated for the tenant's index and for its records, in that order. Out-of-line values are
    /// not included.
    pub fn allocated_bytes(&self, tenant: TenantId) -> (usize, usize) {
        self.tenants.get(tenant).map_or((0, 0), |keyspace| keyspace.allocated_bytes())
    }

    /// Returns true if the tenant's arena can hold more records. This limit is independent of the tenant's budget.
    #[inline]
    pub fn has_key_capacity(&self, tenant: TenantId) -> bool {
        self.tenants.get(tenant).is_none_or(|keyspace| keyspace.has_key_capacity())
    }

    /// Returns the tenant's statistics for this shard.
    pub fn stats(&self, tenant: TenantId) -> Stats {
        self.tenants.get(tenant).map(|keyspace| keyspace.stats()).unwrap_or_default()
    }

    /// Returns the tenant's counters and sets them to zero.
    pub fn take_counters(&mut self, tenant: TenantId) -> Counters {
        self.tenants
            .get_mut(tenant)
            .map(|keyspace| std::mem::take(&mut keyspace.counters))
            .unwrap_or_default()
    }

    /// Executes FLUSHALL for this partition. The removed entries are returned so that the caller can free them after
    /// releasing the lock.
    pub fn flush(&mut self, cx: &Context<'_>, effects: &mut dyn Journal) -> Discarded {
        self.with_store(cx, effects, |store| {
            let discarded = store.keyspace.clear(&store.cx);
            if discarded.keys() > 0 {
                store.effects.record(&Effect::Flush, None);
            }
            // Swapping empty databases back changes nothing for clients, and spares later commands the translation of their keys.
            for pair in store.keyspace.data().database_map.swaps().into_iter().rev() {
                store.commit(0, Effect::Swap(pair), None);
            }
            discarded
        })
    }

    /// Removes the tenant's keyspace from this shard. Unlike [`Shard::flush`], this records no effect, because the
    /// partition continues to exist on other nodes.
    pub fn drop_tenant(&mut self, cx: &Context<'_>) -> Discarded {
        let discarded = self.with_store(cx, &mut Effects::new(), |store| store.keyspace.clear(&store.cx));
        self.tenants.remove(cx.tenant);
        discarded
    }

    /// Returns true if the tenant has `key`, even if the key has expired and has not been removed yet.
    pub fn contains_key(&self, tenant: TenantId, key: &[u8]) -> bool {
        self.entry(tenant, key).is_some()
    }

    /// Moves the tenant's entries from `old_pool` to the policy and budget of `cx.pool`. If the policy changes, recency
    /// and frequency are reset, and the entries are ranked in hash order.
    pub fn set_policy(&mut self, cx: &Context<'_>, old_pool: &Pool) {
        self.with_store(cx, &mut Effects::new(), |store| store.keyspace.change_pool(&store.cx, old_pool));
    }
}
