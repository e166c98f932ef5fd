//! Transactions across slots run while partitions switch over and long commands occupy them. No node fails, so none of the
//! transactions may be seen or left half applied.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, between, during},
};
use crate::{
    fault,
    layout::{Layout, Transfers},
};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "transfers",
    nodes: Nodes { layout: Layout { transfers: Transfers::WithoutFailures, ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

pub(super) fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 1_000, 1_500);
    for fault in [fault::WEIGHT, fault::DRAIN, fault::WEIGHT, fault::LONG_COMMAND] {
        let (lasts, episode) = fault.episode(rng, nodes);
        during(&mut script, time, lasts, episode);
        time += between(rng, 500, 1_200);
    }
    script
}
