//! Commands block the data planes of nodes for longer than a lease lasts. Nothing else goes wrong.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, scatter},
};
use crate::{fault, layout::Layout};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "blocked-threads",
    nodes: Nodes { layout: Layout { has_control_thread: true, is_only_busy: true, ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    scatter(&mut script, rng, &[fault::BLOCKED_THREAD], nodes, 3, 1_200..=4_000);
    script
}
