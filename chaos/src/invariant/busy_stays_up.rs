//! A node that is merely busy keeps its lease: while long commands are the only faults, no member is declared down.

use super::Invariant;
use crate::world::World;
use predis_types::lock;

/// The kinds of faults that every run has, and that cost no lease.
const HARMLESS: [&str; 5] = ["clock-drift", "clock-skew", "failover", "long-command", "move"];

/// See the module.
pub struct BusyStaysUp;

impl Invariant for BusyStaysUp {
    fn name(&self) -> &'static str {
        "busy-stays-up"
    }

    fn look(&mut self, world: &World) -> Result<(), String> {
        let oracle = world.oracle();
        let is_only_busy = {
            let oracle = lock(&oracle);
            oracle.faults().contains_key("long-command")
                && oracle.faults().keys().all(|kind| HARMLESS.contains(&kind.as_str()))
        };
        // In other scenarios a fault may have been set up that has not fired yet.
        if !is_only_busy || !world.layout().settings.iter().any(|(name, _)| *name == "busy-timeout") {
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
