//! The primary's record of one replica's progress, comparable to Raft's `matchIndex` and `nextIndex`.

use super::{Ack, Cursor, PageHead};
use predis_types::Sequence;
use std::collections::VecDeque;

/// How a replica is being brought up to date.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    /// The replica's position is unknown, so the primary's next message asks for it.
    Unknown,
    /// The replica receives entries as they are appended.
    Streaming,
    /// The replica receives all keys in batches (pages), interleaved with new log entries.
    FullSync(FullSync),
    /// The replica needs a full sync. That erases its data, so it must first leave the in-sync set, where it could be promoted.
    NeedsFullSync,
}

/// The progress of a full sync.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FullSync {
    pub(super) id: u64,
    /// How many pages (batches of keys) the replica has acknowledged.
    pub(super) pages: u64,
    /// The scan position at which the first unacknowledged batch of keys begins.
    pub(super) from: Cursor,
    /// The batches of keys that have been sent but not acknowledged, oldest first.
    pub(super) in_flight: VecDeque<InFlightPage>,
}

impl FullSync {
    /// Returns true once a page has been sent. Until then the replica keeps its old data.
    pub(super) fn has_begun(&self) -> bool {
        self.pages > 0 || !self.in_flight.is_empty()
    }

    /// Returns the header of the next page, to be read at log position `at`, or `None` if the last page is in flight.
    pub(super) fn next_page(&self, at: Sequence) -> Option<PageHead> {
        let from = self.in_flight.back().map_or(Some(self.from), |page| page.next)?;
        Some(PageHead { sync_id: self.id, index: self.pages + self.in_flight.len() as u64, at, from })
    }

    /// Records that the replica has `pages` pages and expects more. Returns false if that contradicts what was sent.
    fn acknowledge(&mut self, pages: u64) -> bool {
        while self.pages < pages {
            let Some(next) = self.in_flight.pop_front().and_then(|page| page.next) else { return false };
            self.pages += 1;
            self.from = next;
        }
        self.pages == pages
    }
}

/// A full sync's batch of keys that has been sent but not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct InFlightPage {
    /// The last log entry whose effects this batch of keys includes.
    pub(super) at: Sequence,
    /// The scan position at which the next batch of keys begins, or `None` if this batch is the last.
    pub(super) next: Option<Cursor>,
}

/// The replication progress of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Peer {
    /// A number that increases whenever a message may have been lost. Acknowledgements with another number are ignored.
    pub(super) session: u64,
    pub(super) stage: Stage,
    /// The last entry that the replica is known to have in this epoch.
    pub(super) matched: Sequence,
    /// The last entry that was sent. It is reset to `matched` after a failure.
    pub(super) sent: Sequence,
    /// The commit position that was last sent to the replica.
    pub(super) sent_commit: Sequence,
    /// The last entry that the replica may have applied before its commit, as happens in a full sync. `None` if not known yet.
    pub(super) applied_early: Option<Sequence>,
    /// Whether the last message to the replica included the entries up to the end of the log.
    pub(super) sent_to_end: bool,
    /// Whether the replica has nearly caught up and is about to join the in-sync set. Commits then already wait for it, because
    /// under steady writes it would otherwise never reach the commit position.
    pub(super) is_joining: bool,
    /// Whether the replica was streaming, and has since only replied that it is waiting for its disk.
    pub(super) awaits_disk: bool,
    /// The time since which the primary has been waiting for an acknowledgement, in microseconds.
    pub(super) awaiting_ack_since: Option<u64>,
    /// The time up to which the wait for an acknowledgement does not count, because the link was busy with other partitions.
    pub(super) excused_until: u64,
    /// Whether the replica's last reply was no acknowledgement, so that the progress of the link does not help this partition.
    pub(super) is_rejecting: bool,
    /// Whether the replica's position in this session is known, so that everything sent beyond it is still on its way.
    pub(super) is_flowing: bool,
    /// Whether the replica is in another region.
    pub(super) is_remote: bool,
    /// Whether the log has dropped entries that a remote replica needs, since it was last polled.
    pub(super) has_overrun: bool,
    /// The size of the entries that were appended since a remote replica was last polled.
    pub(super) written_bytes: u64,
}

