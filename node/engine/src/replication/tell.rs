//! All streams of a node: what a step did is one change, which everybody hears of who has to.
//!
//! Does not know how a change travels.

use super::{
    backlog::BacklogLimits,
    effects::{ChangeOrigin, EffectBuffer, EffectCounts, EffectSink},
    looks::Looks,
    pace::Pace,
};
use crate::partitions::{LocalReplica, Partitions, PrimaryState, Queue};
use predis_changes::{Changes, Draft};
use predis_replica::{Lead, StreamConfig};
use predis_types::{PartitionId, Replica, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};
use tokio::sync::{Notify, watch};

/// What replication counted since the node booted.
#[derive(Debug, Default)]
pub struct ReplicationCounts {
    /// Entries applied for other primaries.
    pub applied: AtomicU64,
    /// Pages of copies sent.
    pub pages: AtomicU64,
    /// For how long partitions were locked to read them, in microseconds.
    pub page_us: AtomicU64,
    /// The longest of these times.
    pub longest_page_us: AtomicU64,
    /// Copies that became the primary's.
    pub promotions: AtomicU64,
    /// Copies that could not take in what they were told, and are made anew.
    pub spoiled: AtomicU64,
    /// Entries that the primaries before were known to have and that were not here when this node took over.
    pub lost: AtomicU64,
}

/// All streams of a node.
pub struct Replication {
    pub(super) partitions: Arc<Partitions>,
    /// How patient streams are, and what they keep.
    pub(crate) config: StreamConfig,
    pub(super) effects: EffectCounts,
    pub(super) sink: Option<Box<dyn EffectSink>>,
    pub(crate) counts: ReplicationCounts,
    pub(super) queues: Mutex<BTreeMap<Replica, Arc<Queue>>>,
    /// Whose queues there are.
    pub(super) replicas: watch::Sender<Vec<Replica>>,
    /// Wakes whoever waits for replicas: one has answered.
    pub(super) heard: Notify,
    /// When in-sync sets have to be looked at.
    pub(super) looks: Looks,
    /// Wakes whoever drives hand-overs: one has what it waited for.
    pub(crate) drained: Notify,
    /// With fewer copies in sync a write under quorum is refused.
    pub(super) min_in_sync: AtomicUsize,
    pub(super) backlog: BacklogLimits,
    /// How fast pages of copies go out.
    pub(super) copy_pace: Pace,
}

