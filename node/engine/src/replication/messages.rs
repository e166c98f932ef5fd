//! Builds the messages that a primary sends to a replica, and processes the replica's replies.
//!
//! A message has one part for each partition that it covers. A part carries changes from the partition's log and, during a
//! full sync, a page of keys. The node's sender tasks transmit the messages.

use super::primary::Replication;
use crate::partitions::{LocalReplica, LockedPartition, PageId, Partition, ReplicationQueue};
use bytes::Bytes;
use predis_changes::{Changes, Pager, encode_page};
use predis_replica::{Ack, Cursor, Decision, EntryStore, Part, decide};
use predis_shard::{DeviceFailed, Effect, Effects};
use predis_types::{Epoch, PartitionId, TenantId};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

/// A message with pages that takes longer than this, beyond the network round trip, makes full syncs back off.
const BACKOFF_THRESHOLD: Duration = Duration::from_millis(5);

/// Full syncs pause for this multiple of the time by which a message exceeded [`BACKOFF_THRESHOLD`].
const BACKOFF_FACTOR: u64 = 3;

/// The largest excess that counts towards the backoff. A slower message has met a process pause or a timeout, which says
/// nothing about the load.
const MAX_COUNTED_EXCESS: Duration = Duration::from_millis(250);

/// The approximate encoded size of a part without its log entries and page, in bytes.
const PART_OVERHEAD_BYTES: usize = 64;

/// The largest size to which a page grows to keep pace with concurrent changes, in bytes.
const MAX_PAGE_BYTES: u64 = 2 << 20;

/// A page that has grown stops at about this many keys, because its partition is locked while it is read.
const MAX_PAGE_KEYS: usize = 2_048;

/// How long commits wait for a replica whose disk is busy, in microseconds. Its usual timeout then takes it out of the in-sync set.
const MAX_DISK_WAIT_US: u64 = 10_000_000;

/// A message to a replica, and what building it has shown about the load on the link.
#[derive(Default)]
pub struct Message {
    /// The message's parts. In a message to another region, a partition may have one with changes, and a later one with a page.
    pub updates: Vec<PartitionUpdate>,
    /// How many of the due partitions were processed. The others are marked in the queue again.
    pub processed: usize,
    /// Whether changes were left for a later message.
    pub is_behind: bool,
    /// The size of the changes that were made since the last message, whether or not they are sent. It is measured only between
    /// regions.
    pub written_bytes: u64,
    /// Whether a log has dropped changes before they could be sent to an asynchronous replica.
    pub has_overrun: bool,
}

impl Message {
    /// Returns the approximate encoded size, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.updates.iter().map(PartitionUpdate::size_bytes).sum()
    }
}

/// One partition's part of a replication message.
pub struct PartitionUpdate {
    /// The partition that the part belongs to.
    pub partition: PartitionId,
    /// The log entries and stream positions.
    pub part: Part<Changes>,
    /// The page of a full sync that `part` announces, if any.
    pub page: Option<Page>,
    /// Whether the primary was allowed to serve the partition when it built this part. Only then can the replica use the
    /// part to bound its staleness.
    pub primary_was_serving: bool,
    /// Whether the part is only a heartbeat and carries nothing new.
    pub is_heartbeat: bool,
    /// The memory usage of each tenant's keys, in bytes. It is sent only to a replica that may need a full sync, so that the
    /// replica can reserve memory.
    pub bytes_by_tenant: Vec<(TenantId, u64)>,
}

impl PartitionUpdate {
    /// Returns the approximate encoded size, in bytes.
    pub fn size_bytes(&self) -> usize {
        PART_OVERHEAD_BYTES + self.part.entries.payloads().size_bytes() + self.page_bytes()
    }

    /// Returns the size of the page, or 0 if there is none.
    pub fn page_bytes(&self) -> usize {
        self.page.as_ref().map_or(0, |page| page.change.len())
    }
}

/// One page of a full sync: consecutive keys of one tenant, in hash order.
pub struct Page {
    /// An encoded change that sets the keys. It is empty if the page has no keys.
    pub change: Bytes,
    /// The position at which the full sync continues, or `None` if this is the last page.
    pub next: Option<Cursor>,
}

/// A replica's reply to one partition's part of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaReply {
    /// The replica processed the part, and reports its position.
    Ack(Ack),
    /// The replica ignored the part, because the partition is in another epoch according to its cluster metadata.
    OtherEpoch(Epoch),
    /// The replica ignored the part, because it does not have enough free memory for a full sync.
    OutOfMemory,
    /// The replica is loading its append-only log, or waits for it to be written. It may or may not have processed the part.
    DiskBusy,
}

