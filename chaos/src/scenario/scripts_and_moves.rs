//! Scripts, moves and blocking pops across slots. While partitions move and no node fails, none of them may be seen or left half
//! applied. When a node crashes, a move may duplicate an element, but must not lose it.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, any_node, at, between, during},
    transfers,
};
use crate::{
    fault::Victim,
    layout::{Layout, Transfers},
    world::World,
};
use predis_types::SplitMix64;

const fn nodes(transfers: Transfers) -> Nodes {
    Nodes { layout: Layout { transfers, has_interactive_transactions: true, ..THREE.layout }, ..THREE }
}

/// Scripts, moves and blocking pops across slots run while partitions move.
pub(super) const WHILE_MOVING: Scenario = Scenario {
    name: "scripts-and-moves",
    nodes: nodes(Transfers::WithoutFailures),
    excuses: &[],
    script: transfers::script,
};

/// Scripts and moves across slots run while nodes crash.
pub(super) const UNDER_FAULTS: Scenario = Scenario {
    name: "scripts-and-moves-under-faults",
    nodes: nodes(Transfers::WithFailures),
    excuses: &[],
    script: crash_twice,
};

/// Short and long scripts across slots run through a rolling restart.
pub(super) const THROUGH_RESTARTS: Scenario = Scenario {
    name: "scripts-through-restarts",
    nodes: Nodes { layout: Layout { has_counters: true, ..THREE.layout }, ..THREE },
    excuses: &[],
    script: restart_in_turn,
};

fn restart_in_turn(rng: &mut SplitMix64, nodes: u64) -> Script {
    let first = any_node(rng, nodes);
    let order = (first..first + nodes).map(move |number| 1 + number % nodes);
    vec![
        at(between(rng, 2_000, 2_500), move |world: &mut World| world.restart_in_turn(order)),
        at(between(rng, 16_000, 17_000), |world: &mut World| world.restart_in_turn([])),
    ]
}

/// The second crash comes late enough for the replicas to be in sync again.
fn crash_twice(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    for earliest_ms in [2_000, 7_000] {
        let crash = Victim::draw(rng, nodes).episode(World::crash, World::restart);
        during(&mut script, between(rng, earliest_ms, earliest_ms + 500), between(rng, 10, 1_000), crash);
    }
    script
}
