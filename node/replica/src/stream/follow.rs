//! A replica's side: keeps what it receives, says what to apply once it is committed.
//!
//! Does not know who is in sync.

use super::{Ack, Entries, Lead, Members, PageHead, Part, Row, StreamConfig, log::Log};
use predis_types::planted::{self, Bug};
use predis_types::{Epoch, Replica, Sequence};

/// What a replica has: everything up to `applied` in its shard, what comes after in its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Tail<R> {
    pub(super) log: Log<R>,
    pub(super) applied: Sequence,
}

/// A copy that is being received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Receiving {
    copy: u64,
    pages: u64,
}

/// A replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Follow<R> {
    epoch: Epoch,
    /// The latest session that it has heard of in this epoch.
    session: u64,
    config: StreamConfig,
    tail: Tail<R>,
    /// The last entry that it is sure to share with the primary of this epoch.
    matched: Sequence,
    /// The last entry that a primary was known to have, the last one that was heard of, and its epoch.
    known: (Epoch, Sequence),
    receiving: Option<Receiving>,
    /// Whether something that it was told could not be carried out: it needs a copy.
    spoiled: bool,
}

/// What to do with a part, in this order: begin empty, apply, take the page up, answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Received<R> {
    /// Whether the copy begins anew, empty, before anything else.
    pub begin_empty: bool,
    /// The entries to apply now, in order.
    pub apply: R,
    /// Whether the part's page is to be taken up after that; report with [`Follow::took`].
    pub page: bool,
    /// The last entry that the part left unchanged. Any entries after it come from the part.
    pub kept: Sequence,
}

impl<R: Row> Follow<R> {
    /// A replica that has nothing.
    pub fn new(epoch: Epoch, config: StreamConfig) -> Follow<R> {
        Follow::with(epoch, Tail { log: Log::new(Sequence(0), Epoch(0)), applied: Sequence(0) }, config)
    }

    /// A replica that was loaded from disk. It has applied every entry up to `last`, which is of `last_epoch`.
    pub fn restored(last: Sequence, last_epoch: Epoch, config: StreamConfig) -> Follow<R> {
        Follow::with(last_epoch, Tail { log: Log::new(last, last_epoch), applied: last }, config)
    }

    pub(super) fn with(epoch: Epoch, tail: Tail<R>, config: StreamConfig) -> Follow<R> {
        let (matched, known) = (tail.applied, (epoch, tail.log.last()));
        Follow { epoch, session: 0, config, tail, matched, known, receiving: None, spoiled: false }
    }

    /// The epoch whose primary it listens to.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The last entry that it has.
    pub fn last(&self) -> Sequence {
        self.tail.log.last()
    }

    /// The epoch of that entry: where two copies differ, what the primary of the later one wrote counts.
    pub fn last_epoch(&self) -> Epoch {
        self.tail.log.last_epoch()
    }

    /// The last entry that its latest primary is known to have had.
    pub fn known(&self) -> Sequence {
        self.known.1
    }

    /// The last entry that it applied.
    pub fn applied(&self) -> Sequence {
        self.tail.applied
    }

    /// Whether its copy is whole.
    pub fn is_whole(&self) -> bool {
        self.receiving.is_none()
    }

    /// Something that it was told to apply could not be carried out. It goes on, so that nothing else is lost should it
    /// become primary, but asks for a copy until it gets one; its primary takes it out of the in-sync set for that.
    pub fn spoil(&mut self) {
        self.spoiled = true;
    }

    /// Whether its copy lacks something that could not be carried out.
    pub fn is_spoiled(&self) -> bool {
        self.spoiled
    }

    /// What its log takes, in bytes.
    pub fn log_bytes(&self) -> usize {
        self.tail.log.size_bytes()
    }

    /// Changes how many bytes of applied entries are kept, from which other replicas catch up if this one is promoted.
    pub fn keep_history(&mut self, bytes: usize) {
        self.config.keep_bytes = bytes;
        self.tail.log.trim(self.tail.applied, bytes);
    }

    /// Another epoch began, and all that it has applied is committed: that stays. For what it has not applied it has
    /// to be seen whether the new primary has it too; until that says otherwise it is kept, for this may be all that is
    /// left of it.
    #[must_use]
    pub fn again(mut self, epoch: Epoch) -> Follow<R> {
        (self.epoch, self.session, self.matched) = (epoch, 0, self.tail.applied);
        self
    }

    /// It becomes primary. Returns what is to be applied first, in order, and how many entries are lost at least: of
    /// those the last primary is known to have had.
    pub fn promote(self, me: Replica, epoch: Epoch, members: Members, now: u64) -> (Lead<R>, R, u64) {
        let Tail { log, applied } = self.tail;
        let behind = log.copy(applied.next(), log.last(), usize::MAX).into_row();
        let lost = self.known.1.0.saturating_sub(log.last().0);
        (Lead::with(me, epoch, (log, applied), members, now, self.config), behind, lost)
    }