/// Reads the next page of a full sync. If `may_grow`, adds further pages of the same tenant until it has half of `page_bytes`
/// or [`MAX_PAGE_KEYS`] keys.
fn read_page(
    pager: &mut Pager,
    replica: &LocalReplica,
    page_bytes: u64,
    may_grow: bool,
    now_us: u64,
) -> Result<(TenantId, Effects), DeviceFailed> {
    // Profiles belong to the first effects of a page, so no key may follow the piece of a collection.
    let may_grow = may_grow && pager.unread().is_empty();
    let (tenant, mut effects) = pager.read(&replica.shard, page_bytes, replica.pools.clocks(now_us))?;
    let mut size_bytes = page_size_bytes(&effects) as u64;
    while may_grow
        && pager.has_more_keys(&replica.shard, tenant)
        && effects.len() < MAX_PAGE_KEYS
        && size_bytes < page_bytes / 2
    {
        let (_, more) = pager.read(&replica.shard, page_bytes - size_bytes, replica.pools.clocks(now_us))?;
        size_bytes += page_size_bytes(&more) as u64;
        effects.append(more);
    }
    Ok((tenant, effects))
}

/// Returns the size of the keys and values in a page, in bytes.
pub(crate) fn page_size_bytes(page: &Effects) -> usize {
    page.as_slice().iter().map(Effect::size_bytes).sum()
}

impl Replication {
    /// Returns how many bytes the node's memory budget allows in flight to one replica.
    pub fn max_in_flight_bytes(&self, is_remote: bool) -> usize {
        let limits = &self.partitions.buffer_limits;
        if is_remote { limits.in_flight_bytes(self.replica_count()) } else { limits.window_bytes() }
    }

    /// Builds the next message, of about `max_bytes` at most, for the replica of `queue`. Earlier messages may still be in flight.
    /// They must be delivered, and their outcomes reported, in order.
    ///
    /// `due` lists the partitions in the order in which to add them, each with whether to send a heartbeat if it has nothing
    /// new.
    pub fn build_message(
        &self,
        queue: &ReplicationQueue,
        due: &[(PartitionId, bool)],
        max_bytes: usize,
    ) -> Message {
        self.collect_updates(queue, due, max_bytes, true)
    }

    /// Like [`Replication::build_message`], but adds the pages of full syncs only if `with_pages`.
    pub(super) fn collect_updates(
        &self,
        queue: &ReplicationQueue,
        due: &[(PartitionId, bool)],
        max_bytes: usize,
        with_pages: bool,
    ) -> Message {
        let mut message = Message { updates: Vec::with_capacity(due.len()), ..Message::default() };
        let mut remaining_bytes = max_bytes;
        let mut page_bytes = 0;
        // One lease check is enough. Every partition is read after the check, so its part reflects all changes that existed
        // when the lease was found valid.
        let lease_valid = self.partitions.lease.is_valid();
        while let Some(&(id, heartbeat_due)) = due.get(message.processed).filter(|_| remaining_bytes > 0) {
            message.processed += 1;
            let update =
                self.build_update(id, queue, remaining_bytes, heartbeat_due, lease_valid, with_pages);
            let Some(update) = update else { continue };
            remaining_bytes = remaining_bytes.saturating_sub(update.size_bytes());
            page_bytes += update.page_bytes();
            let part = &update.part;
            if !part.entries.is_empty() && part.first.0 + part.entries.len() as u64 <= part.last.0 {
                queue.mark(id);
                message.is_behind = true;
                remaining_bytes = 0;
            }
            message.updates.push(update);
        }
        due[message.processed..].iter().for_each(|(id, _)| queue.mark(*id));
        // Pages that fill a message do not count, because a full sync can afford to wait.
        message.is_behind |= message.processed < due.len() && page_bytes <= max_bytes / 2;
        // Batching has nothing more to gain, so the next message is not delayed.
        if message.is_behind {
            queue.request_flush();
        }
        message
    }

