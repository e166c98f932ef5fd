//! A node is told to stop, as by its service manager: others go on with what it has, and its process ends.

use super::{Fault, Victim};
use crate::world::World;

pub(super) const FAULT: Fault = Fault {
    name: "stop",
    lasts_ms: (300, 2_500),
    draw: |rng, nodes| {
        Victim::draw(rng, nodes).episode(World::stop, |world, node| {
            // A process that has not exited by now is killed.
            world.crash(node);
            world.restart(node);
        })
    },
};

impl World {
    /// Tells a node to stop.
    pub fn stop(&mut self, node: u64) {
        if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_running()) {
            host.tell_to_stop();
            self.note(format!("stop {node}"));
        }
    }
}
