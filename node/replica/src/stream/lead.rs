//! A primary's side: numbers what changes, brings every replica up to date, knows what is committed, and who
//! should be in sync.

mod aside;
mod backlog;
mod disk;
mod progress;
mod sets;

pub use progress::ResponsiveLag;
pub use sets::SetChange;

use super::{
    Ack, Cursor, Entries, Members, PageHead, Part, Row, StreamConfig,
    follow::Tail,
    log::Log,
    peer::{Copying, Peer, Stage, UnderWay},
};
use predis_types::planted::{self, Bug};
use predis_types::{Epoch, Replica, Sequence};
use sets::Asked;
use std::collections::BTreeMap;

/// Replies trim the log, so an append does that only once the log has reached its limit divided by this number.
const APPEND_TRIM_DIVISOR: usize = 128;

/// The primary of one partition in one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lead<R> {
    me: Replica,
    epoch: Epoch,
    config: StreamConfig,
    log: Log<R>,
    committed: Sequence,
    /// Up to where its log is of earlier epochs: any of that may have been committed then.
    inherited: Sequence,
    /// The last change that somebody was told of before it was committed, or may have been.
    told: Sequence,
    members: Members,
    peers: BTreeMap<Replica, Peer>,
    asked: Option<Asked>,
    copies: u64,
    sessions: u64,
    /// How many bytes of entries are kept for a replica that is absent; 0: none.
    backlog_bytes: usize,
    /// The size to which the log may grow if that is more than `config.most_bytes`.
    allowed_bytes: usize,
    /// The last entry that is on this node's disk, if commits wait for that.
    synced: Option<Sequence>,
}

impl<R: Row> Lead<R> {
    /// The primary of a partition that begins empty.
    pub fn new(me: Replica, epoch: Epoch, members: Members, now: u64, config: StreamConfig) -> Lead<R> {
        let log = Log::new(Sequence(0), epoch);
        Lead::with(me, epoch, (log, Sequence(0)), members, now, config)
    }

    /// The stream of a partition that goes on from a saved copy with this last change. Every replica needs a copy.
    pub fn resume(
        me: Replica,
        epoch: Epoch,
        last: Sequence,
        members: Members,
        now: u64,
        config: StreamConfig,
    ) -> Lead<R> {
        Lead::with(me, epoch, (Log::new(last.next(), epoch), last.next()), members, now, config)
    }

    pub(super) fn with(
        me: Replica,
        epoch: Epoch,
        (log, committed): (Log<R>, Sequence),
        members: Members,
        now: u64,
        config: StreamConfig,
    ) -> Lead<R> {
        let inherited = log.last();
        let mut lead = Lead {
            me,
            epoch,
            config,
            log,
            committed,
            inherited,
            told: inherited,
            members: Members::default(),
            peers: BTreeMap::new(),
            asked: None,
            copies: 0,
            sessions: 0,
            backlog_bytes: 0,
            allowed_bytes: 0,
            synced: None,
        };
        lead.observed(members, now);
        lead
    }

    /// The same primary in a later epoch, which it was given without a break.
    #[must_use]
    pub fn again(self, epoch: Epoch, members: Members, now: u64) -> Lead<R> {
        let lead = Lead::with(self.me, epoch, (self.log, self.committed), members, now, self.config);
        Lead { backlog_bytes: self.backlog_bytes, allowed_bytes: self.allowed_bytes, ..lead }
    }

    /// Turns it into a replica that has applied every entry. Unless all of them were committed, it may follow another
    /// primary only if [`Freshness::may_follow`](super::Freshness::may_follow) allows it.
    pub fn retire(self, epoch: Epoch) -> super::Follow<R> {
        let tail = Tail { applied: self.log.last(), log: self.log };
        super::Follow::with(epoch, tail, self.config)
    }

    /// The epoch in which it leads.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The last change.
    pub fn last(&self) -> Sequence {
        self.log.last()
    }

    /// The epoch of that change.
    pub fn last_epoch(&self) -> Epoch {
        self.log.last_epoch()
    }

    /// The last change that everybody in sync has.
    pub fn committed(&self) -> Sequence {
        self.committed
    }

