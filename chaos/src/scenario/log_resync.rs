//! A node returns after so long that it needs full syncs. Its log is compacted meanwhile, and it may lose power again.

use super::{
    definition::{Scenario, logged},
    script::{RECOVERY, Script, any_node, at, between, outage, run_until},
};
use crate::{layout::LogMode, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario =
    Scenario { name: "log-resync", nodes: logged(3, 3, LogMode::EverySecond), excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let node = any_node(rng, nodes);
    let down = between(rng, 1_000, 2_000);
    let back = down + between(rng, 2_500, 3_500);
    let mut script = vec![
        at(down, move |world: &mut World| world.lose_power(node)),
        at(back, move |world: &mut World| world.restart(node)),
        at(back + between(rng, 100, 1_000), World::compact_logs),
    ];
    let mut time = back + between(rng, 200, 1_500);
    if rng.below(2) == 0 {
        time = outage(&mut script, rng, nodes, time);
    }
    run_until(&mut script, time + RECOVERY);
    script
}
