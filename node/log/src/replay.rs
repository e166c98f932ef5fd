//! Rebuilds replicas from records, in one pass and without any I/O.
//!
//! Entries go through the state machine of a live replica. Those that are not known to be committed are therefore held back,
//! and a new primary can still replace them.
//!
//! A replica is *superseded* when the snapshot of another one begins. If that snapshot never completes, a second replay can
//! rebuild the superseded replica. So a full sync does not cost the old data, and the two are never in memory together.

use crate::{Continuity, Record, SnapshotStart};
use predis_changes::{ChangeError, Changes};
use predis_replica::{Cursor, Entries, ReplicaStream, StreamConfig};
use predis_types::{
    PartitionId, Sequence, TenantId,
    planted::{self, Bug},
};
use std::collections::BTreeMap;

/// Stores the keys of the replicas that are being rebuilt.
pub trait Sink {
    /// Applies changes to a partition. Effects on keys at or after `cursor` must be skipped, because a later page has them.
    ///
    /// # Errors
    /// Fails if a change cannot be decoded.
    fn apply(
        &mut self,
        partition: PartitionId,
        changes: &Changes,
        cursor: Option<Cursor>,
    ) -> Result<(), ChangeError>;

    /// Removes a partition's keys: those of `tenants`, or all of them.
    fn clear(&mut self, partition: PartitionId, tenants: Option<&[TenantId]>);
}

/// A sink that only checks that changes can be decoded.
pub struct Validator;

impl Sink for Validator {
    fn apply(&mut self, _: PartitionId, changes: &Changes, _: Option<Cursor>) -> Result<(), ChangeError> {
        changes.iter().try_for_each(|change| change.read(0).map(drop))
    }

    fn clear(&mut self, _: PartitionId, _: Option<&[TenantId]>) {}
}

/// Why a record cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    #[error("changes are missing before this frame")]
    Gap,
    #[error(transparent)]
    Change(#[from] ChangeError),
}

/// The replication state of a rebuilt replica. The [`Sink`] has its keys.
#[derive(Debug)]
pub struct RecoveredReplica {
    /// Its position, and the entries that it has not applied.
    pub stream: ReplicaStream<Changes>,
    /// The last entry that is known to be committed.
    pub committed: Sequence,
    /// How many times the partition had lost data and restarted.
    pub lost: u64,
    /// What the replica is known to have.
    pub continuity: Continuity,
    /// Whether later records describe another replica, so that no further ones can continue this one.
    pub is_superseded: bool,
    /// Where the next page of its snapshot begins, or `None` once the snapshot is complete.
    cursor: Option<Cursor>,
}

impl RecoveredReplica {
    fn new(
        start: SnapshotStart,
        continuity: Continuity,
        cursor: Option<Cursor>,
        config: StreamConfig,
    ) -> Self {
        let stream = ReplicaStream::restored(start.applied, start.epoch, config);
        RecoveredReplica {
            stream,
            committed: start.committed,
            lost: start.lost,
            continuity,
            is_superseded: false,
            cursor,
        }
    }

    fn apply_up_to(
        &mut self,
        id: PartitionId,
        last: Sequence,
        sink: &mut impl Sink,
    ) -> Result<(), ChangeError> {
        sink.apply(id, &self.stream.commit(last), self.cursor)
    }

    fn append(
        &mut self,
        id: PartitionId,
        after: Sequence,
        entries: &Entries<Changes>,
        config: StreamConfig,
        sink: &mut impl Sink,
    ) -> Result<(), ReplayError> {
        if self.stream.replay(after, entries) {
            return Ok(());
        }
        // An edit needs the value that it was made to, so only an operator may decide to continue after a gap.
        if self.continuity != Continuity::HasGaps {
            return Err(ReplayError::Gap);
        }
        self.apply_up_to(id, after, sink)?;
        self.stream = ReplicaStream::restored(after, self.stream.last_epoch(), config);
        self.stream.replay(after, entries);
        Ok(())
    }
}

/// For each partition to be replayed, the number of the first record that is ignored. The log's first record has number 1.
pub(crate) type Limits = BTreeMap<PartitionId, u64>;

