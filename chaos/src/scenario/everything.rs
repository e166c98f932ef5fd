//! Faults of all kinds, which may overlap.

use super::{
    definition::{FIVE, Nodes, Scenario},
    script::{Script, scatter},
};
use crate::{fault, layout::Layout};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "everything",
    nodes: Nodes { layout: Layout { has_control_thread: true, ..FIVE.layout }, ..FIVE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let count = 4 + rng.below(8);
    let faults = [fault::ALL, &[fault::BLOCKED_THREAD]].concat();
    scatter(&mut script, rng, &faults, nodes, count, 1_000..=6_000);
    script
}
