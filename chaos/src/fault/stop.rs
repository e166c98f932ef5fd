//! A node gets SIGTERM, switches its partitions over and exits.

use super::definition::{Fault, Victim};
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
