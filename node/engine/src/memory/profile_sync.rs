//! Passes over the primaries' keys, so that their replicas know which keys are being read when one of them is promoted.
//!
//! A pass begins only if keys have been read since the last one began. Its speed follows the reads, so that it adds a fixed small
//! share to their cost. A tenant that never evicts has no passes.

use std::collections::BTreeMap;

use predis_policy::PolicyKind;
use predis_shard::Shard;
use predis_types::{NodeId, PartitionId, TenantId};

use super::Memory;
use crate::partitions::LocalReplica;

/// A pass may send one key for this many hits.
const HITS_PER_KEY: u64 = 2;

/// It may send this many more keys in each round, so that it ends even without hits.
const MIN_KEYS_PER_ROUND: i64 = 500;

/// The number of keys that can be saved up. A small tenant's pass then takes a single round.
const MAX_CREDIT: i64 = 50_000;

/// The access profiles of some keys of one partition.
#[derive(Debug)]
pub struct ProfileBatch {
    /// The keys' tenant.
    pub tenant: TenantId,
    /// The keys' partition.
    pub partition: PartitionId,
    /// The nodes of the partition's replicas.
    pub replicas: Vec<NodeId>,
    /// The result of [`Shard::export_profiles`].
    pub records: Vec<u8>,
}

/// The position of a pass: the index of a partition, and a hash within it.
#[derive(Clone, Copy, Debug, Default)]
struct Position {
    partition: usize,
    hash: u64,
}

#[derive(Debug)]
struct Pass {
    /// The tenant's hits at the last round, and when the last pass began.
    hits: u64,
    hits_at_start: u64,
    /// The number of keys that may still be sent.
    credit: i64,
    position: Option<Position>,
}

/// The state of all tenants' passes on one node.
#[derive(Debug, Default)]
pub struct ProfileSync(BTreeMap<TenantId, Pass>);

impl Memory {
    /// Begins a round: grants each tenant the keys that its reads have paid for, and starts the passes that are due.
    pub fn begin_profile_round(&self, sync: &mut ProfileSync) {
        let table = self.tenants.load();
        let orders_by_access = |kind: PolicyKind| {
            kind.ranks_all_entries() || kind.is_redis_lfu() || kind == PolicyKind::VolatileLru
        };
        let evicts = |id: &TenantId| {
            table.pool(*id).is_some_and(|pool| pool.budget() != u64::MAX && orders_by_access(pool.kind()))
        };
        sync.0.retain(|id, _| evicts(id));
        for id in table.ids().filter(evicts) {
            let hits = self.cumulative_stats(id).counters.hits;
            let pass = sync.0.entry(id).or_insert(Pass {
                hits,
                hits_at_start: 0,
                credit: MAX_CREDIT,
                position: None,
            });
            let earned = hits.saturating_sub(std::mem::replace(&mut pass.hits, hits)) / HITS_PER_KEY;
            pass.credit = pass
                .credit
                .saturating_add_unsigned(earned)
                .saturating_add(MIN_KEYS_PER_ROUND)
                .min(MAX_CREDIT);
            if pass.position.is_none() && pass.hits_at_start != hits {
                pass.hits_at_start = hits;
                pass.position = Some(Position::default());
            }
        }
    }

    /// Returns the next batch of the current round, or `None` at its end. A batch locks its partition only briefly.
    pub fn next_profile_batch(&self, sync: &mut ProfileSync) -> Option<ProfileBatch> {
        for (&tenant, pass) in &mut sync.0 {
            while let Some(position) = pass.position.filter(|_| pass.credit > 0) {
                let (batch, next_hash) = self.read_profiles(tenant, position).unzip();
                pass.position = match next_hash.flatten() {
                    Some(hash) => Some(Position { hash, ..position }),
                    None => Some(Position { partition: position.partition + 1, hash: 0 }),
                };
                pass.position.take_if(|next| next.partition == self.partitions.all().len());
                if let Some(batch) = batch.filter(|batch| !batch.records.is_empty()) {
                    pass.credit -= (batch.records.len() / Shard::PROFILE_RECORD_BYTES) as i64;
                    return Some(batch);
                }
            }
        }
        None
    }

    /// Returns a batch and the hash after it, or `None` unless this node is the primary and has a replica.
    fn read_profiles(&self, tenant: TenantId, position: Position) -> Option<(ProfileBatch, Option<u64>)> {
        let partition = &self.partitions.all()[position.partition];
        let locked = partition.lock_unless_busy()?;
        let replica = locked.replica.as_ref()?;
        let replicas: Vec<NodeId> =
            replica.as_primary()?.stream.replicas().map(|replica| replica.node).collect();
        let clock =
            replica.pools.clocks(self.partitions.clock.mono_us())(tenant).filter(|_| !replicas.is_empty())?;
        let mut records = Vec::new();
        let next = replica.shard.export_profiles(tenant, position.hash, clock, &mut records);
        Some((ProfileBatch { tenant, partition: partition.id, replicas, records }, next))
    }

    /// Applies the records of another node's [`ProfileBatch`]. Does nothing unless this node has a replica of the partition.
    pub fn import_profiles(&self, tenant: TenantId, id: PartitionId, records: &[u8]) {
        let partition = self.partitions.all().get(usize::from(id.0));
        let Some(mut locked) = partition.and_then(|partition| partition.lock_unless_busy()) else { return };
        if let Some(replica) = locked.replica.as_mut().filter(|replica| replica.as_primary().is_none()) {
            self.import_profiles_into(replica, tenant, records);
        }
    }

    /// Applies the result of [`Shard::export_profiles`] to a tenant's keys in `replica`.
    pub(crate) fn import_profiles_into(&self, replica: &mut LocalReplica, tenant: TenantId, records: &[u8]) {
        if let Some(pool) = Memory::pool_of(replica, &self.tenants.load(), tenant) {
            let (shard, cx) = replica.shard_and_context(tenant, pool, self.partitions.now(), 0);
            shard.import_profiles(&cx, records);
        }
    }
}
