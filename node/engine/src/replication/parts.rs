//! What a replica is told next of each partition: changes, and pages of a copy that is being made for it.
//!
//! Does not know how it travels.

use super::tell::Replication;
use crate::partitions::Queue;
use bytes::Bytes;
use predis_changes::{Changes, of_page, page};
use predis_replica::{Cursor, Decision, Part, Row, decide};
use predis_types::{PartitionId, TenantId};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

/// How long a message with pages may take without a rest after it.
const SWIFT: Duration = Duration::from_millis(5);

/// How many times as long the rest is as it took beyond that.
const REST: u64 = 3;

/// A message that took longer than this has met a pause or a timeout, which says nothing about the load.
const LONGEST_BUSY: Duration = Duration::from_millis(250);

/// What a partition's part of a message takes besides its entries and pages, about.
const PART_BYTES: usize = 64;

/// What to tell a replica of one partition.
pub struct Outgoing {
    /// Which partition.
    pub partition: PartitionId,
    /// The stream's part.
    pub part: Part<Changes>,
    /// The page that it announces.
    pub page: Option<Page>,
    /// Whether the primary could answer for the partition when it made this.
    pub vouched: bool,
    /// Whether it says nothing new.
    pub beat: bool,
    /// For a replica that may need a full sync: the memory that each tenant's keys take, in bytes.
    pub sizes: Vec<(TenantId, u64)>,
}

impl Outgoing {
    /// How long it is, encoded, about.
    pub fn size_bytes(&self) -> usize {
        PART_BYTES
            + self.part.entries.row().size_bytes()
            + self.page.as_ref().map_or(0, |page| page.change.len())
    }
}

/// Keys of a copy, in hash order.
pub struct Page {
    /// An encoded change that sets the keys; empty when there are none.
    pub change: Bytes,
    /// Where the copy goes on; `None`: this is the last page.
    pub next: Option<Cursor>,
}

impl Replication {
    /// What to tell a replica of these partitions, about `room_bytes` of it; with each, whether also if nothing is new
    /// there. Returns how many of them there was room for, too: the others are marked again.
    pub fn parts(
        &self,
        queue: &Queue,
        due: &[(PartitionId, bool)],
        room_bytes: usize,
    ) -> (Vec<Outgoing>, usize) {
        let (mut left, mut told, mut changes_bytes) = (room_bytes, 0, 0);
        let mut outgoing = Vec::with_capacity(due.len());
        // What is found in partitions after it was valid includes all that there was then.
        let lease_valid = self.partitions.lease.is_valid();
        while let Some(&(id, beat)) = due.get(told).filter(|_| left > 0) {
            told += 1;
            let Some(part) = self.part(id, queue, left, (beat, lease_valid)) else { continue };
            let entries = PART_BYTES + part.part.entries.row().size_bytes();
            left = left.saturating_sub(part.size_bytes());
            changes_bytes += if part.beat { 0 } else { entries };
            outgoing.push(part);
        }
        due[told..].iter().for_each(|(id, _)| queue.mark(*id));
        // A message full of changes had company enough: those that are left need not wait for any. Copies can.
        if changes_bytes > room_bytes / 2 {
            queue.hurry();
        }
        (outgoing, told)
    }

    fn part(
        &self,
        id: PartitionId,
        queue: &Queue,
        room_bytes: usize,
        (beat, lease_valid): (bool, bool),
    ) -> Option<Outgoing> {
        let to = queue.to;
        let may_page = self.copy_pace.allows(|| self.partitions.clock.mono_us());
        let mut guarded = self.partitions.get(id)?.lock();
        let may_page = may_page && !guarded.is_occupied();
        let look = self.partitions.look_with(&guarded, lease_valid);
        let vouched = matches!(decide(&look, &guarded.owner), Decision::Serve { .. });
        let copy = guarded.replica.as_mut()?;
        let lead = &mut copy.leading_mut()?.lead;
        if !may_page && lead.copies().any(|(life, _)| life == to) {
            queue.mark_lazily(id);
        }
        let (part, beat) = match lead.part_now(to, room_bytes, may_page) {
            Some(part) => (part, false),
            None => (lead.beat(to).filter(|_| beat)?, true),
        };
        let Some(head) = part.page else {
            let may_need_sync = !part.history.is_empty() && !lead.members().in_sync.contains(&to);
            let sizes = if may_need_sync { guarded.sizes() } else { Vec::new() };
            return Some(Outgoing { partition: id, part, page: None, vouched, beat, sizes });
        };
        let begun_us = self.partitions.clock.mono_us();
        let (known, this) = (&mut copy.leading_mut()?.unread, (to, head.copy, head.index));
        known.retain(|page, _| page.0 != to || *page == this);
        let mut unread = known.get(&this).cloned().unwrap_or_default();
        // With a device that has failed the node is about to end.
        let (tenant, effects, next) =
            page(&copy.shard, head.from, &mut unread, self.config.bytes_of_page(head.index)).ok()?;
        if !unread.is_empty() {
            copy.leading_mut()?.unread.insert((to, head.copy, head.index + 1), unread);
        }
        let at_ms = copy.shard.time_ms();
        copy.leading_mut()?.lead.page_ends(to, head, next);
        drop(guarded);
        let took_us = self.partitions.clock.mono_us().saturating_sub(begun_us);
        self.counts.pages.fetch_add(1, Relaxed);
        self.counts.page_us.fetch_add(took_us, Relaxed);
        self.counts.longest_page_us.fetch_max(took_us, Relaxed);
        // Values share their bytes with the shard: they are copied after the lock is let go.
        let change = of_page(tenant, at_ms, &effects);
        self.copy_pace.sent(change.len() as u64, begun_us);
        Some(Outgoing {
            partition: id,
            part,
            page: Some(Page { change, next }),
            vouched,
            beat,
            sizes: Vec::new(),
        })
    }

    /// A message with pages of copies took so long, beyond the round trip. Where that is long, the nodes are busy: then
    /// copies are not sent for a while, and clients go first.
    pub fn copying_took(&self, took: Duration) {
        let busy = took.saturating_sub(SWIFT).min(LONGEST_BUSY);
        self.copy_pace.rest_until(self.partitions.clock.mono_us() + REST * busy.as_micros() as u64);
    }
}
