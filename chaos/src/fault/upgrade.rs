//! A node's program is replaced by another one that reads the same version of the metadata.

use crate::world::World;

impl World {
    /// Kills a node's process, so that the next one starts from its files.
    pub fn upgrade(&mut self, node: u64) {
        self.record_fault(format!("upgrade {node}"));
        self.crash(node);
    }
}