    /// What to do with a part of the primary of this epoch.
    pub fn receive(&mut self, part: &Part<R>) -> Received<R> {
        let mut received =
            Received { begin_empty: false, apply: R::default(), page: false, kept: self.last() };
        if part.session < self.session {
            return received;
        }
        self.session = part.session;
        self.known = self.known.max((part.epoch, part.last));
        self.forget_beyond(part.last);
        received.kept = self.take_in(part);
        if let Some(head) = part.page {
            received.begin_empty = self.begin(head);
            received.page = self.is_next(head);
        }
        received.apply = self.commit(part.committed);
        received
    }

    /// Returns the epoch of the last applied entry.
    pub fn applied_epoch(&self) -> Epoch {
        self.tail.log.epoch_at(self.tail.applied)
    }

    /// Returns the entries that it has received but not applied.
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
        self.known = (self.epoch, self.last());
        true
    }

    /// The page `head` was taken up; `ends` if it was the last one.
    pub fn took(&mut self, head: PageHead, ends: bool) {
        if self.is_next(head) {
            let receiving = Receiving { copy: head.copy, pages: head.index + 1 };
            self.receiving = (!ends).then_some(receiving);
        }
    }

    /// What to answer.
    pub fn ack(&self) -> Ack {
        // Of a copy that no primary makes: so it has to begin one.
        let anew = self.spoiled.then_some((u64::MAX, 0));
        let copying = anew.or(self.receiving.map(|receiving| (receiving.copy, receiving.pages)));
        Ack { session: self.session, matched: self.matched, copying }
    }

    /// Forgets what an earlier primary told and this one, who ends at `last`, never had: others saw the partition without
    /// it by now. What is of this epoch stays, for the part may be an old one.
    fn forget_beyond(&mut self, last: Sequence) {
        let log = &mut self.tail.log;
        if last < log.last() && log.last_epoch() < self.epoch {
            log.truncate(last.max(self.tail.applied));
        }
    }

    /// Adds the part's new entries to the log, and returns the last entry that stays as it was.
    fn take_in(&mut self, part: &Part<R>) -> Sequence {
        let mut kept = self.last();
        let next = self.matched.next();
        // What the replica is sure to have comes again where an answer was lost.
        let skipped = match next.0.checked_sub(part.first.0) {
            Some(skipped) => usize::try_from(skipped).unwrap_or(usize::MAX),
            None if planted::active(Bug::LogGapIgnored) => 0,
            None => return kept,
        };
        let (log, entries) = (&mut self.tail.log, &part.entries);
        let new = entries.len().saturating_sub(skipped);
        let both = log.epochs(next).zip(entries.epochs(skipped));
        let known = both.take_while(|(mine, told)| mine == told).count();
        if known < new {
            kept = Sequence(self.matched.0 + known as u64);
            log.truncate(kept);
            log.append(entries, skipped + known);
        }
        self.matched = Sequence(self.matched.0 + new as u64);
        kept
    }

    /// Whether a page begins a copy, which it then is the first of.
    fn begin(&mut self, head: PageHead) -> bool {
        let known = self.receiving.is_some_and(|receiving| receiving.copy >= head.copy);
        let useless = self.matched >= head.at && self.receiving.is_none() && !self.spoiled;
        if head.index != 0 || known || useless {
            return false;
        }
        self.spoiled = false;
        self.tail = Tail { log: Log::new(head.at, self.epoch), applied: head.at };
        (self.matched, self.receiving) = (head.at, Some(Receiving { copy: head.copy, pages: 0 }));
        true
    }

    /// Whether a page is the one that comes next.
    fn is_next(&self, head: PageHead) -> bool {
        self.matched == head.at && self.receiving == Some(Receiving { copy: head.copy, pages: head.index })
    }

    /// What to apply, `committed` being so. While a copy is made nothing waits: in any other epoch it is worth
    /// nothing.
    pub fn commit(&mut self, committed: Sequence) -> R {
        let at_once = self.receiving.is_some() || planted::active(Bug::UncommittedShown);
        let upto = if at_once { self.matched } else { committed.min(self.matched) };
        let Tail { log, applied } = &mut self.tail;
        let mut apply = log.copy(applied.next(), upto, usize::MAX).into_row();
        *applied = Sequence(applied.0 + apply.len() as u64);
        if planted::active(Bug::SnapshotWithoutTail) && self.receiving.is_some() {
            apply = R::default();
        }
        log.trim(*applied, self.config.keep_bytes);
        apply
    }
}
