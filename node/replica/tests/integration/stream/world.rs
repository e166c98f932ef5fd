//! The model of a small cluster with one partition: its nodes, its metadata log and the messages in flight.
//!
//! ```text
//! Metadata, Metadata, ...  <--arrives-- Proposal     each node applies the log independently, and may skip versions
//! Node --sends--> Flight::Sent --delivered--> Flight::Replied --reply--> Node
//!                       \--timed out: lost, or kept in `late` until it arrives
//! ```

use super::metadata::Metadata;
use super::node::{Change, LocalReplica, Message, Mutation, Node};
use predis_replica::{Ack, SetChange, StreamConfig};
use predis_types::{Epoch, Replica};
use std::collections::BTreeMap;

/// The acknowledgement timeout. The model's clock stays at 0, so passing this as the time triggers the timeout.
pub const ACK_TIMEOUT: u64 = 10;
/// The smallest in-sync set with which a primary accepts quorum writes.
const MIN_IN_SYNC: usize = 2;
/// The delay before a proposal is retried.
pub const RETRY: u64 = 5;

/// How many more times each kind of event may occur.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub appends: u8,
    pub removals: u8,
    /// Replication calls that time out on the primary.
    pub failures: u8,
    /// Messages and replies that arrive after their timeout, or twice.
    pub late: u8,
    /// Expiries of the acknowledgement timeout.
    pub ack_timeouts: u8,
    /// Proposals whose outcome the primary never learns.
    pub unknown: u8,
    pub downs: u8,
    pub boots: u8,
    pub reassignments: u8,
    pub switchovers: u8,
    /// Times that a primary steps down in favour of an unresponsive replica.
    pub step_downs: u8,
    pub recoveries: u8,
}

/// The fixed parameters of a model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Setting {
    pub stream: StreamConfig,
    pub keys: u64,
    /// The message sizes to choose from, as the maximum numbers of entries and of keys in a page.
    pub message_sizes: Vec<(usize, usize)>,
    /// Whether to check that the cluster converges from every state once the faults stop.
    pub settles: bool,
    /// The lowest key whose writes are acknowledged before they are replicated.
    pub first_async_key: u64,
    pub mutation: Mutation,
}

/// A replica's acknowledgement to the primary of `epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Reply {
    pub of: Replica,
    pub epoch: Epoch,
    pub ack: Ack,
}

