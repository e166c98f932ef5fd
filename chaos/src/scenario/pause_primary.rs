//! A node, usually a primary, is paused for one to sixty seconds.
//!
//! That is long enough to be declared dead, to lose its vote, and to resume with stale metadata.

use super::{
    definition::{Scenario, THREE},
    script::{Script, between, during},
};
use crate::{fault::Victim, world::World};
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

pub(super) const SCENARIO: Scenario = Scenario { name: "pause-primary", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let time = between(rng, 1_000, 2_000);
    let victim = if rng.below(3) == 0 { Victim::draw(rng, nodes) } else { Victim::primary(rng) };
    during(&mut script, time, pause(rng), victim.episode(World::pause, World::resume));
    script
}

/// Draws the length of the pause. Half of the pauses last only a lease or two.
fn pause(rng: &mut SplitMix64) -> Duration {
    match rng.below(4) {
        0 | 1 => between(rng, 1_000, 3_000),
        2 => between(rng, 3_000, 12_000),
        _ => between(rng, 12_000, 60_000),
    }
}
