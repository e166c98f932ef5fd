//! The old group is lost permanently in the middle of a rollout, and an operator forgets it.

use super::{
    definition::{FIVE, Nodes, Scenario},
    script::{Script, at, between},
};
use crate::{layout::Layout, world::World};
use predis_types::SplitMix64;
use std::time::Duration;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "rollout-old-group-lost",
    nodes: Nodes { layout: Layout { green: &[4, 5], ..FIVE.layout }, ..FIVE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, _: u64) -> Script {
    let mut script = Script::new();
    // Blue has most of the nodes, so the group that is lost is green, on the way back.
    script.push(at(between(rng, 2_000, 2_500), World::roll_out));
    let started = between(rng, 9_000, 9_500);
    script.push(at(started, World::roll_out));
    let lost = started + between(rng, 500, 4_000);
    for second in 0..=10 {
        script.push(at(lost + Duration::from_secs(second), lose_and_forget_green));
    }
    script
}

/// Takes green's nodes away as soon as the Raft majority can do without them. Nodes that join early become voters, so green may
/// have that majority, and its loss is the subject of another scenario.
fn lose_and_forget_green(world: &mut World) {
    for node in [4, 5] {
        let voters = world.voters();
        let survivors = voters.iter().filter(|voter| **voter != node && world.is_running(**voter)).count();
        if !world.is_running(node) {
            // The cluster rejects this until the node has neither a vote nor a replica.
            world.forget(node);
        } else if 2 * survivors > voters.len() {
            world.crash(node);
            world.never_return(node);
        }
    }
}
