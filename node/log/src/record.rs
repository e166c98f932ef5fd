//! The records of a log, and their encoding.
//!
//! A record is its partition, its kind and its fields, all as varints. Changes follow with their length, encoded as in a
//! replication message.

use bytes::{Buf, Bytes};
use predis_changes::{Changes, put_number, read_number};
use predis_replica::{Cursor, Entries, EntryStore, Run};
use predis_types::{Epoch, PartitionId, Sequence, TenantId};
use serde::{Deserialize, Serialize};

const SNAPSHOT: u64 = 1;
const PAGE: u64 = 2;
const ENTRIES: u64 = 3;
const RESUME: u64 = 4;
const RESTART: u64 = 5;
const DROP: u64 = 6;

/// No partition reaches a larger counter. Rejecting such numbers keeps arithmetic on them from overflowing.
const MAX_COUNTER: u64 = 1 << 62;

/// How much of its history a replica in a log is known to have, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Continuity {
    /// It has every write that was committed while its node was in sync.
    #[default]
    Complete = 0,
    /// A crash may have taken the writes since the last sync.
    MayLackTail = 1,
    /// It lacks all writes after some point, because of a repair or because the node went on without it.
    Cut = 2,
    /// A repair has removed writes from the middle, so the replica is in a state that its partition never had.
    HasGaps = 3,
}

/// The position of a replica when a snapshot of it begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotStart {
    /// How many times the partition had lost data and restarted.
    pub lost: u64,
    /// The last entry that the replica had applied.
    pub applied: Sequence,
    /// The epoch of that entry.
    pub epoch: Epoch,
    /// The last applied entry that was known to be committed.
    pub committed: Sequence,
}

/// One event in the life of a partition's replica.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// A snapshot begins. As in a full sync, its pages follow between the partition's entries.
    Snapshot {
        /// The replica's position.
        start: SnapshotStart,
        /// What the replica is known to have.
        continuity: Continuity,
        /// Whether the snapshot only repeats what earlier records say, so that their segments can be deleted.
        is_compaction: bool,
    },
    /// A page of the snapshot.
    Page {
        /// The last entry whose effects the page shows.
        applied: Sequence,
        /// Where the next page begins, or `None` if the snapshot is complete.
        next: Option<Cursor>,
        /// The change that sets the page's keys, if it has any.
        keys: Changes,
    },
    /// Entries of the partition's replication stream. Without any, the record only truncates or commits.
    Entries {
        /// The entry that they follow. Any later ones were never committed, and are replaced.
        after: Sequence,
        /// The last applied entry that is known to be committed.
        committed: Sequence,
        /// The entries.
        entries: Entries<Changes>,
    },
    /// The replica takes part in its partition again, and continues its replication stream.
    Resume {
        /// How many times the partition has lost data and restarted.
        lost: u64,
    },
    /// The replica applies all its entries, and becomes the primary of a new replication stream.
    Restart {
        /// The position at which that stream begins.
        start: SnapshotStart,
        /// The tenants whose keys are removed.
        cleared: Vec<TenantId>,
    },
    /// The node has discarded the replica.
    Drop,
}

impl Record {
    /// Returns the size of the record's changes, in bytes.
    pub fn change_bytes(&self) -> usize {
        match self {
            Record::Page { keys, .. } => keys.size_bytes(),
            Record::Entries { entries, .. } => entries.payloads().size_bytes(),
            _ => 0,
        }
    }

