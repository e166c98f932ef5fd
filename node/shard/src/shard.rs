//! One partition's data: a keyspace per tenant, and everything the node may ask of it.
//!
//! Everything that changes data takes a [`Context`] and records effects; the caller holds a lock for as long as a
//! call takes. Does not know what a command does, nor which partitions there are beside its own.

use std::sync::Arc;

use bytes::Bytes;
use predis_policy::{Eviction, Pool};
use predis_resp::{CommandId, CommandSpec, Reply};
use predis_types::{PartitionId, TenantId};

use crate::context::Context;
use crate::cost::Cost;
use crate::data::{Discarded, Tiered};
use crate::effect::{DeleteReason, Effect, Effects, Journal};
use crate::execute;
use crate::expiring::NEVER;
use crate::hashing::{HashPosition, KeyHasher};
use crate::keyspace::Keyspace;
use crate::keyspaces::Keyspaces;
use crate::machine::Lines;
use crate::out::Out;
use crate::request::Request;
use crate::signposts::Signposts;
use crate::stats::{Counters, Stats};
use crate::store::Store;
use crate::table;
use crate::tier::Tier;
use crate::time::PartitionTime;
use crate::tuning::Tuning;

/// What came of asking for a victim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evicted {
    /// This key went, and the cost it had.
    Key {
        /// The key.
        key: Bytes,
        /// Its cost, in the unit of the shard's [`Cost`].
        cost: u64,
    },
    /// The policy kept its candidate: choose again.
    Again,
    /// There is nothing of this class here: choose again.
    Empty,
}

/// The data of one partition.
pub struct Shard {
    partition: PartitionId,
    pub(crate) hasher: KeyHasher,
    cost: Cost,
    declares: bool,
    pub(crate) time: PartitionTime,
    /// No key of any tenant expires before.
    no_expiry_before_ms: u64,
    pub(crate) tenants: Keyspaces,
    tier: Option<Arc<dyn Tier>>,
    pub(crate) signposts: Arc<Signposts>,
    tuning: Arc<Tuning>,
}

impl Shard {
    /// An empty shard. The hasher is the cluster's: all replicas of a partition must have the same.
    pub fn new(partition: PartitionId, hasher: KeyHasher) -> Self {
        Shard {
            partition,
            hasher,
            cost: Cost::Memory,
            declares: false,
            time: PartitionTime::default(),
            no_expiry_before_ms: NEVER,
            tenants: Keyspaces::default(),
            tier: None,
            signposts: Arc::default(),
            tuning: Arc::default(),
        }
    }

    /// Counts costs by another model than memory. To be called while the shard is empty.
    #[must_use]
    pub fn with_cost(mut self, cost: Cost) -> Self {
        self.cost = cost;
        self
    }

    /// Takes the first 8 bytes of a value, little endian, for how long it is meant to be: so a replay need not have what
    /// it stores.
    #[must_use]
    pub fn with_declared_sizes(mut self) -> Self {
        self.declares = true;
        self
    }

    /// Says there where its index is. To be called while the shard is empty.
    #[must_use]
    pub fn with_signposts(mut self, signposts: Arc<Signposts>) -> Self {
        self.signposts = signposts;
        self
    }

    /// Goes by these settings.
    #[must_use]
    pub fn with_tuning(mut self, tuning: Arc<Tuning>) -> Self {
        self.tuning = tuning;
        self
    }

    /// Keeps its strings there. To be called while the shard is empty.
    #[must_use]
    pub fn with_tier(mut self, tier: Option<Arc<dyn Tier>>) -> Self {
        self.tier = tier;
        self
    }

    /// The number by which the device knows the tenant's keys here.
    pub fn space(&self, tenant: TenantId) -> Option<u32> {
        Some(self.tenants.get(tenant)?.tiered()?.space.number)
    }

    /// Whether strings may lie on the host that belong on the device.
    pub fn is_unsettled(&self) -> bool {
        self.tenants.all().filter_map(Keyspace::tiered).any(|tiered| tiered.rounds > 0)
    }

    /// Which partition this is.
    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// The partition's time, in milliseconds: the highest it was ever told, so that a key which was gone does not come back.
    pub fn time_ms(&self) -> u64 {
        self.time.ms()
    }

    /// Where a key stands in hash order.
    pub fn position(&self, key: &[u8]) -> HashPosition {
        HashPosition::of_hash(self.hasher.hash(key))
    }