/// A replication call that is in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::large_enum_variant, reason = "most flights are messages, and states are cloned all the time")]
pub enum Flight {
    Sent(Message),
    Replied(Reply),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Proposed {
    Sets(SetChange),
    Switchover { epoch: Epoch, version: u64, to: Replica, stepping_down: bool },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proposal {
    pub by: usize,
    pub identity: Replica,
    /// Whether the proposer is still waiting for the outcome.
    pub awaited: bool,
    pub what: Proposed,
}

/// A transition of the model. The numbers are nodes, keys, or indexes into the world's lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Apply(usize, usize),
    Append(usize, u64),
    Remove(usize, u64),
    Send(usize, usize, usize),
    Deliver(usize, usize, bool),
    Reply(usize, usize),
    TimeOut(usize, usize, bool),
    Late(usize),
    LateReply(usize),
    Propose(usize, bool),
    Arrive(usize),
    NoReply(usize),
    SwitchOver(usize, usize),
    StepDown(usize),
    LeaseExpires(usize),
    Down(usize),
    Boot(usize),
    Elect(usize),
    ToggleAssignment(usize),
    Recover(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub setting: Setting,
    pub budget: Budget,
    pub metadata: Vec<Metadata>,
    pub nodes: Vec<Node>,
    pub flights: BTreeMap<(usize, usize), Flight>,
    pub late: Vec<Message>,
    /// Delayed replies, each with the node to which it is addressed.
    pub late_replies: Vec<(usize, Reply)>,
    pub proposals: Vec<Proposal>,
    /// The writes acknowledged since the partition's latest data loss, in order.
    pub acknowledged: Vec<Change>,
    pub values: u64,
    /// A violation that was detected during an earlier transition.
    pub fault: Option<&'static str>,
}

impl World {
    /// Creates a cluster in which node 0 is the primary of an empty partition, and all nodes know that.
    pub fn new(nodes: usize, setting: Setting) -> World {
        let initial = Metadata::new(nodes);
        let mut world = World {
            setting,
            budget: Budget::default(),
            nodes: (0..nodes).map(|node| Node::new(initial.identity(node), 0)).collect(),
            metadata: vec![initial.elect(0).unwrap_or(initial)],
            flights: BTreeMap::new(),
            late: Vec::new(),
            late_replies: Vec::new(),
            proposals: Vec::new(),
            acknowledged: Vec::new(),
            values: 0,
            fault: None,
        };
        (0..nodes).for_each(|node| world.apply(node, 0));
        world
    }

    pub fn state(&self) -> &Metadata {
        &self.metadata[self.metadata.len() - 1]
    }

    /// Commits a new version of the metadata. Returns false for `None`, which stands for a rejected command.
    pub fn commit(&mut self, state: Option<Metadata>) -> bool {
        let Some(state) = state else { return false };
        if state.lost > self.state().lost {
            self.acknowledged.clear();
        }
        self.metadata.push(state);
        true
    }

    pub fn node_of(&self, identity: Replica) -> usize {
        identity.node.0 as usize
    }

    pub fn apply(&mut self, node: usize, upto: usize) {
        let before = self.epoch(node);
        let was_in_sync =
            self.metadata[self.nodes[node].applied].in_sync.contains(&self.nodes[node].identity);
        let Setting { mutation, stream, .. } = self.setting;
        let had = self.nodes[node].received();
        self.nodes[node].applied = upto;
        self.nodes[node].apply(&self.metadata[upto], was_in_sync, mutation, stream);
        let Metadata { owner, lost, .. } = &self.metadata[upto];
        let is_assigned = self.metadata[upto].members().assigned.contains(&self.nodes[node].identity);
        if let Some((had, of)) = had
            && (owner.primary, *lost, is_assigned) == (None, of, true)
            && self.nodes[node].received() != Some((had, of))
        {
            self.fault = Some("a replica drops entries while there is no primary");
        }
        if self.epoch(node) != before {
            self.flights.retain(|(from, _), _| *from != node);
        }
    }

    /// Returns the epoch of a node's replica.
    fn epoch(&self, node: usize) -> Option<Epoch> {
        self.nodes[node].replica.as_ref().map(|replica| replica.epoch())
    }

    /// Restarts a node as a new incarnation, with no data and the latest metadata.
    pub fn boot(&mut self, node: usize) {
        let state = self.state().boot(node);
        let identity = state.identity(node);
        self.commit(Some(state));
        self.flights.retain(|(from, _), _| *from != node);
        self.proposals.retain_mut(|proposal| {
            proposal.awaited &= proposal.by != node;
            true
        });
        let applied = self.metadata.len() - 1;
        self.nodes[node] = Node::new(identity, applied);
        self.apply(node, applied);
    }

    pub fn deliver(&mut self, message: &Message) -> Option<Reply> {
        let to = self.node_of(message.to);
        if !self.nodes[to].accepts(message, self.setting.mutation) {
            return None;
        }
        let (ack, began_empty) = self.nodes[to].receive(message, self.setting.mutation)?;
        let lost = self.nodes[to].replica.as_ref().map(|replica| replica.lost);
        if began_empty && lost == Some(self.state().lost) && self.state().in_sync.contains(&message.to) {
            self.fault = Some("an in-sync replica starts a full sync");
        }
        Some(Reply { of: message.to, epoch: message.part.epoch, ack })
    }

    pub fn handle_reply(&mut self, by: usize, reply: Reply) {
        let Reply { of, epoch, mut ack } = reply;
        let late_too = self.setting.mutation == Mutation::StaleAckAccepted;
        let Some(primary) = self.nodes[by].primary_mut().filter(|primary| primary.epoch() == epoch) else {
            return;
        };
        if let Some(part) = primary.clone().next_part(of, 1).filter(|_| late_too) {
            ack.session = part.session;
        }
        primary.handle_ack(of, ack, 0);
    }

    /// Returns the incarnation of node `to` that the primary on node `from` replicates to.
    pub fn peer_identity(&self, from: usize, to: usize) -> Option<Replica> {
        self.nodes[from].primary()?.replicas().find(|identity| self.node_of(*identity) == to)
    }

    pub fn failed(&mut self, from: usize, to: usize) {
        let identity = self.peer_identity(from, to);
        if let Some((identity, primary)) = identity.zip(self.nodes[from].primary_mut()) {
            primary.handle_failure(identity, 0);
        }
    }

    /// Proposes the change of the in-sync set that is due at `now`. Returns false if there is none.
    pub fn propose(&mut self, by: usize, now: u64) -> bool {
        let identity = self.nodes[by].identity;
        let Some(change) = self.nodes[by].primary_mut().and_then(|primary| primary.poll_set_change(now))
        else {
            return false;
        };
        self.proposals.push(Proposal { by, identity, awaited: true, what: Proposed::Sets(change) });
        true
    }

    /// Commits or rejects the proposal at index `at`, and reports a rejection to its proposer.
    pub fn arrive(&mut self, at: usize) {
        let Proposal { by, identity, awaited, what } = self.proposals.remove(at);
        let state = self.state();
        let next = match &what {
            Proposed::Sets(change) => state.change_in_sync(change),
            Proposed::Switchover { epoch, version, to, stepping_down } => {
                state.switch_over(*epoch, *version, *to, *stepping_down)
            }
        };
        if let Proposed::Switchover { to, stepping_down: true, .. } = what
            && next.is_some()
            && self.loses_exposed_write(by, identity, to)
        {
            self.fault = Some("an acknowledged write is discarded");
        }
        if self.commit(next) || !awaited || self.nodes[by].identity != identity {
            return;
        }
        match what {
            Proposed::Sets(change) => self.set_change_failed(by, &change, true),
            Proposed::Switchover { epoch, .. } => self.resume(by, epoch),
        }
    }

    /// Returns true if the primary that is stepping down has an acknowledged write that its successor `to` lacks.
    fn loses_exposed_write(&self, by: usize, identity: Replica, to: Replica) -> bool {
        let successor = &self.nodes[self.node_of(to)];
        let left = successor.replica.as_ref().filter(|_| successor.identity == to);
        let left = left.map_or_else(Vec::new, |replica| replica.full_history(to));
        let given_up = self.nodes[by].replica.as_ref().filter(|_| self.nodes[by].identity == identity);
        given_up.is_some_and(|replica| {
            replica.history.iter().any(|change| change.exposed && !left.contains(change))
        })
    }

    /// Returns the replica that a primary would step down for after a timeout. Nodes count as alive if they are up and have a
    /// lease.
    pub fn step_down_target(&self, by: usize) -> Option<Replica> {
        let primary = self.nodes[by].primary()?;
        let alive = |identity: &Replica| {
            let node = self.node_of(*identity);
            self.state().is_up(node) && self.nodes[node].identity == *identity && self.nodes[node].lease
        };
        primary.step_down_target(
            ACK_TIMEOUT,
            MIN_IN_SYNC,
            &primary.unresponsive(ACK_TIMEOUT).into_iter().filter(alive).collect(),
        )
    }

    pub fn set_change_failed(&mut self, by: usize, change: &SetChange, certain: bool) {
        let is_reported = certain || self.setting.mutation != Mutation::OutcomeNotReported;
        if let Some(primary) = self.nodes[by].primary_mut().filter(|_| is_reported) {
            primary.set_change_failed(change.epoch, change.version, certain, 0);
        }
    }

    /// Resumes a primary whose switchover was rejected, unless another of its promotions was committed or is pending.
    fn resume(&mut self, by: usize, epoch: Epoch) {
        let is_switchover =
            |proposal: &Proposal| proposal.by == by && matches!(proposal.what, Proposed::Switchover { .. });
        if self.state().owner.epoch != epoch || self.proposals.iter().any(is_switchover) {
            return;
        }
        if let Some(replica) = self.nodes[by].replica.as_mut().filter(|replica| replica.epoch() == epoch) {
            replica.drained = false;
            replica.stepping_down = false;
        }
    }

    /// Records the committed writes of every serving primary as acknowledged. A primary that has stopped for a switchover
    /// acknowledges nothing further.
    pub fn acknowledge(&mut self) {
        let silent = self.setting.mutation != Mutation::RepliesDuringStepDown;
        for node in &self.nodes {
            let serves = |replica: &&LocalReplica| {
                node.lease
                    && replica.primary().is_some()
                    && !replica.drained
                    && !(replica.stepping_down && silent)
            };
            let Some(replica) = node.replica.as_ref().filter(serves) else { continue };
            let committed = replica.committed();
            let known = self.acknowledged.len();
            if replica.lost != self.state().lost {
                self.fault = Some("a primary of before the partition was lost acknowledges");
            } else if committed.iter().zip(&self.acknowledged).any(|(one, other)| one != other) {
                self.fault = Some("two primaries acknowledge different things");
            } else {
                self.acknowledged.extend(committed.iter().skip(known));
            }
        }
    }

    /// Drops the messages and proposals that can no longer have an effect, to reduce the number of states.
    pub fn prune(&mut self) {
        let nodes = &self.nodes;
        self.late.retain(|message| {
            let to = &nodes[message.to.node.0 as usize];
            let known = self.metadata[to.applied].owner.epoch;
            to.identity == message.to && known <= message.part.epoch
        });
        self.late_replies
            .retain(|(by, reply)| nodes[*by].primary().is_some_and(|primary| primary.epoch() == reply.epoch));
        let state = &self.metadata[self.metadata.len() - 1];
        self.proposals.retain(|proposal| {
            let seen = match &proposal.what {
                Proposed::Sets(change) => (change.epoch, change.version),
                Proposed::Switchover { epoch, version, .. } => (*epoch, *version),
            };
            proposal.awaited || seen == (state.owner.epoch, state.version)
        });
    }
}
