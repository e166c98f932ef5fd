//! A simplified model of one partition's cluster metadata, which follows the rules of `predis-meta`.

use predis_replica::{Members, Ownership, SetChange};
use predis_types::{Epoch, Incarnation, NodeId, Replica};
use std::collections::BTreeSet;

/// One version of the cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Metadata {
    /// Every node's latest incarnation, and whether it is up.
    nodes: Vec<(u64, bool)>,
    assigned: Vec<bool>,
    /// The first node whose replica is asynchronous. Those of all later nodes are too.
    pub first_asynchronous: usize,
    pub owner: Ownership,
    pub version: u64,
    pub lost: u64,
    /// The values of `lost` at which the partition was recovered from a replica, instead of restarting empty.
    pub recovered: BTreeSet<u64>,
    pub in_sync: BTreeSet<Replica>,
}

impl Metadata {
    /// Creates metadata in which every node is up and assigned, and the partition has never had a primary.
    pub fn new(nodes: usize) -> Metadata {
        Metadata {
            nodes: vec![(1, true); nodes],
            assigned: vec![true; nodes],
            first_asynchronous: nodes,
            owner: Ownership::default(),
            version: 0,
            lost: 0,
            recovered: BTreeSet::new(),
            in_sync: BTreeSet::new(),
        }
    }

    /// Returns a node's latest incarnation.
    pub fn identity(&self, node: usize) -> Replica {
        Replica { node: NodeId(node as u64), incarnation: Incarnation(self.nodes[node].0) }
    }

    pub fn is_up(&self, node: usize) -> bool {
        self.nodes[node].1
    }

    pub fn is_assigned(&self, node: usize) -> bool {
        self.assigned[node]
    }

    pub fn is_primary(&self, node: usize) -> bool {
        self.owner.primary == Some(self.identity(node))
    }

    pub fn members(&self) -> Members {
        let assigned =
            |first| (first..self.nodes.len()).filter(|&node| self.assigned[node] && self.is_up(node));
        let identities = |first| assigned(first).map(|node| self.identity(node)).collect();
        Members {
            version: self.version,
            lost: self.lost,
            recovered: self.recovered.contains(&self.lost),
            in_sync: self.in_sync.clone(),
            assigned: identities(0),
            asynchronous: identities(self.first_asynchronous),
        }
    }

    /// Returns the metadata after a node is declared dead.
    pub fn down(&self, node: usize) -> Metadata {
        let mut next = self.clone();
        next.nodes[node].1 = false;
        next.vacate(self.identity(node));
        next
    }

    /// Returns the metadata after a node starts a new incarnation.
    pub fn boot(&self, node: usize) -> Metadata {
        let mut next = self.clone();
        next.nodes[node] = (self.nodes[node].0 + 1, true);
        next.vacate(self.identity(node));
        next
    }

    fn vacate(&mut self, identity: Replica) {
        if self.in_sync.remove(&identity) {
            self.version += 1;
        }
        if self.owner.primary == Some(identity) {
            self.owner = Ownership { primary: None, epoch: Epoch(self.owner.epoch.0 + 1) };
        }
    }

    /// Makes `node` the primary of a partition that has none, as the supervisor would. Returns `None` if it is not eligible.
    pub fn elect(&self, node: usize) -> Option<Metadata> {
        let identity = self.identity(node);
        let mut next = self.clone();
        next.owner = Ownership { primary: Some(identity), epoch: Epoch(self.owner.epoch.0 + 1) };
        if self.owner.primary.is_some() {
            return None;
        }
        if self.in_sync.is_empty()
            && self.assigned[node]
            && self.is_up(node)
            && node < self.first_asynchronous
        {
            next.in_sync.insert(identity);
            next.version += 1;
            next.lost += u64::from(self.owner.epoch > Epoch(0));
            return Some(next);
        }
        self.in_sync.contains(&identity).then_some(next)
    }

    /// Recovers a partition with an empty in-sync set from this node's asynchronous replica, as an operator would.
    pub fn recover(&self, node: usize) -> Option<Metadata> {
        let vacant = self.owner.primary.is_none() && self.in_sync.is_empty() && self.owner.epoch > Epoch(0);
        if !vacant || node < self.first_asynchronous || !self.assigned[node] || !self.is_up(node) {
            return None;
        }
        let mut next = self.clone();
        let identity = self.identity(node);
        next.owner = Ownership { primary: Some(identity), epoch: Epoch(self.owner.epoch.0 + 1) };
        next.in_sync.insert(identity);
        next.version += 1;
        next.lost += 1;
        next.recovered.insert(next.lost);
        // The home region moves to the recovered replica, so the model treats all replicas as synchronous.
        next.first_asynchronous = self.nodes.len();
        Some(next)
    }

    /// Promotes `to` at the primary's request. A primary that is stepping down also loses its assignment.
    pub fn switch_over(
        &self,
        epoch: Epoch,
        version: u64,
        to: Replica,
        stepping_down: bool,
    ) -> Option<Metadata> {
        if (epoch, version) != (self.owner.epoch, self.version) || !self.in_sync.contains(&to) {
            return None;
        }
        let mut next = self.clone();
        next.owner = Ownership { primary: Some(to), epoch: Epoch(epoch.0 + 1) };
        if let Some(before) = self.owner.primary.filter(|_| stepping_down) {
            next.assigned[before.node.0 as usize] = false;
            next.in_sync.remove(&before);
            next.version += 1;
        }
        Some(next)
    }

    /// Applies the primary's change of the in-sync set. Returns `None` if it is stale or invalid.
    pub fn change_in_sync(&self, change: &SetChange) -> Option<Metadata> {
        let members = self.members();
        let is_current = (change.epoch, change.version) == (self.owner.epoch, self.version);
        let primary = self.owner.primary.is_some_and(|primary| change.in_sync.contains(&primary));
        if !is_current || !primary || !change.in_sync.is_subset(&members.assigned) {
            return None;
        }
        Some(Metadata { version: self.version + 1, in_sync: change.in_sync.clone(), ..self.clone() })
    }

    /// Assigns a replica to a node, or removes the one that it has.
    pub fn toggle_assignment(&self, node: usize) -> Option<Metadata> {
        let mut next = self.clone();
        next.assigned[node] ^= true;
        next.version += 1;
        next.in_sync.remove(&self.identity(node));
        (!self.is_primary(node) && next.in_sync.is_empty() == self.in_sync.is_empty()).then_some(next)
    }
}