    /// Whether a command is one that [`Shard::execute`] carries out; all others concern the node or many partitions.
    #[inline]
    pub fn executes(command: CommandId) -> bool {
        table::lookup(command).is_some()
    }

    /// Whether a command may take some ten milliseconds.
    pub fn takes_long(command: CommandId) -> bool {
        command == CommandId::Lcs
    }

    /// Runs `work` on the tenant's keyspace, which is made on first use, at the partition's time; then publishes the
    /// policy's tails.
    #[inline]
    pub(crate) fn with<R>(
        &mut self,
        cx: &Context<'_>,
        effects: &mut dyn Journal,
        work: impl FnOnce(&mut Store<'_>) -> R,
    ) -> R {
        let now_ms = self.time.told(cx.now_ms);
        self.at(cx, now_ms, (effects, false), work)
    }

    #[cold]
    fn new_keyspace(&self, cx: &Context<'_>) -> Box<Keyspace> {
        let tiered = self.tier.clone().map(|tier| Tiered::new(tier, cx.tenant, self.partition));
        Box::new(Keyspace::new(self.hasher, (self.cost, self.declares), cx.pool.kind(), tiered))
    }

    /// Runs `work` at a time; if the data is `frozen`, it must stay as it is.
    #[inline]
    pub(crate) fn at<R>(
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
            tuning: &self.tuning,
        };
        let result = work(&mut store);
        store.keyspace.settle(cx.pool, usize::from(self.partition.0), &self.signposts);
        self.no_expiry_before_ms = self.no_expiry_before_ms.min(store.keyspace.no_expiry_before_ms());
        result
    }

