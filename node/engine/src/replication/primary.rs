//! The replication state that all partitions share: the queue of each replica, the settings and the counters.
//!
//! [`Replication::deliver`] turns the effects of one operation into one change and passes it to every consumer. This file
//! also reports the progress of replication for `WAIT`, `INFO`, metrics and the admin API.

use super::{
    backlog::BacklogLimits,
    effects::{ChangeOrigin, EffectBuffer, EffectCounts, EffectForms, EffectSink},
    flow_control::{WriteDelay, needs_flow_control},
    in_sync::CheckSchedule,
    rate_limit::RateLimiter,
};
use crate::partitions::{
    LocalReplica, LogTotals, Partitions, PrimaryState, ReplicaRole, ReplicationQueue, WriteThrottle,
};
use predis_changes::{ChangeEncoder, Changes, EncodedChange};
use predis_replica::{Cursor, PrimaryStream, StreamConfig};
use predis_shard::{POSITION_BITS, Shard};
use predis_types::{Epoch, NodeId, PartitionId, Replica, Sequence, lock};
use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};
use tokio::sync::{Notify, watch};

/// Counters of replication events since the node booted.
#[derive(Debug, Default)]
pub struct ReplicationCounts {
    /// The number of log entries from other primaries that this node has applied.
    pub applied: AtomicU64,
    /// The number of effects in those entries.
    pub applied_effects: AtomicU64,
    /// The number of full syncs that this node has received completely.
    pub received_full_syncs: AtomicU64,
    /// The number of full sync pages that this node has sent.
    pub pages: AtomicU64,
    /// The total time for which partitions were locked to read pages, in microseconds.
    pub page_us: AtomicU64,
    /// The longest time for which a partition was locked to read one page, in microseconds.
    pub longest_page_us: AtomicU64,
    /// The number of local replicas that were promoted to primary.
    pub promotions: AtomicU64,
    /// The number of times that a local replica could not apply a change and needed a resync.
    pub forced_resyncs: AtomicU64,
    /// The number of times that a replica on a live node has left an in-sync set because it did not keep up.
    pub left_behind: AtomicU64,
    /// The number of log entries that a previous primary was known to have, but that this node lacked when it was promoted.
    pub lost: AtomicU64,
}

/// Identifies a change in a partition's replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangePosition {
    /// The epoch of the primary when the position was taken.
    pub epoch: Epoch,
    /// The sequence number of the change.
    pub sequence: Sequence,
}

/// The replicas, not counting the primary, that have acknowledged a given change and all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AckCount {
    /// The number of replicas that have acknowledged the change.
    pub count: usize,
    /// Whether the partition has at least one replica and all of its replicas have acknowledged the change.
    pub all_acknowledged: bool,
}

/// A summary of replication across the partitions whose primary is this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationProgress {
    /// The largest number of log entries by which an in-sync replica of any partition is behind.
    pub lag: u64,
    /// The total number of entries that have been appended to the partitions' logs.
    pub offset: u64,
    /// The number of full syncs in progress.
    pub full_syncs: usize,
    /// The memory that the logs use, in bytes.
    pub log_bytes: usize,
}

/// A full sync from this node that is in progress or cannot start.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FullSyncProgress {
    /// The partition that is being synced.
    pub partition: PartitionId,
    /// The replica that receives the data.
    pub to: Replica,
    /// The estimated fraction of the keys that the replica has received, from 0 to 1.
    pub fraction_done: f64,
    /// Whether the full sync cannot start because the partition does not fit into the memory of the replica's node.
    pub out_of_memory: bool,
}

