//! The invariants that must hold in every state of the model.

use super::node::{Change, Data, LocalReplica, Node, apply_to};
use super::world::{ACK_TIMEOUT, RETRY, World};
use predis_replica::PrimaryStream;
use predis_types::Replica;

impl World {
    /// Describes the first invariant that this state violates, if any.
    pub fn violated_invariant(&self) -> Option<String> {
        let found = self.fault.map(str::to_owned).or_else(|| self.check_durability());
        found
            .or_else(|| self.check_histories())
            .or_else(|| self.check_lost_writes())
            .or_else(|| self.check_change_timer())
    }

    /// Checks that `next_set_change_at` predicts when `poll_set_change` first returns a proposal.
    fn check_change_timer(&self) -> Option<String> {
        let differs = |primary: &PrimaryStream<Vec<Change>>| {
            let next = primary.next_set_change_at(0).unwrap_or(u64::MAX);
            let due = |at: &u64| primary.clone().poll_set_change(*at).is_some();
            // Only the first due time matters, because the primary computes the next one after each proposal.
            let first = [0, RETRY, ACK_TIMEOUT, ACK_TIMEOUT + RETRY].into_iter().find(due);
            first != [0, RETRY, ACK_TIMEOUT, ACK_TIMEOUT + RETRY].into_iter().find(|at| next <= *at)
        };
        let found = self.nodes.iter().filter_map(Node::primary).any(differs);
        found.then(|| "a change is due at another time than foreseen".into())
    }

    /// Returns an incarnation's replica, if it is complete and dates from after the partition's latest data loss.
    fn replica_of(&self, identity: Replica) -> Option<&LocalReplica> {
        let node = self.nodes.iter().find(|node| node.identity == identity)?;
        node.replica.as_ref().filter(|replica| replica.lost == self.state().lost && replica.is_complete())
    }

    /// Checks that every in-sync replica has all acknowledged writes, and all writes that any of them considers committed.
    fn check_durability(&self) -> Option<String> {
        let in_sync = &self.state().in_sync;
        for &identity in in_sync {
            let all =
                self.replica_of(identity).map_or_else(Vec::new, |replica| replica.full_history(identity));
            if !all.starts_with(&self.acknowledged) {
                return Some(format!("node {} is in sync without what was acknowledged", identity.node));
            }
            for &other in in_sync {
                let committed = self.replica_of(other).map_or(&[][..], LocalReplica::committed);
                if !all.starts_with(committed) {
                    return Some(format!("node {} lacks what node {} applied", identity.node, other.node));
                }
            }
        }
        None
    }

    /// Checks that each complete replica's data matches its history, and that this history is a prefix of its primary's.
    fn check_histories(&self) -> Option<String> {
        let replicas = || self.nodes.iter().filter_map(|node| node.replica.as_ref());
        for replica in replicas().filter(|replica| replica.is_complete()) {
            if replica.data != replay(&replica.history) {
                return Some("data does not match its history".into());
            }
            let Some(replica_stream) = replica.as_replica() else { continue };
            if replica.history.len() as u64 != replica_stream.applied().0 {
                return Some("more or less is applied than was counted".into());
            }
            let primary =
                replicas().find(|primary| primary.primary().is_some() && primary.epoch() == replica.epoch());
            if primary.is_some_and(|primary| !primary.history.starts_with(&replica.history)) {
                return Some("a replica has diverged from its primary".into());
            }
        }
        None
    }

    /// Checks that writes from before a data loss do not reappear, unless the partition was recovered from a replica.
    fn check_lost_writes(&self) -> Option<String> {
        for node in &self.nodes {
            let Some(replica) = &node.replica else { continue };
            let all = replica.full_history(node.identity);
            let recovered = self.state().recovered.contains(&replica.lost);
            let belongs =
                |change: &Change| change.lost == replica.lost || recovered && change.lost + 1 == replica.lost;
            if replica.is_complete() && !all.iter().all(belongs) {
                return Some("what was lost comes back".into());
            }
        }
        None
    }
}

fn replay(history: &[Change]) -> Data {
    let mut data = Data::new();
    history.iter().for_each(|&change| apply_to(&mut data, change));
    data
}