impl Peer {
    /// Creates the record of a replica whose position is unknown, and starts its acknowledgement timer.
    pub(super) fn new(session: u64, now: u64) -> Peer {
        Peer {
            session,
            stage: Stage::Unknown,
            matched: Sequence(0),
            sent: Sequence(0),
            sent_commit: Sequence(0),
            applied_early: None,
            sent_to_end: false,
            is_joining: false,
            awaits_disk: false,
            awaiting_ack_since: Some(now),
            excused_until: 0,
            is_rejecting: false,
            is_flowing: false,
            is_remote: false,
            has_overrun: false,
            written_bytes: 0,
        }
    }

    /// Returns true if the replica is streaming, and has acknowledged every entry up to `at`.
    pub(super) fn has_acknowledged(&self, at: Sequence) -> bool {
        self.stage == Stage::Streaming && self.matched >= at
    }

    /// Records an acknowledgement. Returns true if the replica needs a new full sync. The primary's log begins after `base`.
    pub(super) fn handle_ack(&mut self, ack: Ack, base: Sequence) -> bool {
        self.awaits_disk = false;
        self.is_rejecting = false;
        let is_flowing = self.is_flowing;
        match (&mut self.stage, ack.full_sync) {
            (Stage::FullSync(sync), Some((id, pages))) if id == sync.id => {
                if !sync.acknowledge(pages) {
                    return true;
                }
                if !is_flowing {
                    // The remaining pages were lost, and are read again.
                    sync.in_flight.clear();
                }
            }
            (Stage::FullSync(sync), None) => {
                // The full sync is done only if the replica got the last batch of keys. Otherwise it is reporting its old data.
                let last = sync.in_flight.pop_back().filter(|page| page.next.is_none());
                if last.is_none_or(|page| ack.matched < page.at) {
                    return true;
                }
                self.stage = Stage::Streaming;
                self.applied_early = Some(ack.matched);
            }
            // The log need not reach back to this acknowledgement, because the entries after it are in flight.
            (Stage::Streaming, None) => {
                if ack.matched < self.matched {
                    return true;
                }
            }
            (_, None) if ack.matched >= base => {
                self.stage = Stage::Streaming;
                // The replica may have applied uncommitted entries up to `ack.matched`, in a full sync that is no longer tracked.
                self.applied_early.get_or_insert(ack.matched);
            }
            _ => return true,
        }
        if is_flowing {
            self.matched = ack.matched;
            self.sent = self.sent.max(ack.matched);
        } else {
            self.resume_from(ack.matched);
        }
        false
    }

    /// Returns the time since which the replica has owed an acknowledgement without making progress.
    pub(super) fn stalled_since(&self) -> Option<u64> {
        Some(self.awaiting_ack_since?.max(self.excused_until))
    }

    /// Returns true if a full sync cannot continue until the replica has reported what it has received.
    pub(super) fn awaits_sync_position(&self) -> bool {
        matches!(&self.stage, Stage::FullSync(sync) if sync.has_begun() && !self.is_flowing)
    }

    /// Continues after entry `matched`, with nothing in flight.
    pub(super) fn resume_from(&mut self, matched: Sequence) {
        self.matched = matched;
        self.sent = matched;
        self.is_flowing = true;
    }

    /// Starts full sync `id` at log position `at`.
    pub(super) fn start_full_sync(&mut self, id: u64, at: Sequence) {
        self.stage =
            Stage::FullSync(FullSync { id, pages: 0, from: Cursor::default(), in_flight: VecDeque::new() });
        self.resume_from(at);
    }

    /// Restarts from the last acknowledged entry under a new session number, because the last message may have been lost.
    pub(super) fn start_session(&mut self, session: u64) {
        self.session = session;
        self.is_flowing = false;
        self.sent_to_end = false;
        self.is_joining = false;
        self.awaits_disk = false;
        match &mut self.stage {
            Stage::Streaming => self.stage = Stage::Unknown,
            // A full sync keeps its progress. The next acknowledgement shows whether the keys in flight have arrived.
            Stage::FullSync(_) | Stage::Unknown | Stage::NeedsFullSync => {}
        }
        self.sent = self.matched;
    }
}
