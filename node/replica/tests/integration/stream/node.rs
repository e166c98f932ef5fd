//! The model of one node and its replica. All protocol decisions are made by the production code.
//!
//! ```text
//! Metadata --replica_transition--> LocalReplica { stream, data }      Message --receive--> Ack
//! ```
//! `history` lists every change that the replica should reflect, in order. Pages carry it along with the data, but only the
//! invariant checks read it.

use super::metadata::Metadata;
use predis_replica::{
    Ack, Cursor, Freshness, Members, Ownership, PageHead, Part, PrimaryStream, ReplicaStream, ReplicaSummary,
    ReplicaTransition, Role, StreamConfig, may_replicate, replica_transition,
};
use predis_types::{Epoch, Replica, TenantId};
use std::collections::BTreeMap;

/// A deliberate violation of the protocol, which the checker must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mutation {
    None,
    /// A replica keeps its data although the partition has restarted empty.
    LostIgnored,
    /// A replica keeps its data only if its node had already learned that it was in sync.
    KeptOnlyIfKnownInSync,
    /// Every replica keeps its data when the partition is recovered from one of them.
    AllRecovered,
    /// An out-of-sync replica keeps its data although it may have applied uncommitted writes.
    UncommittedKept,
    /// A replica accepts a delayed part from an earlier session.
    StalePartAccepted,
    /// A primary accepts an acknowledgement from an earlier session.
    StaleAckAccepted,
    /// A replica accepts a part from a primary that has applied newer metadata.
    MetadataLagIgnored,
    /// A primary is not notified that the outcome of its proposal is unknown.
    OutcomeNotReported,
    /// A primary steps down although it has acknowledged a write that no replica has.
    ExposedIgnored,
    /// A primary that is stepping down accepts writes until the promotion is committed.
    WritesDuringStepDown,
    /// A primary that is stepping down accepts no writes, but still acknowledges earlier ones.
    RepliesDuringStepDown,
}

/// A write to one key. `lost` is the partition's count of data losses at the time of the write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub lost: u64,
    /// Whether the write was acknowledged before it was committed.
    pub exposed: bool,
    pub key: u64,
    /// The new value, or `None` for a deletion.
    pub value: Option<u64>,
}

/// Keys and values.
pub type Data = BTreeMap<u64, u64>;

pub fn apply_to(data: &mut Data, change: Change) {
    match change.value {
        Some(value) => data.insert(change.key, value),
        None => data.remove(&change.key),
    };
}

/// A page of a full sync.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Page {
    pub entries: Vec<(u64, u64)>,
    pub next: Option<u64>,
    history: Vec<Change>,
}

