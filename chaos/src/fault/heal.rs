//! The end of all faults: everything is mended at once.

use crate::world::{RpcFaultRates, World};

impl World {
    /// Mends what can be mended: every link, clock, disk and machine is well, and what stood still or was down runs.
    /// What was asked of the cluster stands.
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
