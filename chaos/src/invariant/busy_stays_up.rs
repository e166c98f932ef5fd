//! A node that is merely busy keeps its lease: while long commands are the only faults, no member is declared down.

use super::Invariant;
use crate::world::World;
use predis_types::lock;

/// See the module.
pub struct BusyStaysUp;

impl Invariant for BusyStaysUp {
    fn name(&self) -> &'static str {
        "busy-stays-up"
    }

    fn look(&mut self, world: &World) -> Result<(), String> {
        // Members count as down until they have booted, so the check begins with the first slow command.
        let has_fired = |kind: &str| lock(&world.oracle()).faults().contains_key(kind);
        if !world.layout().is_only_busy || !(has_fired("long-command") || has_fired("blocked-thread")) {
            return Ok(());
        }
        let states =
            world.hosts().values().filter_map(|host| host.with(|node| node.meta().published().state));
        for state in states {
            if let Some(member) = state.nodes().values().find(|member| !member.is_up()) {
                return Err(format!("{} was declared down, and only ran a long command", member.name));
            }
        }
        Ok(())
    }
}