impl Replication {
    /// None yet. Effects go to `sink` too, besides being counted.
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        config: StreamConfig,
        sink: Option<Box<dyn EffectSink>>,
    ) -> Replication {
        Replication {
            partitions,
            config,
            effects: EffectCounts::default(),
            sink,
            counts: ReplicationCounts::default(),
            queues: Mutex::default(),
            replicas: watch::Sender::default(),
            heard: Notify::new(),
            looks: Looks::default(),
            drained: Notify::new(),
            min_in_sync: AtomicUsize::new(1),
            backlog: BacklogLimits::default(),
            copy_pace: Pace::default(),
        }
    }

    /// Has writes under quorum refused with fewer copies in sync than this.
    pub fn set_min_in_sync(&self, copies: usize) {
        self.min_in_sync.store(copies, Relaxed);
    }

    pub(crate) fn min_in_sync(&self) -> usize {
        self.min_in_sync.load(Relaxed)
    }

    /// Whether as many copies are in sync as a write under quorum needs.
    pub(crate) fn has_enough(&self, lead: &Lead<Changes>) -> bool {
        lead.members().in_sync.len() >= self.min_in_sync()
    }

    /// Has pages of copies sent no faster than this, in bytes a second, to all replicas together; `None`: as fast as they
    /// are taken up.
    pub fn set_copy_rate(&self, bytes_per_second: Option<u64>) {
        self.copy_pace.set(bytes_per_second);
    }

    /// What a step on a copy is to be written down in, so that whoever has to know can be told.
    pub(crate) fn ledger(&self, copy: &LocalReplica) -> EffectBuffer {
        EffectBuffer::new(copy.leading().is_some_and(PrimaryState::is_told), self.is_heard())
    }

    /// Whether somebody besides replicas has to hear of effects now.
    #[inline]
    pub(crate) fn is_heard(&self) -> bool {
        self.sink.as_ref().is_some_and(|sink| sink.listens())
    }

    /// Who hears of effects, of reads, and of data that is gone.
    #[inline]
    pub(crate) fn sink(&self) -> Option<&dyn EffectSink> {
        self.sink.as_deref()
    }

    /// Counts effects and passes them on, as one change; to be called while the partition is locked.
    pub(crate) fn deliver(
        &self,
        id: PartitionId,
        copy: &mut LocalReplica,
        occasion: ChangeOrigin,
        ledger: &EffectBuffer,
    ) {
        if ledger.is_empty() {
            return;
        }
        ledger.count(&self.effects);
        let ChangeOrigin { tenant, is_quorum, at_us } = occasion;
        let at_ms = copy.shard.time_ms();
        if let Some(leading) = copy.leading_mut() {
            let PrimaryState { lead, queues, tap, .. } = &mut *leading;
            static NOTHING: Draft = Draft::new();
            let change = || ledger.draft.as_ref().unwrap_or(&NOTHING).of(tenant, at_ms);
            lead.append(at_us, |changes| changes.push(&change()));
            if let Some(tap) = tap {
                tap.add(&change());
            }
            if !is_quorum {
                lead.told();
            }
            queues.iter().for_each(|queue| queue.mark(id));
            if let (Some(sink), Some(heard)) = (&self.sink, &ledger.recorded) {
                sink.effects(id, lead.epoch(), tenant, heard, ledger.writer);
                if sink.is_notified(tenant) {
                    sink.events(tenant, &predis_shard::events(None, ledger.recorded_from(ledger.notified)));
                }
            }
            // Who owes an answer is looked at in time; one time is enough.
            if leading.look_us.is_none() && leading.lead.has_followers() {
                self.plan_look(id, leading, at_us);
            }
        }
    }

    /// Has every replica of a partition told what is new, each by its queue, and who should be in sync looked at.
    pub(crate) fn tell_all(&self, id: PartitionId, leading: &mut PrimaryState) {
        leading.queues = leading.lead.followers().map(|life| self.queue(life)).collect();
        leading.queues.iter().for_each(|queue| queue.mark(id));
        leading.without_room.retain(|replica| leading.lead.members().seated.contains(replica));
        self.plan_look(id, leading, self.partitions.clock.mono_us());
    }

    fn queue(&self, to: Replica) -> Arc<Queue> {
        let mut queues = lock(&self.queues);
        let count = self.partitions.all().len();
        queues.entry(to).or_insert_with(|| Arc::new(Queue::new(to, count))).clone()
    }

    /// Closes the queues of all but those that are told something still, and has new ones noticed.
    pub(crate) fn settle(&self, told: &BTreeSet<Replica>) {
        let mut queues = lock(&self.queues);
        queues.retain(|to, queue| {
            let keep = told.contains(to);
            if !keep {
                queue.close();
            }
            keep
        });
        self.replicas.send_if_modified(|lives| {
            let changed = !lives.iter().eq(queues.keys());
            if changed {
                *lives = queues.keys().copied().collect();
            }
            changed
        });
        drop(queues);
        // Who waits for replicas of what is another node's by now waits for nothing.
        self.heard.notify_waiters();
    }

    /// The replicas that this node has something to tell now and then, with every change of them.
    pub fn watch_replicas(&self) -> watch::Receiver<Vec<Replica>> {
        self.replicas.subscribe()
    }

    /// How many replicas this node tells what it does.
    pub fn replica_count(&self) -> usize {
        self.replicas.borrow().len()
    }

    /// The queue of one of them.
    pub fn queue_to(&self, to: Replica) -> Option<Arc<Queue>> {
        lock(&self.queues).get(&to).cloned()
    }

    /// Somebody waits until replicas have what there is to tell.
    pub fn hurry(&self) {
        lock(&self.queues).values().for_each(|queue| queue.hurry());
    }

    /// The partitions that a replica is told of by this node.
    pub fn told(&self, replica: Replica) -> Vec<PartitionId> {
        let told = self.partitions.all().iter().filter(|partition| {
            let guarded = partition.lock();
            guarded.primary().is_some_and(|leading| leading.queues.iter().any(|queue| queue.to == replica))
        });
        told.map(|partition| partition.id).collect()
    }

    /// What replication counted.
    pub fn counts(&self) -> &ReplicationCounts {
        &self.counts
    }

    /// The effects of all shards since the node booted.
    pub fn effect_counts(&self) -> &EffectCounts {
        &self.effects
    }
}
