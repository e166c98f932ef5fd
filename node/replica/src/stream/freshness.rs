//! Bounds a replica's staleness, and tracks whether it exposes only committed writes.
//!
//! ```text
//! the replica acknowledges at its time t -> the primary's next part, built after t, names the primary's last entry
//! the replica applies that entry         -> it has everything that the primary had at t
//! ```
//! Only the replica's clock is used. A replication message (a part) must have been built after time t if the primary had already
//! received the acknowledgement sent at t, so the bound holds regardless of clock offsets and network delays. A message counts
//! only if the primary was allowed to serve the partition when it built the message, which the caller checks.

use super::{EntryStore, Part, ReplicaStream};
use predis_types::{
    Sequence,
    planted::{self, Bug},
};

/// A replica's knowledge of how up to date its data is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Freshness {
    /// The highest known commit position in this epoch's log.
    committed: Sequence,
    /// An entry and a time: once the entry is applied, the replica has everything that the primary had at that time.
    awaited: Option<(Sequence, u64)>,
    /// The latest time for which the replica is known to have applied all of the primary's writes.
    current_at: Option<u64>,
}

impl Freshness {
    /// Creates the state of a replica of unknown staleness, whose entries are committed up to `committed`.
    pub fn committed_up_to(committed: Sequence) -> Freshness {
        Freshness { committed, ..Freshness::default() }
    }

    /// The last entry that is known to be committed.
    pub fn committed(&self) -> Sequence {
        self.committed
    }

    /// Returns true if data kept from before this node's restart can catch up, without a full sync, from the primary that sent
    /// `probe`. The partition must not have lost its data in between.
    ///
    /// Every later primary has the committed entries. A former primary may also have applied entries that never were
    /// committed, so those have to appear in the new primary's history.
    pub fn may_follow<R: EntryStore>(&self, stream: &ReplicaStream<R>, probe: &Part<R>) -> bool {
        let is_shared = |end: &super::EpochEnd| end.epoch == stream.last_epoch() && stream.last() <= end.last;
        stream.is_complete()
            && stream.applied() <= probe.last
            && (self.is_clean(stream) || probe.history.iter().any(is_shared))
    }

    /// Carries the state over into a later epoch. All entries up to `applied` must be committed.
    #[must_use]
    pub fn into_next_epoch(self, applied: Sequence) -> Freshness {
        // Forget `awaited`, because the new primary may use its sequence number for a different entry.
        Freshness { committed: applied, awaited: None, ..self }
    }

    /// Adds the knowledge that the replica has applied everything that a serving primary had at `at`, on the replica's clock.
    #[must_use]
    pub fn confirmed_at(self, at: u64) -> Freshness {
        Freshness { current_at: self.current_at.max(Some(at)), ..self }
    }

    /// Updates the staleness bound after a replication message was fully applied. `made_after` is a time on this replica's clock,
    /// in microseconds, after which a serving primary built the message, or `None` if no such time is known.
    pub fn record_part<R: EntryStore>(
        &mut self,
        part: &Part<R>,
        stream: &ReplicaStream<R>,
        made_after: Option<u64>,
    ) {
        self.committed = self.committed.max(part.committed);
        if !stream.is_complete() {
            self.awaited = None;
            self.current_at = None;
            return;
        }
        let reported = made_after.map(|at| (part.last, at));
        for (last, at) in self.awaited.into_iter().chain(reported) {
            if stream.applied() >= last {
                self.current_at = self.current_at.max(Some(at));
                self.awaited = None;
            }
        }
        if reported.is_some_and(|(last, _)| stream.applied() < last) {
            // Keep an earlier target in `awaited`. If each message replaced it, a replica under load might never reach it.
            self.awaited = self.awaited.or(reported);
        }
    }

    /// Returns true if the replica is complete and exposes only committed writes. Its history is then a prefix of every later
    /// primary's, until the partition loses its data.
    pub fn is_clean<R: EntryStore>(&self, stream: &ReplicaStream<R>) -> bool {
        stream.is_complete() && !stream.needs_resync() && stream.applied() <= self.committed
    }

