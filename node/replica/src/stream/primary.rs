//! The primary's side of replication: numbers changes, sends them to replicas, advances the commit position, and maintains the
//! in-sync set.

mod backlog;
mod disk;
mod in_sync;
mod progress;
mod remote;
mod step_down;

pub use in_sync::SetChange;
pub use progress::ResponsiveLag;
pub use remote::RemoteStatus;

use super::{
    Ack, Cursor, Entries, EntryStore, Members, PageHead, Part, StreamConfig,
    log::Log,
    peer::{InFlightPage, Peer, Stage},
    replica::Tail,
};
use in_sync::PendingChange;
use predis_types::planted::{self, Bug};
use predis_types::{Epoch, Replica, Sequence};
use std::collections::BTreeMap;

/// An append trims the log only if the log exceeds `max_bytes` divided by this number. Normally, acknowledgements trigger trims.
const APPEND_TRIM_DIVISOR: usize = 128;

/// The replication state of a partition's primary during one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PrimaryStream<R> {
    me: Replica,
    epoch: Epoch,
    config: StreamConfig,
    log: Log<R>,
    committed: Sequence,
    /// The last entry inherited from earlier epochs. An earlier primary may have committed any entry up to it.
    inherited: Sequence,
    /// The last entry that a client may have seen, or had acknowledged, before it was committed.
    exposed: Sequence,
    members: Members,
    peers: BTreeMap<Replica, Peer>,
    pending: Option<PendingChange>,
    last_sync_id: u64,
    last_session: u64,
    /// How many bytes of entries are kept for an absent replica. Zero disables the backlog.
    backlog_bytes: usize,
    /// A raised size limit for the log. The larger of this and `config.max_bytes` applies.
    allowed_bytes: usize,
    /// The last entry that is durable on this node's disk, or `None` if commits do not wait for the disk.
    synced: Option<Sequence>,
}

impl<R: EntryStore> PrimaryStream<R> {
    /// Creates the stream of a partition that starts empty.
    pub fn new(
        me: Replica,
        epoch: Epoch,
        members: Members,
        now: u64,
        config: StreamConfig,
    ) -> PrimaryStream<R> {
        let log = Log::new(Sequence(0), epoch);
        PrimaryStream::from_log(me, epoch, log, Sequence(0), members, now, config)
    }

    /// Creates the stream of a partition that resumes from saved data whose last entry is `last`. Every replica needs a full
    /// sync.
    pub fn resume(
        me: Replica,
        epoch: Epoch,
        last: Sequence,
        members: Members,
        now: u64,
        config: StreamConfig,
    ) -> PrimaryStream<R> {
        PrimaryStream::from_log(me, epoch, Log::new(last.next(), epoch), last.next(), members, now, config)
    }

    pub(super) fn from_log(
        me: Replica,
        epoch: Epoch,
        log: Log<R>,
        committed: Sequence,
        members: Members,
        now: u64,
        config: StreamConfig,
    ) -> PrimaryStream<R> {
        let inherited = log.last();
        let mut primary = PrimaryStream {
            me,
            epoch,
            config,
            log,
            committed,
            inherited,
            exposed: inherited,
            members: Members::default(),
            peers: BTreeMap::new(),
            pending: None,
            last_sync_id: 0,
            last_session: 0,
            backlog_bytes: 0,
            allowed_bytes: 0,
            synced: None,
        };
        primary.update_members(members, now);
        primary
    }

    /// Continues the stream in a later epoch. This node must have been the primary without interruption.
    #[must_use]
    pub fn into_epoch(self, epoch: Epoch, members: Members, now: u64) -> PrimaryStream<R> {
        let primary =
            PrimaryStream::from_log(self.me, epoch, self.log, self.committed, members, now, self.config);
        PrimaryStream { backlog_bytes: self.backlog_bytes, allowed_bytes: self.allowed_bytes, ..primary }
    }

    /// Turns the primary into a replica that has applied every entry. Unless all of them were committed, it may follow another
    /// primary only if [`Freshness::may_follow`](super::Freshness::may_follow) allows it.
    pub fn demote(self, epoch: Epoch) -> super::ReplicaStream<R> {
        let tail = Tail { applied: self.log.last(), log: self.log };
        super::ReplicaStream::from_log(epoch, tail, self.config)
    }

    /// Returns the epoch in which this node is the primary.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the sequence number of the last entry.
    pub fn last(&self) -> Sequence {
        self.log.last()
    }

    /// Returns the epoch of the last entry.
    pub fn last_epoch(&self) -> Epoch {
        self.log.last_epoch()
    }

