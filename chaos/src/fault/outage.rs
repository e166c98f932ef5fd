//! All machines lose power while every replica is in sync, and one of them stays away.

use crate::world::{Host, World};

impl World {
    /// Cuts the power of all machines. It does nothing unless all replicas are in sync, because the absence of one node
    /// could otherwise lose data through no fault of Predis.
    pub fn lose_all_power_in_sync(&mut self) {
        let is_in_sync = |host: &Host| host.metadata().is_some_and(|state| host.is_settled(&state));
        if self.hosts.values().all(is_in_sync) {
            self.record_fault("outage".to_owned());
            (1..self.next_node()).for_each(|node| self.lose_power(node));
        }
    }

    /// Keeps a node that is down from ever returning. Nobody tells the cluster.
    pub fn never_return(&mut self, node: u64) {
        if self.hosts.get(&node).is_some_and(|host| !host.is_running()) {
            self.give_up(node);
            self.record_fault(format!("gone {node}"));
        }
    }
}
