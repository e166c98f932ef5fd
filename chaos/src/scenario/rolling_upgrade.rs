//! A cluster's programs are replaced by others that read the same version of the metadata, node by node, while something
//! else goes wrong.

use super::{
    definition::{Scenario, THREE},
    script::{Script, at, between, numbers, scatter},
};
use crate::{fault, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario =
    Scenario { name: "rolling-upgrade", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 1_200, 2_200);
    let first = rng.below(nodes);
    for node in numbers(nodes).map(|node| 1 + (first + node) % nodes) {
        script.push(at(time, move |world: &mut World| world.upgrade(node)));
        time += between(rng, 20, 800);
        script.push(at(time, move |world: &mut World| world.restart(node)));
        time += between(rng, 200, 1_200);
    }
    scatter(&mut script, rng, &fault::transient(), nodes, 1, 1_500..=4_000);
    script
}