    /// Returns the commit position. Every in-sync replica has all entries up to it.
    pub fn committed(&self) -> Sequence {
        self.committed
    }

    /// Returns the partition's replicas, as last reported from the cluster metadata.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// Returns the assigned replicas other than the primary.
    pub fn replicas(&self) -> impl Iterator<Item = Replica> + '_ {
        self.peers.keys().copied()
    }

    /// Returns true if there is a replica to send changes to.
    pub fn has_replicas(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Appends an entry and returns its sequence number. Calls `write` to store the payload only if a replica or the backlog
    /// needs it.
    pub fn append(&mut self, now: u64, write: impl FnOnce(&mut R)) -> Sequence {
        if !self.records_changes() {
            self.log.skip(self.epoch);
        } else {
            let before_bytes = self.log.size_bytes();
            self.log.push(self.epoch, write);
            for peer in self.peers.values_mut() {
                if peer.is_remote {
                    peer.written_bytes += self.log.size_bytes().saturating_sub(before_bytes) as u64;
                }
                peer.awaiting_ack_since.get_or_insert(now);
            }
            if self.log.size_bytes() > self.config.max_bytes / APPEND_TRIM_DIVISOR {
                self.trim(now);
            }
        }
        // If another replica is in sync, the entry cannot be committed before that replica acknowledges it.
        if self.members.in_sync.len() < 2 || planted::active(Bug::AckBeforeInSync) {
            self.commit();
        }
        self.log.last()
    }

    /// Applies a change of the partition's replicas within this epoch. Every in-sync replica must also be assigned.
    pub fn update_members(&mut self, members: Members, now: u64) {
        if members.version != self.members.version {
            self.pending = None;
        }
        // If this node missed a version of the replica set, an out-of-sync replica may have been unassigned, dropped its data and
        // been assigned again. Its recorded progress is therefore discarded.
        let skipped = members.version > self.members.version + 1;
        self.members = members;
        let Members { assigned, in_sync, .. } = &self.members;
        self.peers.retain(|replica, _| assigned.contains(replica) && (in_sync.contains(replica) || !skipped));
        for replica in assigned.iter().filter(|replica| **replica != self.me) {
            self.peers.entry(*replica).or_insert_with(|| {
                self.last_session += 1;
                Peer::new(self.last_session, now)
            });
        }
        for (replica, peer) in &mut self.peers {
            // A replica that has left the in-sync set may now get a full sync, so it is probed again.
            if self.members.in_sync.contains(replica) {
                peer.is_joining = false;
            } else if peer.stage == Stage::NeedsFullSync {
                peer.stage = Stage::Unknown;
            }
        }
        self.commit();
    }

    /// Returns the next message for a replica, with up to `max_bytes` of entries; the first entry may exceed that. Returns `None`
    /// if there is nothing to send or the replica is unknown. Report the outcomes to [`PrimaryStream::handle_ack`] or
    /// [`PrimaryStream::handle_failure`] in the order of the messages.
    pub fn next_part(&mut self, to: Replica, max_bytes: usize) -> Option<Part<R>> {
        self.next_part_throttled(to, max_bytes, true)
    }

    /// Like [`PrimaryStream::next_part`], but includes a full sync's next batch of keys only if `may_page` is true.
    pub fn next_part_throttled(&mut self, to: Replica, max_bytes: usize, may_page: bool) -> Option<Part<R>> {
        let last = self.log.last();
        let committed = self.committed;
        let epoch = self.epoch;
        let peer = self.peers.get_mut(&to)?;
        let session = peer.session;
        let first = Sequence(0);
        let entries = Entries::default();
        let probe = Part { epoch, session, first, entries, committed, last, page: None, history: Vec::new() };
        if matches!(&peer.stage, Stage::FullSync(sync) if !sync.has_begun()) {
            // The replica accepts no entries until the first page has reset its log.
            // The caller must learn of an overrun before the first page erases the replica's data.
            if !may_page || peer.is_remote && peer.has_overrun {
                return None;
            }
            peer.resume_from(last);
        }
        if peer.awaits_sync_position() {
            return Some(probe);
        }
        match &peer.stage {
            Stage::NeedsFullSync => None,
            Stage::Unknown => Some(Part { history: self.history(), ..probe }),
            Stage::Streaming | Stage::FullSync(_) if peer.sent < self.log.base() => {
                // The next entry that the replica needs has been trimmed from the log.
                peer.has_overrun = peer.is_remote;
                self.require_full_sync(to);
                self.next_part_throttled(to, max_bytes, may_page)
            }
            stage => {
                let first = peer.sent.next();
                let entries = self.log.copy(first, last, max_bytes);
                peer.sent = Sequence(peer.sent.0 + entries.len() as u64);
                peer.sent_to_end = peer.sent == last;
                let page = match stage {
                    Stage::FullSync(sync) if may_page && peer.sent == last => sync.next_page(last),
                    _ => None,
                };
                if entries.is_empty() && page.is_none() && peer.sent_commit >= committed {
                    return None;
                }
                peer.sent_commit = committed;
                Some(Part { first, entries, page, ..probe })
            }
        }
    }

    /// Starts a full sync, or records that the replica must leave the in-sync set first.
    fn require_full_sync(&mut self, replica: Replica) {
        let may_full_sync = !self.may_be_in_sync(replica);
        let Some(peer) = self.peers.get_mut(&replica) else { return };
        // The replies to the parts in flight must not be taken for replies to the full sync.
        self.last_session += 1;
        peer.start_session(self.last_session);
        if may_full_sync {
            self.last_sync_id += 1;
            peer.start_full_sync(self.last_sync_id, self.log.last());
        } else {
            peer.stage = Stage::NeedsFullSync;
        }
    }

    /// Returns a heartbeat, from which a streaming replica learns that it is up to date. Use it if there is nothing else to send.
    pub fn heartbeat(&self, to: Replica) -> Option<Part<R>> {
        let peer = self.peers.get(&to).filter(|peer| peer.stage == Stage::Streaming)?;
        Some(Part {
            epoch: self.epoch,
            session: peer.session,
            first: Sequence(0),
            entries: Entries::default(),
            committed: self.committed,
            last: self.log.last(),
            page: None,
            history: Vec::new(),
        })
    }

    /// Returns true if there is more to send to a replica than a new commit position.
    pub fn has_more_for(&self, to: Replica) -> bool {
        self.peers.get(&to).is_some_and(|peer| match peer.stage {
            Stage::NeedsFullSync => false,
            Stage::Streaming => peer.sent < self.log.last(),
            Stage::Unknown | Stage::FullSync(_) => true,
        })
    }

    /// Returns true if the commit position has advanced since it was last sent to a replica.
    pub fn has_unsent_commit(&self, to: Replica) -> bool {
        self.peers.get(&to).is_some_and(|peer| peer.sent_commit < self.committed)
    }

    /// Records where a full sync's scan continues after the batch of keys that is being sent. `next` is `None` at the end.
    pub fn record_page_end(&mut self, to: Replica, head: PageHead, next: Option<Cursor>) {
        if let Some(Peer { stage: Stage::FullSync(sync), .. }) = self.peers.get_mut(&to) {
            sync.in_flight.push_back(InFlightPage { at: head.at, next });
        }
    }

    /// Handles a replica's acknowledgement of a message sent in this epoch. Returns true if the commit position has advanced.
    pub fn handle_ack(&mut self, from: Replica, ack: Ack, now: u64) -> bool {
        let last = self.log.last();
        let base = self.log.base();
        let may_full_sync = !self.may_be_in_sync(from);
        let Some(peer) = self.peers.get_mut(&from) else { return false };
        if ack.session != peer.session || ack.matched > last {
            // The acknowledgement predates a failed send, or refers to entries that this primary never had.
            return false;
        }
        if peer.handle_ack(ack, base) {
            // A standby that returns from a cut also has data to lose.
            let has_data = ack.full_sync.is_none() && ack.matched > Sequence(0);
            peer.has_overrun |= has_data && self.members.asynchronous.contains(&from);
            self.require_full_sync(from);
        }
        let Some(peer) = self.peers.get_mut(&from) else { return false };
        peer.awaiting_ack_since = (peer.matched < last || peer.stage == Stage::NeedsFullSync).then_some(now);
        let joins = may_full_sync && !self.members.asynchronous.contains(&from);
        peer.is_joining = joins && peer.sent_to_end && peer.stage == Stage::Streaming;
        self.trim(now);
        self.commit()
    }

    /// Prepares to resend, because the last message may have been lost or the replica was not ready for it. Commits stop waiting
    /// for a replica that was only about to join the in-sync set. Returns true if the commit position has advanced as a result.
    pub fn handle_failure(&mut self, to: Replica, now: u64) -> bool {
        if let Some(peer) = self.peers.get_mut(&to) {
            peer.awaiting_ack_since.get_or_insert(now);
            self.last_session += 1;
            peer.start_session(self.last_session);
        }
        self.commit()
    }

    /// Restarts a replica's acknowledgement timer, if it is running. Call it when a delay is expected, as behind a large
    /// transfer.
    pub fn restart_ack_timer(&mut self, replica: Replica, now: u64) {
        if let Some(since) = self.peers.get_mut(&replica).and_then(|peer| peer.awaiting_ack_since.as_mut()) {
            *since = now;
        }
    }

    /// Records that the link to a replica has made progress until `until`. This partition was then only waiting for its turn, which
    /// does not count towards the replica's timeout for up to `max_wait_us`.
    pub fn record_link_progress(&mut self, replica: Replica, until: u64, max_wait_us: u64) {
        if let Some(peer) = self.peers.get_mut(&replica).filter(|peer| !peer.is_rejecting)
            && let Some(since) = peer.awaiting_ack_since
            && !planted::active(Bug::LinkProgressIgnored)
        {
            peer.excused_until = peer.excused_until.max(until.min(since.saturating_add(max_wait_us)));
        }
    }

    /// Records that a replica has replied with something other than an acknowledgement.
    pub fn record_rejection(&mut self, replica: Replica) {
        if let Some(peer) = self.peers.get_mut(&replica) {
            peer.is_rejecting = true;
        }
    }

    /// Returns true if `to` is another in-sync replica and every entry is committed, so that a switchover loses nothing.
    pub fn may_switch_over_to(&self, to: Replica) -> bool {
        to != self.me && self.members.in_sync.contains(&to) && self.lag() == 0
    }

    /// Returns true if a replica is in the in-sync set, or a pending proposal may add it. Commits must wait for such a replica.
    fn may_be_in_sync(&self, replica: Replica) -> bool {
        self.members.in_sync.contains(&replica)
            || self.pending.as_ref().is_some_and(|pending| pending.adding.contains(&replica))
    }

    /// Advances the commit position as far as the replicas and the disk allow. Returns true if it has moved.
    fn commit(&mut self) -> bool {
        let before = self.committed;
        let counted =
            self.peers.iter().filter(|(replica, peer)| peer.is_joining || self.may_be_in_sync(**replica));
        let lowest = counted.map(|(_, peer)| peer.matched).min();
        let mut committed = lowest.unwrap_or(self.log.last());
        if let Some(synced) = self.synced.filter(|_| !planted::active(Bug::ReplyBeforeLogSync)) {
            committed = committed.min(synced);
        }
        if planted::active(Bug::AckBeforeInSync) {
            committed = self.log.last();
        }
        self.committed = before.max(committed);
        debug_assert!(self.committed <= self.log.last(), "the commit position must be within the log");
        debug_assert!(
            self.committed == before
                || planted::active(Bug::AckBeforeInSync)
                || self
                    .peers
                    .iter()
                    .all(|(id, peer)| !self.may_be_in_sync(*id) || peer.matched >= self.committed),
            "a newly committed entry must be on every replica that may be in sync"
        );
        before < self.committed
    }

    /// Drops the entries that no replica needs, and enforces the log's size limits.
    pub fn trim(&mut self, now: u64) {
        // An unresponsive nearby replica may never return, so entries are kept for it only while it may be in sync.
        let needs_log = |(replica, peer): &(&Replica, &Peer)| {
            let is_receiving =
                peer.awaits_disk || matches!(peer.stage, Stage::Streaming | Stage::FullSync(_));
            let is_expected = if peer.is_remote {
                self.may_catch_up_remotely(peer, now)
            } else {
                is_receiving && !self.has_timed_out(peer, now)
            };
            peer.stage != Stage::NeedsFullSync && (is_expected || self.may_be_in_sync(**replica))
        };
        let needed = self.peers.iter().filter(needs_log).map(|(_, peer)| peer.matched);
        let unneeded = needed.min().unwrap_or(self.log.last()).min(self.committed);
        self.log.trim(unneeded, self.config.keep_bytes.max(self.backlog_bytes));
        // Entries whose commit clients are waiting for may exceed `max_bytes`, because the replicas need them to catch up. Their
        // total size is bounded by the client requests in flight.
        let max_bytes = self.config.max_bytes.saturating_add(self.log.largest_bytes());
        self.log.trim(self.committed.max(self.exposed), max_bytes.max(self.allowed_bytes));
        // Even uncommitted entries need a hard size limit, because waiting clients may time out and send further writes.
        self.log.trim(self.log.last(), max_bytes.saturating_mul(self.config.awaited_factor));
    }
}
