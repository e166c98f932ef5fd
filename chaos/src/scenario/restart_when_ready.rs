//! The nodes are restarted in turn, each as soon as the previous one is ready. Nothing may be lost.

use super::{
    definition::{Scenario, THREE},
    script::{Script, any_node, at, between},
};
use crate::world::World;
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "restart-when-ready", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let (first, begin) = (any_node(rng, nodes), between(rng, 1_500, 2_000));
    let twice_around = (first..first + 2 * nodes).map(move |number| 1 + number % nodes);
    vec![
        at(begin, move |world: &mut World| world.restart_in_turn(twice_around)),
        at(begin + between(rng, 4_000, 7_000), |world: &mut World| world.restart_in_turn([])),
    ]
}
