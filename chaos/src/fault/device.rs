//! A device fails. The node must stop, and is started again by its service manager.

use crate::world::World;

impl World {
    /// Breaks the device of a node that has one.
    pub fn break_device(&mut self, node: u64) {
        if let Some(host) = self.hosts.get(&node).filter(|host| host.is_running()) {
            host.break_device();
            self.record_fault(format!("device-failure {node}"));
        }
    }
}