    /// Builds one partition's part for the replica of `queue`, with about `max_bytes` of log entries at most. Returns `None`
    /// if there is nothing to send or this node is not the partition's primary.
    pub(super) fn build_update(
        &self,
        id: PartitionId,
        queue: &ReplicationQueue,
        max_bytes: usize,
        heartbeat_due: bool,
        lease_valid: bool,
        with_page: bool,
    ) -> Option<PartitionUpdate> {
        let target = queue.to;
        let within_rate = self.full_sync_limiter.allows(|| self.partitions.clock.mono_us());
        let mut locked = self.partitions.get(id)?.lock();
        // No page can be read from an occupied partition: its shard is checked out, or holds a script's unreplicated writes.
        let may_send_page = with_page && within_rate && !locked.is_occupied();
        let local_state = self.partitions.local_state_with_lease(&locked, lease_valid);
        let is_serving = matches!(decide(&local_state, &locked.owner), Decision::Serve { .. });
        let replica = locked.replica.as_mut()?;
        let stream = &mut replica.as_primary_mut()?.stream;
        // A full sync that has to wait is retried with the queue's marks of low priority.
        if !may_send_page && stream.full_syncs().any(|(syncing, _)| syncing == target) {
            queue.mark_lazily(id);
        }
        let (part, has_news) = match stream.next_part_throttled(target, max_bytes, may_send_page) {
            Some(part) => (part, true),
            None => (stream.heartbeat(target).filter(|_| heartbeat_due)?, false),
        };
        let mut update = PartitionUpdate {
            partition: id,
            part,
            page: None,
            primary_was_serving: is_serving,
            is_heartbeat: !has_news,
            bytes_by_tenant: Vec::new(),
        };
        let Some(head) = update.part.page else {
            // The epoch history is sent only while the replica's position is unknown. Unless the replica is in sync, it may
            // turn out to need a full sync, for which it must first reserve memory.
            if !update.part.history.is_empty() && !stream.members().in_sync.contains(&target) {
                update.bytes_by_tenant = locked.bytes_by_tenant();
            }
            return Some(update);
        };

        // Read the page under the same lock as the log entries, so that it shows the shard as of the last of those entries.
        let started_us = self.partitions.clock.mono_us();
        // The pager with which this page starts is kept, because the page has to be read again if it is lost. So are those of
        // the pages in flight, and the replica's others are obsolete.
        let unacknowledged = replica.as_primary_mut()?.stream.acknowledged_pages(target)..=head.index;
        let page_id = PageId { replica: target, sync: head.sync_id, index: head.index };
        let pagers = &mut replica.as_primary_mut()?.pagers;
        pagers.retain(|saved_id, _| {
            saved_id.replica != target
                || saved_id.sync == head.sync_id && unacknowledged.contains(&saved_id.index)
        });
        let mut pager = pagers.get(&page_id).cloned().unwrap_or_default();
        debug_assert_eq!(pager.cursor(), Some(head.from), "only the first page has no saved pager");
        // There is one page in a message, so pages grow with the changes beside them. Otherwise a sync under heavy writes would
        // transfer the partition many times over as changes.
        let change_bytes = update.part.entries.payloads().size_bytes() as u64;
        let page_bytes = self.config.bytes_of_page(head.index).max((change_bytes / 2).min(MAX_PAGE_BYTES));
        // Reading fails only if the device has failed, and then the node is about to exit.
        let may_grow = page_bytes > self.config.page_bytes;
        let (tenant, effects) = read_page(&mut pager, replica, page_bytes, may_grow, started_us).ok()?;
        let next = pager.cursor();
        replica.as_primary_mut()?.pagers.insert(PageId { index: head.index + 1, ..page_id }, pager);
        let at_ms = replica.shard.time_ms();
        replica.as_primary_mut()?.stream.record_page_end(target, head, next);
        drop(locked);

        let locked_us = self.partitions.clock.mono_us().saturating_sub(started_us);
        self.counts.pages.fetch_add(1, Relaxed);
        self.counts.page_us.fetch_add(locked_us, Relaxed);
        self.counts.longest_page_us.fetch_max(locked_us, Relaxed);
        // The values share their bytes with the shard, so copying them into the page can wait until the lock is released.
        let change = encode_page(tenant, at_ms, &effects);
        self.full_sync_limiter.record_sent(change.len() as u64, started_us);
        update.page = Some(Page { change, next });
        Some(update)
    }

    /// Records how long a message with pages of a full sync took, excluding the network round trip. A long time means that
    /// the nodes are busy, so full syncs pause for a while to give clients priority.
    pub fn record_full_sync_latency(&self, latency: Duration) {
        let excess = latency.saturating_sub(BACKOFF_THRESHOLD).min(MAX_COUNTED_EXCESS);
        let pause_us = BACKOFF_FACTOR * excess.as_micros() as u64;
        self.full_sync_limiter.pause_until(self.partitions.clock.mono_us() + pause_us);
    }

    /// Processes the reply of the replica of `queue` to a message. Each item holds a partition, the epoch in which its part
    /// was sent, and the reply to that part.
    pub fn handle_replies(
        &self,
        queue: &ReplicationQueue,
        replies: impl IntoIterator<Item = (PartitionId, Epoch, ReplicaReply)>,
    ) {
        let now_us = self.partitions.clock.mono_us();
        let record = |(id, epoch, reply)| self.record_reply(queue, id, epoch, Some(reply), now_us);
        let advanced: Vec<&Partition> = replies.into_iter().filter_map(record).collect();
        // Notify only after all replies are recorded, so that a task that waits for several partitions wakes up once.
        advanced.into_iter().for_each(|partition| partition.committed.notify_waiters());
        self.reply_received.notify_waiters();
    }