    /// A request of these arguments, each in memory of somebody else.
    pub fn request<'a>(&self, command: &'static CommandSpec, args: &'a [&'a [u8]]) -> Request<'a> {
        let hash = args.get(command.keys.first).map_or(0, |key| self.hasher.hash(key));
        Request { command, args, owned: &[], hash }
    }

    /// Runs one command of those that [`Shard::executes`]. Its effects are carried out and told to `effects`;
    /// together they are one atomic step. `args` begin with the name; whoever looked the command up need not have
    /// checked its arity.
    pub fn execute<A: AsRef<[u8]>>(
        &mut self,
        cx: &Context<'_>,
        command: &'static CommandSpec,
        args: &[A],
        effects: &mut dyn Journal,
    ) -> Reply {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        let request = self.request(command, &args);
        self.reply(cx, &request, effects)
    }

    /// The same of a request.
    pub fn reply(&mut self, cx: &Context<'_>, request: &Request<'_>, effects: &mut dyn Journal) -> Reply {
        self.with(cx, effects, |store| execute::reply(store, request))
    }

    /// The same, with the reply written to `out`.
    pub fn answer(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
        out: &mut Out<'_>,
    ) {
        self.with(cx, effects, |store| execute::encode_reply(store, request, out));
    }

    /// Where the record lies that most likely is that of the key with this hash.
    #[inline]
    pub fn record_lines(&self, tenant: TenantId, hash: u64) -> Option<Lines> {
        self.tenants.get(tenant)?.record_lines(hash)
    }

    /// Carries out an effect as a replica does. `cx.now_ms` is the time at which the primary had it; `owned` is the value of a
    /// set, if that is long and may stay in the memory where it is.
    pub fn apply(&mut self, cx: &Context<'_>, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        let hash = effect.key().map_or(0, |key| self.hasher.hash(key));
        self.with(cx, &mut Effects::new(), |store| store.keyspace.apply(&store.cx, hash, effect, owned));
    }

    /// Lets the tenant's policy judge its next candidate of a class, one of [`predis_policy::CLASSES`]. The node asks
    /// the partition and class that [`Pool::victim`] names, for as long as the pool is over its budget.
    pub fn evict(&mut self, cx: &Context<'_>, class: usize, effects: &mut dyn Journal) -> Evicted {
        self.with(cx, effects, |store| match store.keyspace.evict(&store.cx, class) {
            Eviction::Victim((key, cost)) => {
                store.effects.record(&Effect::Delete { key: &key, reason: DeleteReason::Evicted }, None);
                Evicted::Key { key, cost }
            }
            Eviction::Again => Evicted::Again,
            Eviction::Empty => Evicted::Empty,
        })
    }

    /// Offers the tenant's keys for eviction again, after [`Pool::withdraw`].
    pub fn republish(&mut self, cx: &Context<'_>) {
        self.with(cx, &mut Effects::new(), |store| store.keyspace.republish());
    }

    /// Removes up to `limit` of the tenant's keys whose time has come; how many it removed.
    pub fn expire(&mut self, cx: &Context<'_>, limit: usize, effects: &mut dyn Journal) -> usize {
        self.with(cx, effects, |store| {
            crate::types::field_expiry::remove_due(store, limit);
            let due = store.keyspace.due(store.cx.now_ms, limit);
            let removed = due.len();
            for key in due {
                let key = store.key(&key);
                store.remove(key, DeleteReason::Expired);
            }
            removed
        })
    }

    /// When the first key of any tenant expires, at the earliest; `None`: none does. Whoever removes what is due has it
    /// [looked for again](Shard::look_for_expiries).
    pub fn first_expiry_ms(&self) -> Option<u64> {
        Some(self.no_expiry_before_ms).filter(|at| *at != NEVER)
    }

    /// Looks through all tenants for when the first key expires.
    pub fn look_for_expiries(&mut self) {
        let first = self.tenants.all().map(Keyspace::no_expiry_before_ms).min();
        self.no_expiry_before_ms = first.unwrap_or(NEVER);
    }

    /// When the tenant's next key expires, at the earliest, in milliseconds since the Unix epoch. It is due once that time
    /// is past.
    pub fn next_expiry_ms(&self, tenant: TenantId) -> Option<u64> {
        self.tenants.get(tenant)?.first_expiry_ms()
    }

    /// The keys of all databases, expired ones that nobody has met yet included.
    pub fn len(&self, tenant: TenantId) -> usize {
        self.tenants.get(tenant).map_or(0, |keyspace| keyspace.len())
    }

    /// Whether the tenant has no key here.
    pub fn is_empty(&self, tenant: TenantId) -> bool {
        self.len(tenant) == 0
    }

    /// The tenants that were ever used here and not dropped, ascending.
    pub fn tenants(&self) -> impl Iterator<Item = TenantId> + '_ {
        self.tenants.tenants()
    }

    /// What the tenant's index and records have allocated, in bytes; long values not counted.
    pub fn allocated_bytes(&self, tenant: TenantId) -> (usize, usize) {
        self.tenants.get(tenant).map_or((0, 0), |keyspace| keyspace.allocated_bytes())
    }

    /// Whether the tenant can have more keys here, however large its budget.
    #[inline]
    pub fn has_room(&self, tenant: TenantId) -> bool {
        self.tenants.get(tenant).is_none_or(|keyspace| keyspace.has_room())
    }

    /// Counts and sums of a tenant.
    pub fn stats(&self, tenant: TenantId) -> Stats {
        self.tenants.get(tenant).map(|keyspace| keyspace.stats()).unwrap_or_default()
    }

    /// Sets the tenant's counters to zero (CONFIG RESETSTAT).
    pub fn reset_counters(&mut self, tenant: TenantId) {
        if let Some(keyspace) = self.tenants.get_mut(tenant) {
            keyspace.counters = Counters::default();
        }
    }

    /// FLUSHALL of one partition. The entries are handed out, so that freeing them need not be waited
    /// for under the lock.
    pub fn flush(&mut self, cx: &Context<'_>, effects: &mut dyn Journal) -> Discarded {
        self.with(cx, effects, |store| {
            let discarded = store.keyspace.clear(&store.cx);
            if discarded.keys() > 0 {
                store.effects.record(&Effect::Flush, None);
            }
            discarded
        })
    }

    /// Takes a tenant's keys out of this node: as a flush, but the partition lives on elsewhere, so there is no effect.
    pub fn drop_tenant(&mut self, cx: &Context<'_>) -> Discarded {
        let discarded = self.with(cx, &mut Effects::new(), |store| store.keyspace.clear(&store.cx));
        self.tenants.remove(cx.tenant);
        discarded
    }

    /// Whether the tenant has a key, or had until its time came.
    pub fn has(&self, tenant: TenantId, key: &[u8]) -> bool {
        self.tenants.get(tenant).is_some_and(|keyspace| keyspace.find(keyspace.hash(key), key).is_some())
    }

    /// Puts the tenant under the policy and budget of `cx.pool`, and takes its entries off `old_pool`. Under another policy
    /// than before recency and frequency start anew, in hash order.
    pub fn set_policy(&mut self, cx: &Context<'_>, old_pool: &Pool) {
        self.with(cx, &mut Effects::new(), |store| store.keyspace.change_pool(&store.cx, old_pool));
    }
}
