//! A wall clock jumps, forwards or back. The monotonic clock knows nothing of it.
//!
//! The drawn fault stays within the allowed skew, because a node with a larger skew gets no lease. Larger jumps are
//! counted as a separate kind.

use super::definition::{Fault, Victim};
use crate::world::World;
use predis_types::Rng;

/// Half of what two wall clocks may differ by, in milliseconds.
const ALLOWED_MS: u64 = 250;

pub(super) const FAULT: Fault = Fault {
    name: "clock-jump",
    lasts_ms: (100, 4_000),
    draw: |rng, nodes| {
        let by = rng.below(ALLOWED_MS) as i64;
        let to = if rng.below(2) == 0 { by } else { -by };
        let back = rng.below(2 * ALLOWED_MS) as i64 - ALLOWED_MS as i64;
        Victim::draw(rng, nodes).episode(
            move |world, node| world.set_wall_clock(node, to),
            move |world, node| {
                world.set_wall_clock(node, back);
            },
        )
    },
};

impl World {
    /// Sets the offset of a node's wall clock from the true time.
    pub fn set_wall_clock(&mut self, node: u64, offset_ms: i64) {
        let Some(host) = self.hosts.get(&node) else { return };
        let before_ms = host.clock().wall_offset_ms();
        host.clock().set_wall_offset_ms(offset_ms);
        let far = offset_ms.unsigned_abs() > ALLOWED_MS || before_ms.unsigned_abs() > ALLOWED_MS;
        let kind = if far { "clock-jump-far" } else { "clock-jump" };
        self.record_fault(format!("{kind} {node} from {before_ms} to {offset_ms} ms"));
    }

    /// Sets the wall clocks of all nodes.
    pub fn set_wall_clocks(&mut self, offset_ms: i64) {
        let nodes: Vec<u64> = self.hosts.keys().copied().collect();
        nodes.into_iter().for_each(|node| self.set_wall_clock(node, offset_ms));
    }

    /// Corrects a node's wall clock if it exceeds the allowed skew, as NTP would.
    pub fn set_wall_clock_right(&mut self, node: u64) {
        let off = self.hosts.get(&node).map_or(0, |host| host.clock().wall_offset_ms());
        if off.unsigned_abs() > ALLOWED_MS {
            self.set_wall_clock(node, 0);
        }
    }
}