    /// Records that a part sent in `epoch` got no reply, so it is unknown whether the replica of `queue` received it.
    pub fn handle_send_failure(&self, queue: &ReplicationQueue, id: PartitionId, epoch: Epoch) {
        if let Some(partition) = self.record_reply(queue, id, epoch, None, self.partitions.clock.mono_us()) {
            partition.committed.notify_waiters();
        }
    }

    /// Records that the replica of `queue` is unreachable, so that commits stop waiting for it where it was only about to join the
    /// in-sync set.
    pub fn handle_link_failure(&self, queue: &ReplicationQueue) {
        for partition in self.partitions.all() {
            let locked = partition.lock();
            let joining = locked.primary().filter(|primary| primary.stream.is_joining(queue.to));
            let Some(epoch) = joining.map(|primary| primary.stream.epoch()) else { continue };
            drop(locked);
            self.handle_send_failure(queue, partition.id, epoch);
        }
    }

    /// Records a replica's reply to one part, or the lack of a reply if `reply` is `None`. Returns the partition if its
    /// commit position has advanced.
    fn record_reply(
        &self,
        queue: &ReplicationQueue,
        id: PartitionId,
        epoch: Epoch,
        reply: Option<ReplicaReply>,
        now_us: u64,
    ) -> Option<&Partition> {
        let partition = self.partitions.get(id)?;
        let mut locked = partition.lock();
        let primary = locked.primary_in_epoch(epoch)?;
        self.record_link_progress(primary, now_us);
        let stream = &mut primary.stream;
        if !matches!(reply, None | Some(ReplicaReply::Ack(_))) {
            stream.record_rejection(queue.to);
        }
        let commit_advanced = match reply {
            // The partition is not marked again: the next heartbeat retries.
            Some(ReplicaReply::OutOfMemory) => {
                primary.out_of_memory.insert(queue.to);
                // An ignored part is sent again only in a new session.
                stream.handle_failure(queue.to, now_us)
            }
            Some(ReplicaReply::Ack(ack)) => {
                primary.out_of_memory.remove(&queue.to);
                primary.disk_busy_since_us.remove(&queue.to);
                let commit_advanced = stream.handle_ack(queue.to, ack, now_us);
                if stream.has_more_for(queue.to) {
                    queue.mark(id);
                }
                commit_advanced
            }
            Some(ReplicaReply::DiskBusy) => {
                queue.mark_lazily(id);
                let since_us = *primary.disk_busy_since_us.entry(queue.to).or_insert(now_us);
                let commit_advanced = if now_us < since_us + MAX_DISK_WAIT_US {
                    stream.delayed(queue.to, now_us);
                    false
                } else {
                    stream.handle_failure(queue.to, now_us)
                };
                // A replica that is loading will need the backlog, however long that takes.
                if primary.backlog_until_us.is_some() {
                    self.start_backlog(primary);
                }
                commit_advanced
            }
            // Even a failure can advance the commit position, because commits stop waiting for a replica that was only about
            // to join the in-sync set.
            Some(ReplicaReply::OtherEpoch(_)) | None => {
                queue.mark_lazily(id);
                stream.handle_failure(queue.to, now_us)
            }
        };
        self.after_progress(id, &mut locked, commit_advanced, now_us);
        commit_advanced.then_some(partition)
    }

    /// Passes a primary's progress on to its replicas, to the check of its in-sync set, and to a switchover.
    pub(super) fn after_progress(
        &self,
        id: PartitionId,
        locked: &mut LockedPartition,
        commit_advanced: bool,
        now_us: u64,
    ) {
        let in_switchover = locked.switchover.is_some();
        let Some(primary) = locked.replica.as_mut().and_then(LocalReplica::as_primary_mut) else { return };
        self.report_shrunk_log(primary, now_us);
        // The new commit position is urgent only in a switchover, where the next primary needs it.
        if commit_advanced && in_switchover {
            primary.flush_queues(id);
        } else if commit_advanced {
            primary.queues.iter().for_each(|queue| queue.mark_committed(id));
        }
        self.schedule_in_sync_check(id, primary, now_us);
        if in_switchover && locked.is_drained() {
            self.drained.notify_one();
        }
    }

    /// Returns a future that resolves when any replica next replies, or when the replica assignment is updated.
    pub fn next_reply(&self) -> tokio::sync::futures::Notified<'_> {
        self.reply_received.notified()
    }
}
