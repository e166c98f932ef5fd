//! The replica's side of replication: logs the entries that it receives, and returns them for applying once they are committed.
//!
//! It behaves the same whether or not the replica is in the in-sync set.

use super::{Ack, Entries, EntryStore, Members, PageHead, Part, PrimaryStream, StreamConfig, log::Log};
use predis_types::planted::{self, Bug};
use predis_types::{Epoch, Replica, Sequence};

/// A replica's log and applied position. Entries up to `applied` are in the shard, and later ones are only in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Tail<R> {
    pub(super) log: Log<R>,
    pub(super) applied: Sequence,
}

/// The progress of an incoming full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct IncomingSync {
    sync_id: u64,
    pages: u64,
}

/// The replication state of one replica of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaStream<R> {
    epoch: Epoch,
    /// The highest [`Part::session`] seen in this epoch. Messages with a lower one are outdated, and are ignored.
    session: u64,
    config: StreamConfig,
    tail: Tail<R>,
    /// The last entry that is known to match the log of this epoch's primary.
    matched: Sequence,
    /// The epoch and last entry of the most recent primary that has contacted this replica.
    primary_last: (Epoch, Sequence),
    receiving: Option<IncomingSync>,
    /// Whether an entry could not be applied, so that the replica needs a full sync.
    needs_resync: bool,
}

/// The work that a replication message requires. The caller clears the shard, applies the entries, loads the full sync's keys and
/// acknowledges the message, in that order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Received<R> {
    /// Whether a full sync starts, so that the shard must be cleared first.
    pub starts_full_sync: bool,
    /// The entries to apply now, in order.
    pub apply: R,
    /// Whether to load the batch of full-sync keys in the message. Call [`ReplicaStream::page_loaded`] afterwards.
    pub page: bool,
    /// The last log entry that the message left unchanged. Any entries after it come from the message.
    pub kept: Sequence,
}

impl<R: EntryStore> ReplicaStream<R> {
    /// Creates an empty replica.
    pub fn new(epoch: Epoch, config: StreamConfig) -> ReplicaStream<R> {
        ReplicaStream::from_log(
            epoch,
            Tail { log: Log::new(Sequence(0), Epoch(0)), applied: Sequence(0) },
            config,
        )
    }

    /// Creates a replica that was loaded from disk. It has applied every entry up to `last`, which was written in `last_epoch`.
    pub fn restored(last: Sequence, last_epoch: Epoch, config: StreamConfig) -> ReplicaStream<R> {
        ReplicaStream::from_log(last_epoch, Tail { log: Log::new(last, last_epoch), applied: last }, config)
    }

    pub(super) fn from_log(epoch: Epoch, tail: Tail<R>, config: StreamConfig) -> ReplicaStream<R> {
        let matched = tail.applied;
        let primary_last = (epoch, tail.log.last());
        ReplicaStream {
            epoch,
            session: 0,
            config,
            tail,
            matched,
            primary_last,
            receiving: None,
            needs_resync: false,
        }
    }

    /// Returns the epoch whose primary this replica follows.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the sequence number of the last entry received.
    pub fn last(&self) -> Sequence {
        self.tail.log.last()
    }

    /// Returns the epoch of the last entry. If two replicas conflict, the one with the later epoch wins.
    pub fn last_epoch(&self) -> Epoch {
        self.tail.log.last_epoch()
    }

    /// Returns the last entry that the most recent primary is known to have had.
    pub fn primary_last(&self) -> Sequence {
        self.primary_last.1
    }

    /// Returns the sequence number of the last applied entry.
    pub fn applied(&self) -> Sequence {
        self.tail.applied
    }

    /// Returns true unless a full sync is in progress.
    pub fn is_complete(&self) -> bool {
        self.receiving.is_none()
    }

    /// Records that an entry could not be applied. The replica keeps applying later entries, so that nothing more is lost if it
    /// is promoted. But it requests a full sync until it gets one, which makes the primary remove it from the in-sync set.
    pub fn request_resync(&mut self) {
        self.needs_resync = true;
    }