/// A replication message from a primary to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    pub from: Replica,
    pub to: Replica,
    /// The index of the metadata that the sender had applied.
    pub applied: usize,
    pub part: Part<Vec<Change>>,
    pub page: Option<Page>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Stream {
    Primary(PrimaryStream<Vec<Change>>),
    Replica(ReplicaStream<Vec<Change>>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LocalReplica {
    pub stream: Stream,
    /// Tracks whether the replica exposes only committed writes.
    pub fresh: Freshness,
    pub data: Data,
    pub history: Vec<Change>,
    pub lost: u64,
    /// The first key that the current full sync has not transferred yet.
    cursor: u64,
    /// Whether the primary has stopped for a switchover, with all its writes committed.
    pub drained: bool,
    /// Whether the primary has stopped in order to step down, possibly with unreplicated writes.
    pub stepping_down: bool,
}

impl LocalReplica {
    fn new(stream: Stream, lost: u64) -> LocalReplica {
        let fresh = Freshness::default();
        let data = Data::new();
        let history = Vec::new();
        LocalReplica { stream, fresh, data, history, lost, cursor: 0, drained: false, stepping_down: false }
    }

    pub fn epoch(&self) -> Epoch {
        match &self.stream {
            Stream::Primary(primary) => primary.epoch(),
            Stream::Replica(replica_stream) => replica_stream.epoch(),
        }
    }

    pub fn is_complete(&self) -> bool {
        matches!(&self.stream, Stream::Primary(_))
            || self.as_replica().is_some_and(ReplicaStream::is_complete)
    }

    pub fn primary(&self) -> Option<&PrimaryStream<Vec<Change>>> {
        if let Stream::Primary(primary) = &self.stream { Some(primary) } else { None }
    }

    pub fn primary_mut(&mut self) -> Option<&mut PrimaryStream<Vec<Change>>> {
        if let Stream::Primary(primary) = &mut self.stream { Some(primary) } else { None }
    }

    pub fn as_replica(&self) -> Option<&ReplicaStream<Vec<Change>>> {
        if let Stream::Replica(replica_stream) = &self.stream { Some(replica_stream) } else { None }
    }

    /// Returns the history that this replica would have if promoted now: its applied changes, then the rest of its log.
    pub fn full_history(&self, me: Replica) -> Vec<Change> {
        let mut all = self.history.clone();
        if let Some(replica_stream) = self.as_replica() {
            let (_, unapplied, _) =
                replica_stream.clone().promote(me, Epoch(u64::MAX), Members::default(), 0);
            all.extend(unapplied);
        }
        all
    }

    /// Returns the changes that this replica considers committed.
    pub fn committed(&self) -> &[Change] {
        match &self.stream {
            Stream::Primary(primary) => &self.history[..primary.committed().0 as usize],
            Stream::Replica(_) => &self.history,
        }
    }

    fn apply(&mut self, change: Change) {
        apply_to(&mut self.data, change);
        self.history.push(change);
    }

    fn summary(&self) -> ReplicaSummary {
        let role = match self.stream {
            Stream::Primary(_) => Role::Primary { drained: self.drained },
            Stream::Replica(_) => Role::Replica,
        };
        let clean = self.as_replica().is_some_and(|replica_stream| self.fresh.is_clean(replica_stream));
        ReplicaSummary { epoch: self.epoch(), lost: self.lost, is_complete: self.is_complete(), clean, role }
    }

    /// Reads a page of up to `limit` keys, starting at key `from`.
    fn page(&self, from: u64, limit: usize) -> Page {
        let mut keys = self.data.range(from..);
        let entries = keys.by_ref().take(limit).map(|(&key, &value)| (key, value)).collect();
        Page { entries, next: keys.next().map(|(&key, _)| key), history: self.history.clone() }
    }
}

/// One incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub identity: Replica,
    /// The index of the metadata that the node has applied.
    pub applied: usize,
    /// The primary and epoch according to that metadata.
    pub owner: Ownership,
    pub replica: Option<LocalReplica>,
    /// Whether the node has a valid lease, and so may acknowledge writes.
    pub lease: bool,
}

impl Node {
    /// Creates a node without a replica.
    pub fn new(identity: Replica, applied: usize) -> Node {
        Node { identity, applied, owner: Ownership::default(), replica: None, lease: true }
    }

    /// Returns all received changes and the count of data losses, if the node has a complete replica and is not the primary.
    pub fn received(&self) -> Option<(Vec<Change>, u64)> {
        let replica = self
            .replica
            .as_ref()
            .filter(|replica| replica.as_replica().is_some() && replica.is_complete())?;
        Some((replica.full_history(self.identity), replica.lost))
    }

    pub fn primary(&self) -> Option<&PrimaryStream<Vec<Change>>> {
        self.replica.as_ref()?.primary()
    }

    pub fn primary_mut(&mut self) -> Option<&mut PrimaryStream<Vec<Change>>> {
        self.replica.as_mut()?.primary_mut()
    }

    /// Applies a version of the metadata. `was_in_sync` refers to the version that the node applied before.
    pub fn apply(&mut self, state: &Metadata, was_in_sync: bool, mutation: Mutation, config: StreamConfig) {
        let members = state.members();
        let me = self.identity;
        let summary = self.replica.as_ref().map(LocalReplica::summary).map(|summary| {
            mutated(summary, was_in_sync || state.owner.primary.is_none(), mutation, &members)
        });
        let epoch = state.owner.epoch;
        let lost = members.lost;
        self.owner = state.owner;
        match (replica_transition(me, summary.as_ref(), &state.owner, &members), self.replica.take()) {
            (ReplicaTransition::None | ReplicaTransition::Discard, _) => {}
            (ReplicaTransition::Primary { empty: true }, _) => {
                let primary = PrimaryStream::new(me, epoch, members, 0, config);
                self.replica = Some(LocalReplica::new(Stream::Primary(primary), lost));
            }
            (ReplicaTransition::Replica { empty: true }, _) => {
                self.replica =
                    Some(LocalReplica::new(Stream::Replica(ReplicaStream::new(epoch, config)), lost));
            }
            (ReplicaTransition::Keep, Some(mut replica)) => {
                if let Stream::Primary(primary) = &mut replica.stream {
                    primary.update_members(members, 0);
                }
                self.replica = Some(replica);
            }
            (ReplicaTransition::Primary { empty: false }, Some(replica)) => {
                let (primary, unapplied) = match replica.stream {
                    Stream::Primary(primary) => (primary.into_epoch(epoch, members, 0), Vec::new()),
                    Stream::Replica(replica_stream) => {
                        let (primary, unapplied, _) = replica_stream.promote(me, epoch, members, 0);
                        (primary, unapplied)
                    }
                };
                let mut replica = LocalReplica {
                    stream: Stream::Primary(primary),
                    lost,
                    drained: false,
                    stepping_down: false,
                    ..replica
                };
                unapplied.into_iter().for_each(|change| replica.apply(change));
                self.replica = Some(replica);
            }
            (ReplicaTransition::Replica { empty: false }, Some(replica)) => {
                let replica_stream = match replica.stream {
                    Stream::Primary(primary) => primary.demote(epoch),
                    Stream::Replica(replica_stream) => replica_stream.into_epoch(epoch),
                };
                let fresh = replica.fresh.into_next_epoch(replica_stream.applied());
                self.replica = Some(LocalReplica {
                    stream: Stream::Replica(replica_stream),
                    fresh,
                    lost,
                    drained: false,
                    stepping_down: false,
                    ..replica
                });
            }
            (
                ReplicaTransition::Keep
                | ReplicaTransition::Primary { .. }
                | ReplicaTransition::Replica { .. },
                None,
            ) => {
                unreachable!("a missing replica cannot keep its data")
            }
        }
    }

    /// Changes a key, as the primary.
    pub fn append(&mut self, key: u64, value: Option<u64>, exposed: bool, mutation: Mutation) {
        if let Some(replica) = &mut self.replica {
            let change = Change { lost: replica.lost, exposed, key, value };
            replica.apply(change);
            if let Some(primary) = replica.primary_mut() {
                primary.append(0, |row| row.push(change));
                if exposed && mutation != Mutation::ExposedIgnored {
                    primary.mark_exposed();
                }
            }
        }
    }

    /// Builds the next message for a replica, with up to `max_entries` entries and `page_keys` keys in its page.
    pub fn message(&mut self, to: Replica, max_entries: usize, page_keys: usize) -> Option<Message> {
        let from = self.identity;
        let applied = self.applied;
        let replica = self.replica.as_mut()?;
        let part = replica.primary_mut()?.next_part(to, max_entries)?;
        let page = part.page.map(|head| replica.page(head.from.position, page_keys));
        if let (Some(head), Some(page)) = (part.page, &page) {
            replica.primary_mut()?.record_page_end(to, head, page.next.map(cursor));
        }
        Some(Message { from, to, applied, part, page })
    }

    /// Returns true if the node would accept the message in its current state.
    pub fn accepts(&self, message: &Message, mutation: Mutation) -> bool {
        let follows = self.replica.as_ref().is_some_and(|replica| replica.as_replica().is_some());
        self.identity == message.to
            && (self.applied >= message.applied || mutation == Mutation::MetadataLagIgnored)
            && may_replicate(&self.owner, message.from, message.part.epoch)
            && follows
    }

    /// Handles a message. Returns the acknowledgement and whether a full sync began, or `None` if the node is not a replica.
    pub fn receive(&mut self, message: &Message, mutation: Mutation) -> Option<(Ack, bool)> {
        let replica = self.replica.as_mut()?;
        let Stream::Replica(replica_stream) = &mut replica.stream else { return None };
        let session = if mutation == Mutation::StalePartAccepted { 0 } else { message.part.session };
        let received = replica_stream.receive(&Part { session, ..message.part.clone() });
        let is_complete = replica_stream.is_complete();
        if received.starts_full_sync {
            replica.data = Data::new();
            replica.history = Vec::new();
            replica.cursor = 0;
        }
        for change in received.apply {
            if is_complete {
                replica.apply(change);
            } else if change.key < replica.cursor {
                apply_to(&mut replica.data, change);
            }
        }
        if let (true, Some(head), Some(page)) = (received.page, message.part.page, &message.page) {
            replica.load_page(head, page);
        }
        let Stream::Replica(replica_stream) = &replica.stream else { return None };
        replica.fresh.record_part(&message.part, replica_stream, None);
        let ack = replica_stream.ack();
        let session =
            if mutation == Mutation::StalePartAccepted { message.part.session } else { ack.session };
        Some((Ack { session, ..ack }, received.starts_full_sync))
    }
}

impl LocalReplica {
    /// Loads a page of a full sync.
    fn load_page(&mut self, head: PageHead, page: &Page) {
        self.data.extend(page.entries.iter().copied());
        if let Stream::Replica(replica_stream) = &mut self.stream {
            replica_stream.page_loaded(head, page.next.is_none());
            self.cursor = page.next.unwrap_or(0);
            if replica_stream.is_complete() {
                self.history.clone_from(&page.history);
            }
        }
    }
}

fn cursor(position: u64) -> Cursor {
    Cursor { tenant: TenantId(0), position }
}

fn mutated(
    summary: ReplicaSummary,
    was_in_sync: bool,
    mutation: Mutation,
    members: &Members,
) -> ReplicaSummary {
    match mutation {
        Mutation::AllRecovered if members.recovered => ReplicaSummary { lost: members.lost, ..summary },
        Mutation::LostIgnored => ReplicaSummary { lost: members.lost, ..summary },
        Mutation::KeptOnlyIfKnownInSync => {
            ReplicaSummary { is_complete: summary.is_complete && was_in_sync, clean: false, ..summary }
        }
        Mutation::UncommittedKept => ReplicaSummary { clean: summary.is_complete, ..summary },
        _ => summary,
    }
}
