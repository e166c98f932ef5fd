//! A client sends a command that takes seconds. Its partition is occupied meanwhile, and the rest of the node runs on.

use super::definition::{Fault, Victim, within};
use crate::world::{AdminRequest, World};
use predis_types::Rng;
use std::time::Duration;

pub(super) const FAULT: Fault = Fault {
    name: "long-command",
    // The command ends by itself, so this only keeps the script from ending first.
    lasts_ms: (LONGEST_MS, LONGEST_MS),
    draw: |rng, _| {
        let (choice, takes) = (rng.next_u64(), Duration::from_millis(within(rng, 100..=LONGEST_MS)));
        Victim::primary(rng)
            .episode(move |world, node| world.run_long_command(node, choice, takes), |_, _| {})
    },
};

const LONGEST_MS: u64 = 4_000;

impl World {
    /// Runs a command that takes this long in one of a node's partitions; `choice` decides which.
    pub fn run_long_command(&mut self, node: u64, choice: u64, takes: Duration) {
        if let Some(host) = self.hosts.get(&node).filter(|host| host.is_running()) {
            host.submit(AdminRequest::LongCommand(choice, takes));
            self.record_fault(format!("long-command {node} {takes:?}"));
        }
    }
}
