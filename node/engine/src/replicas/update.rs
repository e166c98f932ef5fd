//! The copies of a node, and what becomes of each when another state is applied.
//!
//! `predis_replica` decides what a copy becomes.

use super::retained::Retained;
use crate::{
    memory::Memory,
    partitions::{
        Admission, Following, LocalReplica, LockedPartition, Partition, Partitions, PrimaryState, Stream,
    },
    replication::Replication,
};
use predis_changes::Changes;
use predis_replica::{CopyStep, Follow, Freshness, HandOverConfig, Lead, Members, Ownership, copy_step};
use predis_types::{
    Epoch, PartitionId, lock, mix64,
    planted::{self, Bug},
    probe::Event,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{
            AtomicU64,
            Ordering::{AcqRel, Acquire, Relaxed},
        },
    },
};
use tokio::sync::watch;

/// The copies of a node.
pub struct Replicas {
    pub(super) partitions: Arc<Partitions>,
    pub(super) replication: Arc<Replication>,
    pub(super) memory: Arc<Memory>,
    /// How patient hand-overs are.
    pub(super) hand_over: HandOverConfig,
    /// The index of the state that is taken note of, or was last: nothing here is of a later one.
    pub(super) begun_index: AtomicU64,
    /// The index of the state that was taken note of last.
    pub(super) metadata_index: watch::Sender<u64>,
    /// One applied state at a time.
    pub(super) updating: Mutex<()>,
    /// Shared by all incarnations. Locked after a partition, never before.
    pub(super) retained: Arc<Mutex<BTreeMap<PartitionId, Retained>>>,
}

