//! Heals all faults at once.

use crate::world::{RpcFaultRates, World};

impl World {
    /// Heals every link, clock and disk, and resumes or restarts every node. Admin requests, such as drains, stay in
    /// effect.
    pub fn heal(&mut self) {
        for (a, b) in self.pairs() {
            self.heal_link(a, b);
            self.reset_latency(a, b);
        }
        self.restore_bandwidth();
        self.restart_in_turn([]);
        self.drop_messages(0.0);
        self.set_rpc_faults(RpcFaultRates::default());
        let nodes: Vec<u64> = self.hosts.keys().copied().collect();
        for node in nodes {
            self.clear_disk(node);
            self.clear_log_disk(node);
            self.cancel_sync_failure(node);
            self.speed_up(node);
            self.resume(node);
            self.set_wall_clock_right(node);
            self.restart(node);
        }
    }
}