    /// Returns true if an entry could not be applied, and no full sync has started since.
    pub fn needs_resync(&self) -> bool {
        self.needs_resync
    }

    /// Returns the size of the log, in bytes.
    pub fn log_bytes(&self) -> usize {
        self.tail.log.size_bytes()
    }

    /// Changes how many bytes of applied entries are kept, from which other replicas catch up if this one is promoted.
    pub fn keep_history(&mut self, bytes: usize) {
        self.config.keep_bytes = bytes;
        self.tail.log.trim(self.tail.applied, bytes);
    }

    /// Continues in a later epoch. All applied entries must be committed. Unapplied entries are kept until they can be compared
    /// with the new primary's log, because this node might be the only one that has them.
    #[must_use]
    pub fn into_epoch(mut self, epoch: Epoch) -> ReplicaStream<R> {
        self.epoch = epoch;
        self.session = 0;
        self.matched = self.tail.applied;
        self
    }

    /// Promotes the replica. Returns the primary's stream, the entries that must be applied before serving, and a lower bound
    /// on the number of the previous primary's entries that are lost.
    pub fn promote(
        self,
        me: Replica,
        epoch: Epoch,
        members: Members,
        now: u64,
    ) -> (PrimaryStream<R>, R, u64) {
        let Tail { log, applied } = self.tail;
        let unapplied = log.copy(applied.next(), log.last(), usize::MAX).into_payloads();
        let lost = self.primary_last.1.0.saturating_sub(log.last().0);
        (PrimaryStream::from_log(me, epoch, log, applied, members, now, self.config), unapplied, lost)
    }

    /// Handles a replication message from this epoch's primary, and returns the work that the caller must do.
    pub fn receive(&mut self, part: &Part<R>) -> Received<R> {
        let mut received =
            Received { starts_full_sync: false, apply: R::default(), page: false, kept: self.last() };
        if part.session < self.session {
            return received;
        }
        self.session = part.session;
        self.primary_last = self.primary_last.max((part.epoch, part.last));
        self.truncate_stale_tail(part.last);
        received.kept = self.append_entries(part);
        if let Some(head) = part.page {
            received.starts_full_sync = self.start_full_sync(head);
            received.page = self.is_next_page(head);
        }
        received.apply = self.commit(part.committed);
        received
    }

    /// Returns the epoch of the last applied entry.
    pub fn applied_epoch(&self) -> Epoch {
        self.tail.log.epoch_at(self.tail.applied)
    }

    /// Returns the entries that this replica has received but not applied.
    pub fn unapplied(&self) -> Entries<R> {
        let Tail { log, applied } = &self.tail;
        log.copy(applied.next(), log.last(), usize::MAX)
    }

    /// Replaces the entries after `kept` with `entries`, which were read from disk. Returns false, and changes nothing, if that
    /// would leave a gap or replace an applied entry.
    pub fn replay(&mut self, kept: Sequence, entries: &Entries<R>) -> bool {
        if !(self.applied()..=self.last()).contains(&kept) {
            return false;
        }
        self.tail.log.truncate(kept);
        self.tail.log.append(entries, 0);
        self.epoch = self.epoch.max(self.last_epoch());
        self.matched = self.last();
        self.primary_last = (self.epoch, self.last());
        true
    }

    /// Records that a full sync's batch of keys was loaded into the shard. The last batch completes the full sync.
    pub fn page_loaded(&mut self, head: PageHead, is_last: bool) {
        if self.is_next_page(head) {
            let receiving = IncomingSync { sync_id: head.sync_id, pages: head.index + 1 };
            self.receiving = (!is_last).then_some(receiving);
        }
    }

    /// Returns the acknowledgement to send to the primary.
    pub fn ack(&self) -> Ack {
        // Reporting a full sync ID that no primary uses makes the primary start a new full sync.
        let resync_request = self.needs_resync.then_some((u64::MAX, 0));
        let full_sync =
            resync_request.or(self.receiving.map(|receiving| (receiving.sync_id, receiving.pages)));
        Ack { session: self.session, matched: self.matched, full_sync }
    }