/// Replicates the partitions whose primary is this node.
pub struct Replication {
    pub(super) partitions: Arc<Partitions>,
    /// The timeouts and size limits with which replication streams start.
    pub config: StreamConfig,
    effect_counts: Arc<EffectCounts>,
    sink: Option<Box<dyn EffectSink>>,
    pub(crate) counts: Arc<ReplicationCounts>,
    /// The queue of each replica to which this node sends changes.
    queues: Mutex<BTreeMap<Replica, Arc<ReplicationQueue>>>,
    /// Publishes the keys of `queues`, so that the node can run one sender task per replica.
    replicas: watch::Sender<Vec<Replica>>,
    /// Wakes the tasks that wait for acknowledgements, such as `WAIT`, when a replica has replied.
    pub(super) reply_received: Notify,
    /// The times at which in-sync sets must be checked.
    pub(super) in_sync_checks: CheckSchedule,
    /// Wakes the task that drives switchovers when the in-sync replicas of a partition in a switchover have all its changes.
    pub(crate) drained: Notify,
    /// Notified when a switchover begins or continues.
    pub(crate) switching: Notify,
    /// Writes under quorum are rejected if a partition has fewer in-sync replicas than this, including the primary.
    min_in_sync: AtomicUsize,
    /// How long quorum writes wait for a stalled replica, and a partition for its turn on a busy link, in microseconds.
    pub(super) stall_timeout_us: AtomicU64,
    /// Bounds the wait of writers while the in-sync replicas of all partitions together are too far behind.
    pub(super) window_floor: Mutex<WriteThrottle>,
    /// How many replicas on each node the current metadata update has left behind.
    pub(super) unlogged_left_behind: Mutex<BTreeMap<NodeId, usize>>,
    pub(super) backlog: BacklogLimits,
    /// The memory of all primaries' logs.
    pub(super) log_totals: Arc<LogTotals>,
    /// Limits the rate at which the pages of full syncs are sent.
    pub(super) full_sync_limiter: RateLimiter,
}

/// Passes a primary's change to whatever is reading the shard in pages.
#[cold]
fn pass_to_readers(replica: &mut LocalReplica, change: &EncodedChange<'_>, has_relative_effects: bool) {
    let mut changes = Changes::default();
    changes.push(change);
    if has_relative_effects {
        changes
            .iter()
            .flat_map(|change| change.read(0))
            .for_each(|change| replica.follow_relative_effects(&change));
    }
    replica.capture(&changes, has_relative_effects);
}

