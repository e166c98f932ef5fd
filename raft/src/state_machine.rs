//! Raft's state machine: a [`ClusterState`] in memory, which is published to watchers and saved in a snapshot file.
//!
//! Applying an entry writes nothing to disk. After a restart, the state is rebuilt from the snapshot and the later log entries. A
//! command that this release cannot decode stops the member instead of being skipped.

use crate::{
    snapshot::Applied,
    types::{Entry, LogId, Response, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, TypeConfig},
};
use futures_util::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use predis_io::Disk;
use predis_meta::{ClusterState, decode_command};
use predis_types::{
    NodeId, lock,
    probe::{Event, Probe},
};
use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard},
};
use tokio::sync::watch;

/// The metadata after some log index, as watchers see it.
#[derive(Clone, Debug, Default)]
pub struct Published {
    /// The index of the last log entry applied.
    pub index: u64,
    /// The cluster metadata after the log has been applied up to `index`.
    pub state: Arc<ClusterState>,
    /// Each member's gRPC address, by node id.
    pub addresses: Arc<BTreeMap<u64, String>>,
}

impl Published {
    fn of(applied: &Applied) -> Published {
        Published {
            index: applied.last.map_or(0, |last| last.index),
            state: Arc::new(applied.state.clone()),
            addresses: Arc::new(applied.addresses()),
        }
    }
}

/// The state machine of one member; clones share it.
#[derive(Clone)]
pub struct StateMachine {
    node: NodeId,
    applied: Arc<Mutex<Applied>>,
    disk: Arc<dyn Disk>,
    publish: Arc<watch::Sender<Published>>,
    // Building and installing a snapshot may overlap. This serialises their writes, so an older one never replaces a newer one.
    saving: Arc<tokio::sync::Mutex<()>>,
    saved: Arc<watch::Sender<SnapshotStatus>>,
    probe: Arc<dyn Probe>,
}

/// The status of the snapshot file.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotStatus {
    /// The last log entry that the snapshot includes.
    pub(crate) last: Option<LogId>,
    /// The fatal error after which no more snapshots will be written.
    pub(crate) failure: Option<String>,
}

impl StateMachine {
    /// Restores the state machine of member `node` from the snapshot on its disk.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be read.
    pub fn open(node: NodeId, disk: Arc<dyn Disk>, probe: Arc<dyn Probe>) -> io::Result<StateMachine> {
        let mut applied = Applied::load(disk.as_ref())?.unwrap_or_default();
        applied.state.set_local_node(Some(node));
        let publish = Arc::new(watch::Sender::new(Published::of(&applied)));
        let saved = Arc::new(watch::Sender::new(SnapshotStatus { last: applied.last, failure: None }));
        let applied = Arc::new(Mutex::new(applied));
        let saving = Arc::default();
        Ok(StateMachine { node, applied, disk, publish, saving, saved, probe })
    }

    /// Subscribes to the applied metadata.
    pub fn watch(&self) -> watch::Receiver<Published> {
        self.publish.subscribe()
    }

    /// Subscribes to the status of the snapshot file.
    pub(crate) fn saved(&self) -> watch::Receiver<SnapshotStatus> {
        self.saved.subscribe()
    }

    /// Announces that no more snapshots will be written, so that a log purge does not wait for one forever.
    fn record_failure(&self, error: &impl ToString) {
        self.saved.send_modify(|saved| saved.failure = Some(error.to_string()));
    }

    fn lock(&self) -> MutexGuard<'_, Applied> {
        // Poisoning can be ignored, because openraft stops the member after a panic while applying.
        lock(&self.applied)
    }

    async fn save(&self, applied: &Applied) -> io::Result<()> {
        let _saving = self.saving.lock().await;
        let last = self.saved.borrow().last;
        if applied.last > last || last.is_none() {
            if let Err(error) = applied.save(self.disk.as_ref()).await {
                self.record_failure(&error);
                return Err(error);
            }
            self.saved.send_modify(|saved| saved.last = applied.last);
        }
        debug_assert!(self.saved.borrow().last >= last, "a snapshot must not replace a newer one");
        Ok(())
    }

    /// Applies entries to a copy of the state, and returns the copy. `entries` is called with the first unapplied index.
    pub(crate) fn preview(&self, entries: impl FnOnce(u64) -> io::Result<Vec<Entry>>) -> io::Result<Applied> {
        let mut applied = self.lock().clone();
        let next = applied.last.map_or(0, |last| last.index + 1);
        for entry in entries(next)? {
            apply_to(&mut applied, entry)?;
        }
        Ok(applied)
    }

    /// Applies entries, and publishes the resulting state before it replies to their proposers.
    fn apply_batch(&self, entries: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let mut applied = self.lock();
        let replies: io::Result<Vec<_>> = entries
            .into_iter()
            .map(|(entry, responder)| Ok((responder, self.apply_entry(&mut applied, entry)?)))
            .collect();
        self.publish.send_replace(Published::of(&applied));
        drop(applied);
        for (responder, response) in replies? {
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    fn apply_entry(&self, applied: &mut Applied, entry: Entry) -> io::Result<Response> {
        let index = entry.log_id.index;
        let response = apply_to(applied, entry)?;
        // Hashing the whole state is expensive, so it is done only when a test or the simulator observes the events.
        if matches!(response, Response::Applied(_)) && self.probe.is_watching() {
            self.probe.event(Event::Applied { index, digest: applied.state.digest() });
        }
        Ok(response)
    }
}

fn apply_to(applied: &mut Applied, entry: Entry) -> io::Result<Response> {
    let index = entry.log_id.index;
    let response = match entry.payload {
        EntryPayload::Blank => {
            applied.state.skip_to(index);
            Response::Internal
        }
        EntryPayload::Membership(membership) => {
            applied.state.skip_to(index);
            applied.membership = StoredMembership::new(Some(entry.log_id), membership);
            Response::Internal
        }
        EntryPayload::Normal(proposal)
            if proposal.term.is_some_and(|term| term != entry.log_id.leader_id.term) =>
        {
            applied.state.skip_to(index);
            Response::Stale
        }
        EntryPayload::Normal(proposal) => {
            let command = decode_command(proposal.command.as_bytes()).map_err(|error| {
                io::Error::new(io::ErrorKind::InvalidData, format!("entry {index}: {error}"))
            })?;
            Response::Applied(applied.state.apply(index, &command))
        }
    };
    applied.last = Some(entry.log_id);
    Ok(response)
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let applied = self.lock().clone();
        self.save(&applied).await?;
        applied.snapshot()
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let applied = self.lock();
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        // Publishing copies the state, so it is done once for a batch.
        let entries = entries.try_collect().await;
        entries.and_then(|entries| self.apply_batch(entries)).inspect_err(|error| self.record_failure(error))
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let mut received = Applied::decode(&snapshot).inspect_err(|error| self.record_failure(error))?;
        // Prefer the log id and membership in `meta` to those in the snapshot data, because openraft's own state uses `meta`.
        received.last = meta.last_log_id;
        received.membership = meta.last_membership.clone();
        self.save(&received).await?;
        let mut applied = self.lock();
        received.state.set_local_node(Some(self.node));
        *applied = received;
        self.publish.send_replace(Published::of(&applied));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Applied::load(self.disk.as_ref())?.map(|saved| saved.snapshot()).transpose()
    }
}