/// The replicas that the records so far describe.
pub(crate) struct Replay {
    config: StreamConfig,
    /// `None` replays everything.
    limits: Option<Limits>,
    replicas: BTreeMap<PartitionId, RecoveredReplica>,
    /// The number of the latest record.
    pub(crate) record_number: u64,
    /// The record that superseded each partition's last complete replica.
    superseded: Limits,
    /// The numbers of the records that had no effect because their compaction was interrupted.
    pub(crate) redundant: Vec<u64>,
}

impl Replay {
    pub(crate) fn new(config: StreamConfig, limits: Option<Limits>) -> Replay {
        Replay {
            config,
            limits,
            replicas: BTreeMap::new(),
            record_number: 0,
            superseded: Limits::new(),
            redundant: Vec::new(),
        }
    }

    /// Replays one record.
    pub(crate) fn add(
        &mut self,
        id: PartitionId,
        record: Record,
        sink: &mut impl Sink,
    ) -> Result<(), ReplayError> {
        self.record_number += 1;
        if self
            .limits
            .as_ref()
            .is_some_and(|limits| limits.get(&id).is_none_or(|end| self.record_number >= *end))
        {
            return Ok(());
        }
        match (record, self.replicas.get_mut(&id)) {
            // A crash has interrupted this compaction. The older segments still exist, and have built the replica.
            (Record::Snapshot { is_compaction: true, .. } | Record::Page { .. }, Some(replica))
                if replica.cursor.is_none() =>
            {
                self.redundant.push(self.record_number)
            }
            (Record::Snapshot { start, continuity, .. }, previous) => {
                if previous.is_some_and(|previous| previous.cursor.is_none())
                    && !planted::active(Bug::ResyncDiscardsLog)
                {
                    self.superseded.insert(id, self.record_number);
                }
                sink.clear(id, None);
                let replica = RecoveredReplica::new(start, continuity, Some(Cursor::default()), self.config);
                self.replicas.insert(id, replica);
            }
            // The record continues a deleted segment, and a later snapshot includes its effects.
            (_, None) => {}
            (Record::Page { applied, next, keys }, Some(replica)) => {
                replica.apply_up_to(id, applied, sink)?;
                if replica.stream.applied() != applied && replica.continuity != Continuity::HasGaps {
                    return Err(ReplayError::Gap);
                }
                sink.apply(id, &keys, None)?;
                replica.cursor = next;
            }
            (Record::Entries { after, committed, entries }, Some(replica)) => {
                replica.append(id, after, &entries, self.config, sink)?;
                replica.committed = replica.committed.max(committed);
                replica.apply_up_to(id, committed, sink)?;
            }
            (Record::Resume { lost }, Some(replica)) => {
                replica.lost = lost;
                if replica.continuity != Continuity::HasGaps {
                    replica.continuity = Continuity::Complete;
                }
            }
            (Record::Restart { start, cleared }, Some(replica)) => {
                replica.apply_up_to(id, replica.stream.last(), sink)?;
                sink.clear(id, Some(&cleared));
                *replica = RecoveredReplica::new(start, Continuity::Complete, replica.cursor, self.config);
            }
            (Record::Drop, Some(_)) => {
                sink.clear(id, None);
                self.replicas.remove(&id);
                self.superseded.remove(&id);
            }
        }
        Ok(())
    }

    /// Notes that records of any partition may be missing at this point.
    pub(crate) fn degrade(&mut self, continuity: Continuity) {
        self.replicas
            .values_mut()
            .for_each(|replica| replica.continuity = replica.continuity.max(continuity));
    }

    /// Returns the replicas whose snapshots are complete, and removes the keys of the others. Also returns the limits with
    /// which another replay rebuilds the replicas that those others have superseded.
    pub(crate) fn finish(
        mut self,
        sink: &mut impl Sink,
    ) -> (BTreeMap<PartitionId, RecoveredReplica>, Limits) {
        self.replicas.retain(|id, replica| {
            if replica.cursor.is_some() {
                sink.clear(*id, None);
            }
            replica.cursor.is_none()
        });
        self.superseded.retain(|id, _| !self.replicas.contains_key(id));
        (self.replicas, self.superseded)
    }
}