impl Replicas {
    /// None yet, besides those that the `previous` incarnation has retained.
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        replication: Arc<Replication>,
        memory: Arc<Memory>,
        hand_over: HandOverConfig,
        previous: Option<&Replicas>,
    ) -> Replicas {
        Replicas {
            partitions,
            replication,
            memory,
            hand_over,
            begun_index: AtomicU64::new(0),
            metadata_index: watch::Sender::default(),
            updating: Mutex::new(()),
            retained: previous.map(|previous| previous.retained.clone()).unwrap_or_default(),
        }
    }

    /// From now on tenants and partitions may be those of the state at this index, never an older one than before.
    pub fn begin_update(&self, index: u64) {
        self.begun_index.fetch_max(index, AcqRel);
    }

    /// The index of the state that is taken note of, or was last. Whoever is told what this node does has to know as
    /// much: by what it knew before it may have lost a seat, or lack a tenant.
    pub fn begun_index(&self) -> u64 {
        self.begun_index.load(Acquire)
    }

    /// Takes note of who holds what by the state applied at this index: makes the copies that should be here now,
    /// carries those on that are good still, and drops the others. Partitions that are not named stay as they are.
    pub fn update(&self, index: u64, owners: impl Iterator<Item = (PartitionId, Ownership, Members)>) {
        let _updating = lock(&self.updating);
        self.begin_update(index);
        for (id, owner, members) in owners {
            if let Some(partition) = self.partitions.get(id) {
                self.update_one(partition, owner, members);
            }
        }
        self.settle();
        self.metadata_index.send_replace(index);
    }

    /// The index of the state that was taken note of last, with every change of it.
    pub fn watch_metadata_index(&self) -> watch::Receiver<u64> {
        self.metadata_index.subscribe()
    }

    /// Takes note of what this node holds by now: who is told of it, and what memory it is worth.
    fn settle(&self) {
        let (mut led, mut held) = (0, 0);
        let mut told = BTreeSet::new();
        for partition in self.partitions.all() {
            let guarded = partition.lock();
            held += u32::from(guarded.replica.is_some());
            if let Some(leading) = guarded.primary() {
                led += 1;
                told.extend(leading.queues.iter().map(|queue| queue.to));
            }
        }
        self.replication.settle(&told);
        self.memory.settle((led, held), &told);
    }

    fn update_one(&self, partition: &Partition, owner: Ownership, members: Members) {
        let mut guarded = partition.lock();
        let held =
            guarded.held().filter(|_| !self.prefers_retained(partition.id, &guarded, &owner, &members));
        let step = copy_step(self.partitions.identity, held.as_ref(), &owner, &members);
        let steps = guarded.switchover.as_mut().map_or_else(Vec::new, |moving| moving.observed(owner.epoch));
        if std::mem::replace(&mut guarded.owner, owner) != owner {
            guarded.waiters.clear();
        }
        partition.settle(&mut guarded);
        // Whether it is emptied, and whether it is the primary's no more, or as one that has nothing of before.
        let (empty, ends) = match step {
            CopyStep::None | CopyStep::Keep => (false, false),
            CopyStep::Discard => (true, true),
            CopyStep::Lead { empty } => (empty, empty),
            CopyStep::Follow { empty } => (empty, true),
        };
        if ends
            && guarded.primary().is_some()
            && let Some(sink) = self.replication.sink()
        {
            sink.gone(partition.id);
        }
        if ends && guarded.is_occupied() {
            (guarded.script, guarded.busy) = (None, None);
            partition.released.notify_waiters();
        }
        let mut garbage = Vec::new();
        if step == (CopyStep::Lead { empty: true }) && guarded.primary().is_none() {
            // An out-of-date replica is better to restart from than nothing.
            garbage = self.retain(partition.id, &mut guarded);
        } else if empty && let Some(mut copy) = guarded.replica.take() {
            drop(guarded);
            garbage = self.memory.retire(&mut copy);
            guarded = partition.lock();
        }
        if step != CopyStep::Keep {
            self.memory.release(partition.id);
        }
        match step {
            CopyStep::None | CopyStep::Discard => {}
            CopyStep::Keep => self.keep(partition.id, &mut guarded, members),
            CopyStep::Lead { empty: true } => self.start(partition.id, &mut guarded, owner.epoch, members),
            CopyStep::Follow { empty: true } => {
                let follow = Follow::new(owner.epoch, self.replication.config);
                let fresh = Freshness::default();
                let following = Following {
                    follow,
                    fresh,
                    cursor: None,
                    lost: members.lost,
                    admission: Admission::Pending,
                };
                let shard = self.partitions.empty_shard(partition.id);
                guarded.replica = Some(LocalReplica::new(shard, Stream::Follow(following)));
            }
            CopyStep::Lead { empty: false } => self.lead_on(partition.id, &mut guarded, owner.epoch, members),
            CopyStep::Follow { empty: false } => self.follow_on(&mut guarded, owner.epoch, &members),
        }
        drop(guarded);
        // Whoever waits for a commitment finds out that it will not come in this epoch.
        partition.committed.notify_waiters();
        // What a hand-over says after it observed a state is never an ask.
        partition.carry_out(steps);
        drop(garbage);
    }

    /// The epoch goes on.
    fn keep(&self, id: PartitionId, guarded: &mut LockedPartition, members: Members) {
        if let Some(leading) = guarded.replica.as_mut().and_then(LocalReplica::leading_mut)
            && *leading.lead.members() != members
        {
            let has_shrunk = !leading.lead.members().in_sync.is_subset(&members.in_sync);
            leading.lead.observed(members, self.partitions.clock.mono_us());
            if has_shrunk {
                self.replication.start_backlog(leading);
            }
            self.replication.tell_all(id, leading);
        }
    }

    /// The partition begins here: from a retained replica, or empty.
    fn start(&self, id: PartitionId, guarded: &mut LockedPartition, epoch: Epoch, members: Members) {
        let Partitions { identity, clock, probe, .. } = &*self.partitions;
        let is_forgotten = members.recovered && planted::active(Bug::RecoveryForgotten);
        if !is_forgotten && self.lead_from_retained(id, guarded, epoch, &members) {
            return;
        }
        let lead = Lead::new(*identity, epoch, members, clock.mono_us(), self.replication.config);
        let mut leading = PrimaryState::new(lead);
        self.replication.tell_all(id, &mut leading);
        guarded.replica = Some(LocalReplica::new(self.partitions.empty_shard(id), Stream::Lead(leading)));
        probe.event(Event::Started { partition: id, epoch });
    }

    /// The copy becomes the primary's in this epoch, or goes on as such.
    pub(super) fn lead_on(
        &self,
        id: PartitionId,
        guarded: &mut LockedPartition,
        epoch: Epoch,
        members: Members,
    ) {
        let Some(LocalReplica { shard, pools, stream }) = guarded.replica.take() else { return };
        let (identity, now_us) = (self.partitions.identity, self.partitions.clock.mono_us());
        let (lead, behind) = match stream {
            Stream::Lead(leading) => (leading.lead.again(epoch, members, now_us), Changes::default()),
            Stream::Follow(following) => {
                let (lead, behind, lost) = following.follow.promote(identity, epoch, members, now_us);
                if lost > 0 {
                    tracing::warn!(
                        partition = id.0,
                        lost,
                        "changes were lost with the last primary, at least"
                    );
                    self.replication.counts.lost.fetch_add(lost, Relaxed);
                }
                self.replication.counts.promotions.fetch_add(1, Relaxed);
                (lead, behind)
            }
        };
        let mut leading = PrimaryState::new(lead);
        self.replication.start_backlog(&mut leading);
        self.replication.tell_all(id, &mut leading);
        let mut copy = LocalReplica { shard, pools, stream: Stream::Lead(leading) };
        self.memory.take_up_pools(&mut copy, guarded.random());
        self.apply_all(id, &mut copy, &behind, guarded.random());
        guarded.replica = Some(copy);
    }

    /// Applies changes that a complete replica has received.
    pub(super) fn apply_all(
        &self,
        id: PartitionId,
        copy: &mut LocalReplica,
        changes: &Changes,
        mut rng: u64,
    ) {
        for change in changes.iter() {
            rng = mix64(rng);
            if let Err(error) = self.apply(copy, &change, None, (self.partitions.now(), rng)) {
                tracing::error!(partition = id.0, %error, "a change that was received cannot be applied");
            }
        }
    }

    /// The copy becomes a replica's in this epoch, or goes on as such.
    fn follow_on(&self, guarded: &mut LockedPartition, epoch: Epoch, members: &Members) {
        let Some(LocalReplica { shard, pools, stream }) = guarded.replica.take() else { return };
        let (follow, fresh, admission) = match stream {
            Stream::Lead(leading) => (leading.lead.retire(epoch), Freshness::default(), Admission::Done),
            Stream::Follow(following) if following.is_blank() => {
                (following.follow.again(epoch), following.fresh, Admission::Pending)
            }
            Stream::Follow(Following { follow, fresh, .. }) => (follow.again(epoch), fresh, Admission::Done),
        };
        let fresh = fresh.again(follow.applied());
        let following = Following { follow, fresh, cursor: None, lost: members.lost, admission };
        let mut copy = LocalReplica { shard, pools, stream: Stream::Follow(following) };
        self.memory.take_up_pools(&mut copy, guarded.random());
        guarded.replica = Some(copy);
    }
}
