//! This node's copy of a partition: the data, the stream that it leads or follows, and the pools that account for it.
//!
//! Decides nothing: `predis_replica` does.

use super::{moment::Moment, queue::Queue, tap::Tap};
use predis_changes::Changes;
use predis_policy::Pool;
use predis_replica::{Cursor, Follow, Freshness, Lead};
use predis_shard::{Context, Shard, Unread};
use predis_types::{PartitionId, Replica, TenantId};
use smallvec::SmallVec;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// So many keys are put under a new pool by whoever touches them first.
const MOVED_AT_ONCE: usize = 1_024;

/// What a copy is used for.
#[expect(
    clippy::large_enum_variant,
    reason = "there is one a partition, and every write reads the larger one"
)]
pub(crate) enum Stream {
    /// It is the primary's.
    Lead(PrimaryState),
    /// It is a replica's.
    Follow(Following),
}

/// A primary's stream.
pub(crate) struct PrimaryState {
    pub(crate) lead: Lead<Changes>,
    /// Where it is noted that there is something to tell, one for each replica.
    pub(crate) queues: Vec<Arc<Queue>>,
    /// What collects the changes for whoever reads the partition for a backup; mostly nobody does.
    pub(crate) tap: Option<Tap>,
    /// When it is looked at next who should be in sync, in microseconds; `None`: when something happens.
    pub(crate) look_us: Option<u64>,
    /// What is unread before a page, by replica, copy and index: of the one under way, which may be lost, and of the next.
    pub(crate) unread: BTreeMap<(Replica, u64, u64), Vec<Unread>>,
    /// Until when the backlog is kept for a replica that has dropped out, in microseconds.
    pub(crate) backlog_until_us: Option<u64>,
    /// The replicas that last replied that they have no memory for a full sync.
    pub(crate) without_room: BTreeSet<Replica>,
}

impl PrimaryState {
    /// A stream that nobody is told of yet.
    pub(crate) fn new(lead: Lead<Changes>) -> PrimaryState {
        PrimaryState {
            lead,
            queues: Vec::new(),
            tap: None,
            look_us: None,
            unread: BTreeMap::new(),
            backlog_until_us: None,
            without_room: BTreeSet::new(),
        }
    }

    /// Has all replicas told what is new, and how much is committed: the next primary can answer under quorum at once only
    /// for what it knows to be.
    pub(crate) fn tell_at_once(&self, id: PartitionId) {
        for queue in &self.queues {
            queue.mark(id);
            queue.hurry();
        }
    }

    /// Whether anybody has to know what changes.
    pub(crate) fn is_told(&self) -> bool {
        self.tap.is_some() || self.lead.records_changes()
    }

    /// Those to whom the partition could be given: they are in sync, and have not said that they are about to stop.
    pub(crate) fn heirs(&self) -> impl Iterator<Item = Replica> + '_ {
        let in_sync = &self.lead.members().in_sync;
        let stays = |queue: &&Arc<Queue>| in_sync.contains(&queue.to) && !queue.is_stopping();
        self.queues.iter().filter(stays).map(|queue| queue.to)
    }
}

/// A replica's stream.
pub(crate) struct Following {
    pub(crate) follow: Follow<Changes>,
    /// How fresh the copy is.
    pub(crate) fresh: Freshness,
    /// From where on a copy in the making has nothing yet; `None`: it is whole.
    pub(crate) cursor: Option<Cursor>,
    /// How often the partition had begun anew when this copy began.
    pub(crate) lost: u64,
    pub(crate) admission: Admission,
}

/// Whether a replica's data is known to fit into this node's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The replica is empty, and has not accepted anything from a primary yet.
    Pending,
    /// Memory is reserved for its first sync.
    Reserved,
    /// It has its data.
    Done,
}

impl Following {
    /// A replica that has all its pages.
    pub(crate) fn complete(follow: Follow<Changes>, fresh: Freshness, lost: u64) -> Following {
        Following { follow, fresh, cursor: None, lost, admission: Admission::Done }
    }

    /// Whether it has not accepted a message from any primary yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.admission == Admission::Pending
    }

    /// Whether it has received nothing.
    pub(crate) fn is_blank(&self) -> bool {
        self.cursor.is_none() && self.follow.last().0 == 0
    }
}

