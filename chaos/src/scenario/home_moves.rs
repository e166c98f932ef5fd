//! Another region becomes the data's home under load, and then the first one again, while other things go wrong.

use super::{
    definition::{REGIONS, Scenario},
    script::{Script, at, between, scatter},
};
use crate::{fault, world::World};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario { name: "home-moves", nodes: REGIONS, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 1_800, 2_500);
    for region in ["us", "eu"] {
        script.push(at(time, move |world: &mut World| world.move_home(region)));
        time += between(rng, 300, 2_500);
    }
    scatter(&mut script, rng, &fault::transient(), nodes, 1, 1_800..=4_500);
    script
}