    /// Returns an upper bound on the replica's staleness, in microseconds. Returns `None` if no bound is known, or if the
    /// replica may expose uncommitted writes.
    pub fn stale_us<R: EntryStore>(&self, stream: &ReplicaStream<R>, now: u64) -> Option<u64> {
        let is_clean = self.is_clean(stream) || planted::active(Bug::UncommittedShown);
        let current_at = self.current_at.filter(|_| is_clean)?;
        let now = if planted::active(Bug::AgeForgotten) { current_at } else { now };
        Some(now.saturating_sub(current_at))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Entries, PageHead, Run, StreamConfig};
    use super::*;
    use predis_types::Epoch;

    struct Replica(ReplicaStream<Vec<u64>>, Freshness);

    fn part(first: u64, count: u64, committed: u64, last: u64) -> Part<Vec<u64>> {
        let run = Run { epoch: Epoch(1), count };
        Part {
            epoch: Epoch(1),
            session: 1,
            first: Sequence(first),
            entries: Entries::new([run], (first..first + count).collect()).unwrap(),
            committed: Sequence(committed),
            last: Sequence(last),
            page: None,
            history: Vec::new(),
        }
    }

    impl Replica {
        fn new() -> Replica {
            Replica(ReplicaStream::new(Epoch(1), StreamConfig::default()), Freshness::default())
        }

        fn receive(&mut self, part: &Part<Vec<u64>>, made_after: Option<u64>) {
            self.0.receive(part);
            self.1.record_part(part, &self.0, made_after);
        }

        fn stale_at(&self, now: u64) -> Option<u64> {
            self.1.stale_us(&self.0, now)
        }
    }

    #[test]
    fn staleness_is_measured_from_the_ack_before_the_last_applied_part() {
        let mut replica = Replica::new();
        assert_eq!(replica.stale_at(5), None, "nothing was heard");
        replica.receive(&part(0, 0, 0, 0), None);
        assert_eq!(replica.stale_at(5), None, "the age of the part is unknown");
        replica.receive(&part(0, 0, 0, 0), Some(10));
        assert_eq!(replica.stale_at(12), Some(2));
        replica.receive(&part(1, 2, 0, 2), Some(20));
        assert_eq!(replica.stale_at(25), Some(15), "two entries are here and not committed");
        replica.receive(&part(3, 1, 2, 3), Some(30));
        assert_eq!(replica.stale_at(35), Some(15), "both are; what came after is not");
        replica.receive(&part(0, 0, 3, 3), None);
        assert_eq!(replica.stale_at(40), Some(10));
        replica.receive(&part(0, 0, 3, 3), Some(38));
        assert_eq!(replica.stale_at(40), Some(2));
        replica.receive(&part(0, 0, 3, 3), Some(36));
        assert_eq!(replica.stale_at(40), Some(2), "a late one takes nothing back");
    }

    #[test]
    fn a_replica_with_uncommitted_writes_is_not_readable() {
        let mut replica = Replica::new();
        replica.receive(&part(0, 0, 0, 0), Some(1));
        let head = PageHead { sync_id: 1, index: 0, at: Sequence(5), from: Default::default() };
        let page = Part { page: Some(head), ..part(0, 0, 3, 5) };
        replica.0.receive(&page);
        replica.1.record_part(&page, &replica.0, Some(2));
        assert_eq!(replica.stale_at(3), None, "the full sync is incomplete");
        replica.0.page_loaded(head, true);
        replica.1.record_part(&page, &replica.0, Some(2));
        assert_eq!(replica.stale_at(3), None, "of what was there at 5, 4 and 5 may be lost yet");
        assert!(!replica.1.is_clean(&replica.0));
        replica.receive(&part(0, 0, 5, 5), None);
        assert_eq!(replica.stale_at(3), Some(1));
    }

    #[test]
    fn a_new_epoch_discards_the_awaited_entry() {
        let mut replica = Replica::new();
        replica.receive(&part(0, 0, 0, 0), Some(10));
        replica.receive(&part(1, 1, 0, 2), Some(20));
        let Replica(stream, freshness) = replica;
        let stream = stream.into_epoch(Epoch(2));
        let mut again = Replica(stream, freshness.into_next_epoch(Sequence(0)));
        assert_eq!(again.stale_at(30), Some(20));
        let other = Part { epoch: Epoch(2), ..part(1, 0, 2, 2) };
        again.0.receive(&Part { entries: part(1, 2, 2, 2).entries, ..other.clone() });
        again.1.record_part(&other, &again.0, None);
        assert_eq!(again.stale_at(30), Some(20), "entry 2 is another one now");
    }
}
