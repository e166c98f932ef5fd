//! A node's program is replaced by another one that reads the same version of the metadata.

use crate::world::World;

impl World {
    /// Ends a node's process at once, for another program to go on with what it wrote.
    pub fn upgrade(&mut self, node: u64) {
        self.record_fault(format!("upgrade {node}"));
        self.crash(node);
    }
}