    /// Encodes the record up to its changes, and returns those for the caller to append.
    pub(crate) fn encode(self, partition: PartitionId, out: &mut Vec<u8>) -> Option<Changes> {
        let mut put = |numbers: &[u64]| numbers.iter().for_each(|number| put_number(*number, out));
        put(&[partition.0.into()]);
        let changes = match self {
            Record::Snapshot { start, continuity, is_compaction } => {
                put(&[SNAPSHOT, start.lost, start.applied.0, start.epoch.0, start.committed.0]);
                put(&[continuity as u64, is_compaction.into()]);
                None
            }
            Record::Page { applied, next, keys } => {
                put(&[PAGE, applied.0, next.is_some().into()]);
                if let Some(next) = next {
                    put(&[next.tenant.0.into(), next.position]);
                }
                Some(keys)
            }
            Record::Entries { after, committed, entries } => {
                put(&[ENTRIES, after.0, committed.0, entries.runs().len() as u64]);
                entries.runs().iter().for_each(|run| put(&[run.epoch.0, run.count]));
                Some(entries.into_payloads())
            }
            Record::Resume { lost } => {
                put(&[RESUME, lost]);
                None
            }
            Record::Restart { start, cleared } => {
                put(&[RESTART, start.lost, start.applied.0, start.epoch.0, start.committed.0]);
                put(&[cleared.len() as u64]);
                cleared.iter().for_each(|tenant| put(&[tenant.0.into()]));
                None
            }
            Record::Drop => {
                put(&[DROP]);
                None
            }
        };
        changes.inspect(|changes| put(&[changes.size_bytes() as u64]))
    }
}

/// Decodes the records of a frame, and adds `shift_ms` to their times. Returns `None` if any record is malformed.
pub(crate) fn decode_all(payload: Bytes, shift_ms: i64) -> Option<Vec<(PartitionId, Record)>> {
    let mut decoder = Decoder { rest: payload, shift_ms };
    let mut records = Vec::new();
    while !decoder.rest.is_empty() {
        records.push((PartitionId(decoder.number()?), decoder.record()?));
    }
    Some(records)
}

struct Decoder {
    rest: Bytes,
    shift_ms: i64,
}

impl Decoder {
    fn record(&mut self) -> Option<Record> {
        Some(match self.number()? {
            SNAPSHOT => Record::Snapshot {
                start: self.start()?,
                continuity: self.choice(&[
                    Continuity::Complete,
                    Continuity::MayLackTail,
                    Continuity::Cut,
                    Continuity::HasGaps,
                ])?,
                is_compaction: self.choice(&[false, true])?,
            },
            PAGE => Record::Page {
                applied: Sequence(self.counter()?),
                next: if self.choice(&[false, true])? {
                    Some(Cursor { tenant: TenantId(self.number()?), position: self.number()? })
                } else {
                    None
                },
                keys: self.changes()?,
            },
            ENTRIES => Record::Entries {
                after: Sequence(self.counter()?),
                committed: Sequence(self.counter()?),
                entries: Entries::new(self.list(Decoder::run)?, self.changes()?)?,
            },
            RESUME => Record::Resume { lost: self.counter()? },
            RESTART => Record::Restart {
                start: self.start()?,
                cleared: self.list(|decoder| decoder.number().map(TenantId))?,
            },
            DROP => Record::Drop,
            _ => return None,
        })
    }

    fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        let mut rest = &self.rest[..];
        let number = read_number(&mut rest)?;
        self.rest.advance(self.rest.len() - rest.len());
        T::try_from(number).ok()
    }

    fn counter(&mut self) -> Option<u64> {
        self.number().filter(|number| *number <= MAX_COUNTER)
    }

    fn choice<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(self.number::<usize>()?).copied()
    }

    fn list<T>(&mut self, item: impl Fn(&mut Decoder) -> Option<T>) -> Option<Vec<T>> {
        (0..self.counter()?).map(|_| item(self)).collect()
    }

    fn run(&mut self) -> Option<Run> {
        Some(Run { epoch: Epoch(self.counter()?), count: self.counter()? })
    }

    fn start(&mut self) -> Option<SnapshotStart> {
        Some(SnapshotStart {
            lost: self.counter()?,
            applied: Sequence(self.counter()?),
            epoch: Epoch(self.counter()?),
            committed: Sequence(self.counter()?),
        })
    }

    fn changes(&mut self) -> Option<Changes> {
        let len = self.number().filter(|len| *len <= self.rest.len())?;
        // `rest` keeps its reference to the read buffer, so the changes are copied and no stored value pins that buffer.
        let encoded = self.rest.slice(..len);
        self.rest.advance(len);
        let (changes, _) = Changes::extract(&encoded).filter(|(_, other)| !other.has_remaining())?;
        if self.shift_ms == 0 { Some(changes) } else { changes.shifted(self.shift_ms).ok() }
    }
}
