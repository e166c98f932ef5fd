//! The liveness check: once all nodes are up and all messages arrive, the replicas must become complete, equal and (unless
//! asynchronous) in sync, and the cluster must become idle.

use super::node::LocalReplica;
use super::world::{Flight, Proposed, RETRY, World};

/// The maximum number of rounds until the cluster must be idle.
const ROUNDS: usize = 200;

impl World {
    /// Runs the cluster without faults until its state stops changing.
    ///
    /// # Errors
    /// Fails if an invariant is violated, or if the cluster does not converge.
    pub fn settle(&mut self) -> Result<(), String> {
        for _ in 0..ROUNDS {
            let before = self.clone();
            self.heal();
            (0..self.nodes.len()).for_each(|node| self.replicate(node));
            self.acknowledge();
            if let Some(violated_invariant) = self.violated_invariant() {
                return Err(violated_invariant);
            }
            if *self == before {
                return self.check_converged();
            }
        }
        Err(format!("no rest after {ROUNDS} rounds"))
    }

    /// Ends all faults: flushes delayed messages and proposals, restarts and reassigns nodes, and applies the latest metadata.
    fn heal(&mut self) {
        for message in std::mem::take(&mut self.late) {
            self.deliver(&message);
        }
        self.late_replies.clear();
        for node in 0..self.nodes.len() {
            if !self.state().is_up(node) || !self.nodes[node].lease {
                self.boot(node);
            }
            if !self.state().is_assigned(node) {
                self.commit(self.state().toggle_assignment(node));
            }
        }
        while !self.proposals.is_empty() {
            self.arrive(0);
        }
        let electable = (0..self.nodes.len()).find_map(|node| self.state().elect(node));
        self.commit(electable);
        let last = self.metadata.len() - 1;
        (0..self.nodes.len())
            .filter(|&node| self.nodes[node].applied < last)
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|node| self.apply(node, last));
        self.compact_metadata();
    }

    /// Lets a primary exchange one message with each replica, and propose any change of the in-sync set that is due.
    fn replicate(&mut self, node: usize) {
        let followers: Vec<_> =
            self.nodes[node].primary().into_iter().flat_map(|primary| primary.replicas()).collect();
        for identity in followers {
            let to = self.node_of(identity);
            if !self.flights.contains_key(&(node, to)) {
                let sent = self.nodes[node].message(identity, 2, 1).map(Flight::Sent);
                self.flights.extend(sent.map(|sent| ((node, to), sent)));
            }
            let reply = match self.flights.remove(&(node, to)) {
                None => continue,
                Some(Flight::Sent(message)) => self.deliver(&message),
                Some(Flight::Replied(reply)) => Some(reply),
            };
            match reply {
                Some(reply) => self.handle_reply(node, reply),
                None => self.failed(node, to),
            }
        }
        self.propose(node, RETRY);
        let is_switchover = |what: &Proposed| matches!(what, Proposed::Switchover { .. });
        if !self.proposals.iter().any(|proposal| proposal.by == node && is_switchover(&proposal.what))
            && let Some(replica) = &mut self.nodes[node].replica
        {
            replica.drained = false;
            replica.stepping_down = false;
        }
    }

    /// Drops the old versions of the metadata once every node has applied the latest, so that equivalent states compare equal.
    pub fn compact_metadata(&mut self) {
        if self.nodes.iter().all(|node| node.applied + 1 == self.metadata.len()) {
            self.metadata.drain(..self.metadata.len() - 1);
            self.nodes.iter_mut().for_each(|node| node.applied = 0);
            self.flights.values_mut().for_each(|flight| {
                if let Flight::Sent(message) = flight {
                    message.applied = 0;
                }
            });
        }
    }

    fn check_converged(&self) -> Result<(), String> {
        let state = self.state();
        let identities = self.nodes[..state.first_asynchronous].iter().map(|node| node.identity).collect();
        if state.in_sync != identities {
            return Err(format!("at rest with {} in sync", state.in_sync.len()));
        }
        let replicas: Vec<&LocalReplica> =
            self.nodes.iter().filter_map(|node| node.replica.as_ref()).collect();
        let primaries = replicas.iter().filter(|replica| replica.primary().is_some()).count();
        if replicas.len() != self.nodes.len() || primaries != 1 {
            return Err(format!("at rest with {} copies, {primaries} of them primary", replicas.len()));
        }
        let equal = replicas
            .iter()
            .all(|replica| replica.data == replicas[0].data && replica.history == replicas[0].history);
        let whole =
            replicas.iter().all(|replica| replica.is_complete() && replica.epoch() == state.owner.epoch);
        if equal && whole { Ok(()) } else { Err("at rest with copies that differ".into()) }
    }
}
