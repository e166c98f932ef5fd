//! A node that is merely busy keeps its lease: while long commands and slow or full log disks are the only faults, no member
//! is declared down.

use super::definition::Invariant;
use crate::world::{Host, World};

pub struct BusyStaysUp;

impl Invariant for BusyStaysUp {
    fn name(&self) -> &'static str {
        "busy-stays-up"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        // Members count as down until they have booted, so the check begins with the first such fault.
        if !world.layout().is_only_busy
            || !world.has_fired(&["long-command", "blocked-thread", "slow-log", "log-full"])
            || world.has_fired(&["crash", "power-loss"])
        {
            return Ok(());
        }
        let states = world.hosts().values().filter_map(Host::metadata);
        for state in states {
            if let Some(member) = state.nodes().values().find(|member| !member.is_up()) {
                return Err(format!(
                    "{} was declared down, for a long command or a bad log disk",
                    member.name
                ));
            }
        }
        Ok(())
    }
}