/// The pool that each tenant's keyspace is accounted in, by tenant: the current one, or the one before until the keyspace is
/// moved. Most nodes have one tenant, whose pool is then at hand.
#[derive(Default)]
pub(crate) struct Pools(SmallVec<[(TenantId, Arc<Pool>); 1]>);

impl Pools {
    pub(crate) fn get(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
        self.0.iter().find(|(known, _)| *known == tenant).map(|(_, pool)| pool)
    }

    /// Puts a tenant on another pool; the one before.
    fn put(&mut self, tenant: TenantId, pool: Arc<Pool>) -> Option<Arc<Pool>> {
        match self.0.binary_search_by_key(&tenant, |(tenant, _)| *tenant) {
            Ok(at) => Some(std::mem::replace(&mut self.0[at].1, pool)),
            Err(at) => {
                self.0.insert(at, (tenant, pool));
                None
            }
        }
    }

    pub(crate) fn remove(&mut self, tenant: TenantId) -> Option<Arc<Pool>> {
        let at = self.0.iter().position(|(known, _)| *known == tenant)?;
        Some(self.0.remove(at).1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TenantId, &Arc<Pool>)> {
        self.0.iter().map(|(tenant, pool)| (*tenant, pool))
    }

    /// Ascending.
    pub(crate) fn tenants(&self) -> Vec<TenantId> {
        self.0.iter().map(|(tenant, _)| *tenant).collect()
    }
}

/// A copy of a partition.
pub(crate) struct LocalReplica {
    pub(crate) shard: Shard,
    pub(crate) pools: Pools,
    pub(crate) stream: Stream,
}

impl LocalReplica {
    /// An empty copy.
    pub(crate) fn new(shard: Shard, stream: Stream) -> LocalReplica {
        LocalReplica { shard, pools: Pools::default(), stream }
    }

    /// The shard and the circumstances for work on a tenant's keys. `pool` is the tenant's current one, read while the partition
    /// is locked: so a partition never goes back to an older pool. Keys that would take long to put under it stay on the one
    /// before, until the housekeeping comes to them.
    #[inline]
    pub(crate) fn on<'a>(
        &'a mut self,
        tenant: TenantId,
        pool: &'a Arc<Pool>,
        now: Moment,
        rng: u64,
    ) -> (&'a mut Shard, Context<'a>) {
        if self.is_on(tenant, pool) {
            return (&mut self.shard, now.context(tenant, rng, pool));
        }
        if self.shard.len(tenant) <= MOVED_AT_ONCE {
            self.take_up(tenant, pool, now, rng);
        }
        (&mut self.shard, now.context(tenant, rng, self.pools.get(tenant).unwrap_or(pool)))
    }

    #[inline]
    fn is_on(&self, tenant: TenantId, pool: &Arc<Pool>) -> bool {
        self.pools.get(tenant).is_some_and(|known| Arc::ptr_eq(known, pool))
    }

    /// Puts a tenant's keys under its current pool; how many of them were under another.
    pub(crate) fn take_up(&mut self, tenant: TenantId, pool: &Arc<Pool>, now: Moment, rng: u64) -> usize {
        if self.is_on(tenant, pool) {
            return 0;
        }
        let Some(before) = self.pools.put(tenant, pool.clone()) else { return 0 };
        self.shard.set_policy(&now.context(tenant, rng, pool), &before);
        self.shard.len(tenant)
    }

    /// Its stream, if it is the primary's.
    pub(crate) fn leading(&self) -> Option<&PrimaryState> {
        match &self.stream {
            Stream::Lead(leading) => Some(leading),
            Stream::Follow(_) => None,
        }
    }

    /// Its stream, if it is the primary's.
    pub(crate) fn leading_mut(&mut self) -> Option<&mut PrimaryState> {
        match &mut self.stream {
            Stream::Lead(leading) => Some(leading),
            Stream::Follow(_) => None,
        }
    }

    /// Its stream, if it is a replica's.
    pub(crate) fn following(&self) -> Option<&Following> {
        match &self.stream {
            Stream::Follow(following) => Some(following),
            Stream::Lead(_) => None,
        }
    }

    /// Its stream, if it is a replica's.
    pub(crate) fn following_mut(&mut self) -> Option<&mut Following> {
        match &mut self.stream {
            Stream::Follow(following) => Some(following),
            Stream::Lead(_) => None,
        }
    }
}
