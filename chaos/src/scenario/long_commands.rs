//! Commands occupy partitions for seconds, some for longer than `busy-timeout`. Nothing else goes wrong.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, scatter},
};
use crate::{fault, layout::Layout};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "long-commands",
    nodes: Nodes {
        layout: Layout { settings: &[("busy-timeout", "3s")], is_only_busy: true, ..THREE.layout },
        ..THREE
    },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    scatter(&mut script, rng, &[fault::LONG_COMMAND], nodes, 4, 1_200..=2_500);
    script
}