    /// Who holds the partition, as it was last told.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// The replicas besides itself.
    pub fn followers(&self) -> impl Iterator<Item = Replica> + '_ {
        self.peers.keys().copied()
    }

    /// Whether anybody is to be told of changes.
    pub fn has_followers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Adds a change. What it says `write` adds to what others say, if somebody is to be told.
    pub fn append(&mut self, now: u64, write: impl FnOnce(&mut R)) -> Sequence {
        if !self.records_changes() {
            self.log.skip(self.epoch);
        } else {
            self.log.push(self.epoch, write);
            for peer in self.peers.values_mut() {
                peer.owes_since.get_or_insert(now);
            }
            if self.log.size_bytes() > self.config.most_bytes / APPEND_TRIM_DIVISOR {
                self.trim(now);
            }
        }
        // Somebody else in sync cannot have it yet.
        if self.members.in_sync.len() < 2 || planted::active(Bug::AckBeforeInSync) {
            self.commit();
        }
        self.log.last()
    }

    /// Takes note of who holds the partition in this epoch; whoever is in sync is seated.
    pub fn observed(&mut self, members: Members, now: u64) {
        if members.version != self.members.version {
            self.asked = None;
        }
        // Where versions were skipped, one that is not in sync may have lost its seat, and with it what it had.
        let skipped = members.version > self.members.version + 1;
        self.members = members;
        let Members { seated, in_sync, .. } = &self.members;
        self.peers.retain(|life, _| seated.contains(life) && (in_sync.contains(life) || !skipped));
        for life in seated.iter().filter(|life| **life != self.me) {
            self.peers.entry(*life).or_insert_with(|| {
                self.sessions += 1;
                Peer::new(self.sessions, now)
            });
        }
        for (life, peer) in &mut self.peers {
            // One that has left the set can have a copy: what it has is found out anew.
            if self.members.in_sync.contains(life) {
                peer.nears = false;
            } else if peer.stage == Stage::Unfit {
                peer.stage = Stage::Unknown;
            }
        }
        self.commit();
    }

    /// What to tell a replica now, entries of no more than `room_bytes` (but at least one); `None`: nothing, or it
    /// is none. Until [`Lead::answered`] or [`Lead::failed`] nothing more may be asked for.
    pub fn part(&mut self, to: Replica, room_bytes: usize) -> Option<Part<R>> {
        self.part_now(to, room_bytes, true)
    }

    /// [`Lead::part`], with a page of a copy only if one may be sent now.
    pub fn part_now(&mut self, to: Replica, room_bytes: usize, may_page: bool) -> Option<Part<R>> {
        let (last, committed, epoch) = (self.log.last(), self.committed, self.epoch);
        let may_copy = !self.counts(to);
        let peer = self.peers.get_mut(&to)?;
        let (session, first) = (peer.session, Sequence(0));
        let entries = Entries::default();
        let ask = Part { epoch, session, first, entries, committed, last, page: None, history: Vec::new() };
        match &mut peer.stage {
            Stage::Unfit => None,
            Stage::Unknown => Some(Part { history: self.history(), ..ask }),
            Stage::Copying(Copying { under_way: Some(_), .. }) => Some(ask),
            Stage::Streaming | Stage::Copying(_) if peer.sent < self.log.base() => {
                // What it would need next is kept no more.
                if may_copy {
                    self.copies += 1;
                    peer.begin_copy(self.copies, last);
                    return self.part_now(to, room_bytes, may_page);
                }
                peer.stage = Stage::Unfit;
                None
            }
            // Before its first page a copy can take no entries.
            Stage::Copying(Copying { pages: 0, .. }) if !may_page => None,
            stage => {
                let first = peer.sent.next();
                let entries = self.log.copy(first, last, room_bytes);
                peer.sent = Sequence(peer.sent.0 + entries.len() as u64);
                peer.reaches = peer.sent == last;
                let page = match stage {
                    Stage::Copying(copying) if may_page && peer.sent == last => Some(PageHead {
                        copy: copying.copy,
                        index: copying.pages,
                        at: last,
                        from: copying.from,
                    }),
                    _ => None,
                };
                if entries.is_empty() && page.is_none() && peer.told >= committed {
                    return None;
                }
                peer.told = committed;
                Some(Part { first, entries, page, ..ask })
            }
        }
    }

    /// What to tell a replica that has been told everything, so that it knows: instead of a part, when there is none.
    pub fn beat(&self, to: Replica) -> Option<Part<R>> {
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

    /// Whether [`Lead::part`] has more than news of what is committed.
    pub fn has_more_for(&self, to: Replica) -> bool {
        self.peers.get(&to).is_some_and(|peer| match peer.stage {
            Stage::Unfit => false,
            Stage::Streaming => peer.sent < self.log.last(),
            Stage::Unknown | Stage::Copying(_) => true,
        })
    }

    /// The page that the last part to a replica asked for ends here; `None`: it is the last one.
    pub fn page_ends(&mut self, to: Replica, head: PageHead, next: Option<Cursor>) {
        if let Some(Peer { stage: Stage::Copying(copying), .. }) = self.peers.get_mut(&to) {
            copying.under_way = Some(UnderWay { at: head.at, next });
        }
    }

    /// A replica answered a part of this epoch. True when more is committed than before.
    pub fn answered(&mut self, from: Replica, ack: Ack, now: u64) -> bool {
        let (last, base) = (self.log.last(), self.log.base());
        let may_copy = !self.counts(from);
        let Some(peer) = self.peers.get_mut(&from) else { return false };
        if ack.session != peer.session || ack.matched > last {
            // It speaks of what it had before, or of an epoch that this primary knows nothing of.
            return false;
        }
        if peer.answered(ack, base) {
            if may_copy {
                self.copies += 1;
                peer.begin_copy(self.copies, last);
            } else {
                peer.stage = Stage::Unfit;
            }
        }
        peer.owes_since = (peer.matched < last || peer.stage == Stage::Unfit).then_some(now);
        let joins = may_copy && !self.members.apart.contains(&from);
        peer.nears = joins && peer.reaches && peer.stage == Stage::Streaming;
        self.trim(now);
        self.commit()
    }

    /// It is not known whether the last part arrived, or the replica could not take it yet. True when more is committed
    /// than before: nobody waits for it any more, if it was only about to join.
    pub fn failed(&mut self, to: Replica, now: u64) -> bool {
        if let Some(peer) = self.peers.get_mut(&to) {
            peer.owes_since.get_or_insert(now);
            self.sessions += 1;
            peer.failed(self.sessions);
        }
        self.commit()
    }

    /// What a replica owes counts from now on: something large is in the way of it.
    pub fn excuse(&mut self, life: Replica, now: u64) {
        if let Some(since) = self.peers.get_mut(&life).and_then(|peer| peer.owes_since.as_mut()) {
            *since = now;
        }
    }

    /// Whether everybody in sync has everything, and this replica is one of them: so it may take over.
    pub fn may_hand_over_to(&self, to: Replica) -> bool {
        to != self.me && self.members.in_sync.contains(&to) && self.lag() == 0
    }

    /// Whether a replica is in the way of commitment: in sync, or perhaps.
    fn counts(&self, life: Replica) -> bool {
        self.members.in_sync.contains(&life)
            || self.asked.as_ref().is_some_and(|asked| asked.adding.contains(&life))
    }

    fn commit(&mut self) -> bool {
        let before = self.committed;
        let counted = self.peers.iter().filter(|(life, peer)| peer.nears || self.counts(**life));
        let lowest = counted.map(|(_, peer)| peer.matched).min();
        let mut committed = lowest.unwrap_or(self.log.last());
        if let Some(synced) = self.synced.filter(|_| !planted::active(Bug::ReplyBeforeLogSync)) {
            committed = committed.min(synced);
        }
        if planted::active(Bug::AckBeforeInSync) {
            committed = self.log.last();
        }
        self.committed = before.max(committed);
        before < self.committed
    }

    /// Keeps what somebody may still ask for, within bounds.
    pub fn trim(&mut self, now: u64) {
        // Nothing is kept for one that may not come back, unless it is in sync.
        let waits = |(life, peer): &(&Replica, &Peer)| {
            let is_receiving = peer.awaits_disk || matches!(peer.stage, Stage::Streaming | Stage::Copying(_));
            let gets = is_receiving && !self.is_late(peer, now);
            peer.stage != Stage::Unfit && (gets || self.counts(**life))
        };
        let needed = self.peers.iter().filter(waits).map(|(_, peer)| peer.matched);
        let spared = needed.min().unwrap_or(self.log.last()).min(self.committed);
        self.log.trim(spared, self.config.keep_bytes.max(self.backlog_bytes));
        // Where clients wait for what is not committed, that is bounded by what they have under way, and without it the
        // replicas that they wait for could not go on.
        let most_bytes = self.config.most_bytes.saturating_add(self.log.largest_bytes());
        self.log.trim(self.committed.max(self.told), most_bytes.max(self.allowed_bytes));
        // But clients may have given up, and others have come.
        self.log.trim(self.log.last(), most_bytes.saturating_mul(self.config.waited_for));
    }
}