impl Replication {
    /// Creates the state of a node that has no replicas yet. If there is a `sink`, it receives the effects of operations.
    /// The counters continue from those of the `previous` incarnation.
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        config: StreamConfig,
        sink: Option<Box<dyn EffectSink>>,
        previous: Option<&Replication>,
    ) -> Replication {
        let history_bytes = partitions.buffer_limits.history_bytes(partitions.all().len(), 0);
        Replication {
            partitions,
            config: StreamConfig { keep_bytes: config.keep_bytes.min(history_bytes), ..config },
            effect_counts: previous.map(|previous| previous.effect_counts.clone()).unwrap_or_default(),
            sink,
            counts: previous.map(|previous| previous.counts.clone()).unwrap_or_default(),
            queues: Mutex::default(),
            replicas: watch::Sender::default(),
            reply_received: Notify::new(),
            in_sync_checks: CheckSchedule::default(),
            drained: Notify::new(),
            switching: Notify::new(),
            min_in_sync: AtomicUsize::new(1),
            stall_timeout_us: AtomicU64::new(0),
            window_floor: Mutex::default(),
            unlogged_left_behind: Mutex::default(),
            backlog: BacklogLimits::new(config.keep_bytes),
            log_totals: Arc::default(),
            full_sync_limiter: RateLimiter::default(),
        }
    }

    /// Sets the number of in-sync replicas, including the primary, below which writes under quorum are rejected.
    pub fn set_min_in_sync(&self, replicas: usize) {
        self.min_in_sync.store(replicas, Relaxed);
    }

    pub(crate) fn min_in_sync(&self) -> usize {
        self.min_in_sync.load(Relaxed)
    }

    /// Returns true if the partition of `stream` has enough in-sync replicas to accept a write under quorum.
    pub(crate) fn has_min_in_sync(&self, stream: &PrimaryStream<Changes>) -> bool {
        stream.members().in_sync.len() >= self.min_in_sync()
    }

    /// Limits the combined rate of all full syncs from this node. With `None`, pages are sent as fast as the replicas accept
    /// them.
    pub fn set_full_sync_rate(&self, bytes_per_second: Option<u64>) {
        self.full_sync_limiter.set_rate(bytes_per_second);
    }

    /// Creates a buffer for the effects of an operation on `replica`, set up for the consumers that currently exist.
    pub(crate) fn new_effect_buffer(&self, replica: &LocalReplica) -> EffectBuffer {
        EffectBuffer::new(EffectForms {
            encoded: replica.records_changes(),
            recorded: self.is_sink_listening(),
        })
    }

    /// Returns true if there is a sink and it currently needs effects.
    #[inline]
    pub(crate) fn is_sink_listening(&self) -> bool {
        self.sink.as_ref().is_some_and(|sink| sink.is_listening())
    }

    /// Returns the sink that is notified of effects, tracked reads and dropped shards.
    #[inline]
    pub(crate) fn sink(&self) -> Option<&dyn EffectSink> {
        self.sink.as_deref()
    }

    /// Counts the effects of one operation. On a primary, also passes them as one change to the log, a backup in progress
    /// and the sink. Call it before the partition is unlocked, so that changes stay in order.
    ///
    /// Returns the delay that a client must wait for after the partition is unlocked, if a consumer is far behind. Background
    /// work ignores it.
    pub(crate) fn deliver(
        &self,
        id: PartitionId,
        replica: &mut LocalReplica,
        origin: ChangeOrigin,
        effects: &EffectBuffer,
    ) -> Option<WriteDelay> {
        if effects.is_empty() {
            return None;
        }
        debug_assert!(
            effects.draft.is_some() || !replica.records_changes(),
            "an operation must be encoded for the replicas, the log and the backups that receive it"
        );
        effects.add_counts_to(&self.effect_counts);
        let ChangeOrigin { tenant, is_quorum, at_us } = origin;
        let at_ms = replica.shard.time_ms();
        if replica.shard.has_exports() {
            replica.shard.end_change(tenant);
            replica.update_snapshot_backlog();
        }
        // The effects were not encoded if no replica or backup needs them. The log still advances its sequence number.
        static EMPTY_DRAFT: ChangeEncoder = ChangeEncoder::new();
        let draft = effects.draft.as_ref().unwrap_or(&EMPTY_DRAFT);
        let change = || draft.as_change(tenant, at_ms);
        if !replica.captures_mut().is_empty() || draft.has_relative_effects() && replica.has_pagers() {
            pass_to_readers(replica, &change(), draft.has_relative_effects());
        }
        let ReplicaRole::Primary(primary) = &mut replica.role else { return None };
        debug_assert!(
            primary.stream.waits_for_disk() || !self.partitions.log.settings().syncs_before_commit(),
            "under `appendfsync always`, every primary must sync before it commits"
        );

        primary.stream.append(at_us, |changes| changes.push(&change()));
        let mut delay = None;
        if needs_flow_control(primary) {
            delay = self.charge(id, primary, &change(), at_us);
        }
        if let Some(log) = &mut replica.log {
            log.add_change(&primary.stream, &change());
            delay = delay.or_else(|| self.delay_for_disk(id));
        }
        // Without quorum, clients see the change before it is committed. The primary must not step aside until it is, or an
        // acknowledged write would be lost.
        if !is_quorum {
            primary.stream.mark_exposed();
        }
        primary.queues.iter().for_each(|queue| queue.mark(id));

        if let (Some(sink), Some(recorded)) = (&self.sink, &effects.recorded)
            && !recorded.is_empty()
        {
            sink.effects(id, primary.stream.epoch(), tenant, recorded, effects.writer);
            if sink.wants_notifications(tenant) {
                sink.events(tenant, &predis_shard::events(None, effects.recorded_from(effects.notified)));
            }
        }
        // The replicas now owe an acknowledgement, so their timeout must be checked. One scheduled check is enough, because
        // each check schedules the next.
        if primary.next_check_us.is_none() && primary.stream.has_replicas() {
            self.schedule_in_sync_check(id, primary, at_us);
        }
        delay
    }

    /// Attaches a partition to the queues of its current replicas, marks it in each queue, and schedules a check of its
    /// in-sync set. Call it when this node becomes the primary, and when the partition's replicas change.
    pub(crate) fn attach_queues(&self, id: PartitionId, primary: &mut PrimaryState) {
        primary.queues = primary.stream.replicas().map(|replica| self.get_or_create_queue(replica)).collect();
        primary.queues.iter().for_each(|queue| queue.mark(id));
        primary.out_of_memory.retain(|replica| primary.stream.members().assigned.contains(replica));
        primary.replicas_synced.retain(|replica, _| primary.stream.members().in_sync.contains(replica));
        primary.disk_busy_since_us.retain(|replica, _| primary.stream.members().assigned.contains(replica));
        self.schedule_in_sync_check(id, primary, self.partitions.clock.mono_us());
    }

    fn get_or_create_queue(&self, replica: Replica) -> Arc<ReplicationQueue> {
        let mut queues = lock(&self.queues);
        let partition_count = self.partitions.all().len();
        queues
            .entry(replica)
            .or_insert_with(|| Arc::new(ReplicationQueue::new(replica, partition_count)))
            .clone()
    }

    /// Closes the queues of all replicas that are not in `active`, and publishes the resulting list of replicas to
    /// [`Replication::watch_replicas`].
    pub(crate) fn retain_queues(&self, active: &BTreeSet<Replica>) {
        let mut queues = lock(&self.queues);
        queues.retain(|replica, queue| {
            let keep = active.contains(replica);
            if !keep {
                queue.close();
            }
            keep
        });
        self.replicas.send_if_modified(|published| {
            let changed = !published.iter().eq(queues.keys());
            if changed {
                *published = queues.keys().copied().collect();
            }
            changed
        });
        drop(queues);
        // A task that waits for acknowledgements of a partition that has moved to another node would never get them.
        self.reply_received.notify_waiters();
    }

    /// Subscribes to the list of replicas to which this node sends changes.
    pub fn watch_replicas(&self) -> watch::Receiver<Vec<Replica>> {
        self.replicas.subscribe()
    }

    /// Returns the number of replicas to which this node sends changes. A node counts once for all its partitions.
    pub fn replica_count(&self) -> usize {
        self.replicas.borrow().len()
    }

    /// Returns the queue of `replica`, or `None` if this node sends no changes to it.
    pub fn queue_to(&self, replica: Replica) -> Option<Arc<ReplicationQueue>> {
        lock(&self.queues).get(&replica).cloned()
    }

    /// Returns the number of replicas in other regions whose links are too slow for this node's writes.
    pub fn overloaded_links(&self) -> usize {
        lock(&self.queues).values().filter(|queue| queue.is_overloaded()).count()
    }

    /// Returns the number of replicas that only gRPC reaches.
    pub fn grpc_links(&self) -> usize {
        lock(&self.queues).values().filter(|queue| queue.uses_grpc()).count()
    }

    /// Has pending changes sent to all replicas without delay. Call it before waiting for their acknowledgements.
    pub fn request_flush(&self) {
        lock(&self.queues).values().for_each(|queue| queue.request_flush());
    }

    /// Has a partition's commit position sent to the replicas that lack it, without delay.
    pub fn send_commit_position(&self, id: PartitionId) {
        let Some(locked) = self.partitions.get(id).map(|partition| partition.lock()) else { return };
        let Some(primary) = locked.primary() else { return };
        for queue in primary.queues.iter().filter(|queue| primary.stream.has_unsent_commit(queue.to)) {
            queue.mark(id);
            queue.request_flush();
        }
    }

    /// Returns the replication counters.
    pub fn counts(&self) -> &ReplicationCounts {
        &self.counts
    }

    /// Returns the counters for the effects of all shards.
    pub fn effect_counts(&self) -> &EffectCounts {
        &self.effect_counts
    }

    /// Returns a partition's epoch and the sequence number of its last change, if this node is its primary.
    pub fn last_change(&self, id: PartitionId) -> Option<ChangePosition> {
        let locked = self.partitions.get(id)?.lock();
        let stream = &locked.primary()?.stream;
        Some(ChangePosition { epoch: stream.epoch(), sequence: stream.last() })
    }

    /// Returns whether every in-sync replica has a partition's changes up to `sequence`, or `None` if this node is no longer the
    /// primary in `epoch`.
    pub fn is_committed(&self, id: PartitionId, epoch: Epoch, sequence: Sequence) -> Option<bool> {
        Some(self.partitions.get(id)?.lock().primary_in_epoch(epoch)?.stream.committed() >= sequence)
    }

    /// Counts the replicas that have acknowledged all changes of a partition up to `sequence`. Returns `None` if this node
    /// is no longer the primary in `epoch`, the epoch in which that change was made.
    pub fn ack_count(&self, id: PartitionId, epoch: Epoch, sequence: Sequence) -> Option<AckCount> {
        let mut locked = self.partitions.get(id)?.lock();
        let stream = &locked.primary_in_epoch(epoch)?.stream;
        let count = stream.confirmed_by(sequence);
        Some(AckCount { count, all_acknowledged: count > 0 && count == stream.replicas().count() })
    }

    /// Returns the full syncs from this node that are in progress, or that cannot start because the replica lacks memory.
    pub fn full_syncs(&self) -> Vec<FullSyncProgress> {
        let mut syncs = Vec::new();
        for partition in self.partitions.all() {
            let locked = partition.lock();
            let Some(replica) = &locked.replica else { continue };
            let Some(primary) = replica.as_primary() else { continue };
            syncs.extend(primary.stream.full_syncs().map(|(to, cursor)| FullSyncProgress {
                partition: partition.id,
                to,
                fraction_done: fraction_before(&replica.shard, cursor),
                out_of_memory: false,
            }));
            syncs.extend(primary.out_of_memory.iter().map(|&to| FullSyncProgress {
                partition: partition.id,
                to,
                fraction_done: 0.0,
                out_of_memory: true,
            }));
        }
        syncs
    }

    /// Returns how many replicas of a partition lag by at most `max_lag_us`, or `None` if this node is not its primary.
    pub fn replicas_within(&self, id: PartitionId, max_lag_us: u64, now_us: u64) -> Option<usize> {
        Some(self.partitions.get(id)?.lock().primary()?.stream.replicas_within(max_lag_us, now_us))
    }

    /// Returns a summary of replication across the partitions whose primary is this node.
    pub fn progress(&self) -> ReplicationProgress {
        let mut progress = ReplicationProgress::default();
        for partition in self.partitions.all() {
            if let Some(primary) = partition.lock().primary() {
                let stream = &primary.stream;
                progress.lag = progress.lag.max(stream.lag());
                progress.offset += stream.last().0;
                progress.full_syncs += stream.full_syncs().count();
                progress.log_bytes += stream.log_bytes();
            }
        }
        progress
    }
}

/// Estimates the fraction of a shard's keys that come before `cursor`, assuming that each tenant's keys are spread evenly
/// over the hash positions.
fn fraction_before(shard: &Shard, cursor: Cursor) -> f64 {
    let mut keys_before = 0.0;
    let mut total_keys = 0.0;
    for tenant in shard.tenants() {
        let keys = shard.stats(tenant).keys as f64;
        total_keys += keys;
        keys_before += match tenant.cmp(&cursor.tenant) {
            Ordering::Less => keys,
            Ordering::Equal => keys * cursor.position as f64 / (1u64 << POSITION_BITS) as f64,
            Ordering::Greater => 0.0,
        };
    }
    if total_keys == 0.0 { 0.0 } else { keys_before / total_keys }
}