    /// Drops entries of earlier epochs beyond `last`, the end of the current primary's log, because clients may already have
    /// seen the partition without them. Entries of this epoch stay, because `last` may come from a delayed message.
    fn truncate_stale_tail(&mut self, last: Sequence) {
        let log = &mut self.tail.log;
        if last < log.last() && log.last_epoch() < self.epoch {
            log.truncate(last.max(self.tail.applied));
        }
    }

    /// Adds a message's new entries to the log, replacing any that conflict. Returns the last entry that was left unchanged.
    fn append_entries(&mut self, part: &Part<R>) -> Sequence {
        let mut kept = self.last();
        let next = self.matched.next();
        // Entries that already match are sent again if an acknowledgement was lost.
        let skipped = match next.0.checked_sub(part.first.0) {
            Some(skipped) => usize::try_from(skipped).unwrap_or(usize::MAX),
            None if planted::active(Bug::LogGapIgnored) => 0,
            None => return kept,
        };
        let log = &mut self.tail.log;
        let entries = &part.entries;
        let new = entries.len().saturating_sub(skipped);
        let both = log.epochs(next).zip(entries.epochs(skipped));
        let known = both.take_while(|(local, received)| local == received).count();
        if known < new {
            kept = Sequence(self.matched.0 + known as u64);
            log.truncate(kept);
            log.append(entries, skipped + known);
        }
        self.matched = Sequence(self.matched.0 + new as u64);
        kept
    }

    /// Returns true if [`ReplicaStream::receive`] would discard this replica's data for a full sync.
    pub fn would_start_full_sync(&self, part: &Part<R>) -> bool {
        // The entries in the same part may bring the replica up to date.
        let catches_up = !part.entries.is_empty() && part.first <= self.matched.next();
        part.session >= self.session
            && !catches_up
            && part.page.is_some_and(|head| self.needs_full_sync(head))
    }

    /// Returns true if `head` describes the first batch of keys of a new full sync that this replica needs.
    fn needs_full_sync(&self, head: PageHead) -> bool {
        let known = self.receiving.is_some_and(|receiving| receiving.sync_id >= head.sync_id);
        let is_unneeded = self.matched >= head.at && self.receiving.is_none() && !self.needs_resync;
        head.index == 0 && !known && !is_unneeded
    }

    /// Resets the log if `head` starts a full sync that this replica needs. Returns true if so.
    fn start_full_sync(&mut self, head: PageHead) -> bool {
        if !self.needs_full_sync(head) {
            return false;
        }
        self.needs_resync = false;
        self.tail = Tail { log: Log::new(head.at, self.epoch), applied: head.at };
        self.matched = head.at;
        self.receiving = Some(IncomingSync { sync_id: head.sync_id, pages: 0 });
        true
    }

    /// Returns true if `head` describes the batch of keys that the current full sync expects next.
    fn is_next_page(&self, head: PageHead) -> bool {
        self.matched == head.at
            && self.receiving == Some(IncomingSync { sync_id: head.sync_id, pages: head.index })
    }

    /// Advances the applied position towards `committed`, and returns the entries to apply. During a full sync, uncommitted
    /// entries are applied too. That is safe because an incomplete replica is discarded when the epoch changes.
    pub fn commit(&mut self, committed: Sequence) -> R {
        let applies_uncommitted = self.receiving.is_some() || planted::active(Bug::UncommittedShown);
        let upto = if applies_uncommitted { self.matched } else { committed.min(self.matched) };
        let Tail { log, applied } = &mut self.tail;
        let mut apply = log.copy(applied.next(), upto, usize::MAX).into_payloads();
        *applied = Sequence(applied.0 + apply.len() as u64);
        if planted::active(Bug::SnapshotWithoutTail) && self.receiving.is_some() {
            apply = R::default();
        }
        debug_assert!(*applied <= self.matched, "only entries that match the primary's log may be applied");
        debug_assert!(
            (log.base()..=log.last()).contains(&*applied),
            "the log must continue the applied entries"
        );
        log.trim(*applied, self.config.keep_bytes);
        apply
    }
}
