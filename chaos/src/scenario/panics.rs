//! Operations panic halfway, and then all nodes go down. The half-changed data must not be served, saved or logged.

use super::{
    definition::{Nodes, Scenario, THREE, logged},
    script::{Script, between, outage, scatter},
};
use crate::{
    fault,
    layout::{Layout, Lists, LogMode},
};
use predis_types::SplitMix64;

/// Operations panic halfway, while nodes take snapshots.
pub(super) const WITH_SNAPSHOTS: Scenario = Scenario {
    name: "panics",
    nodes: Nodes {
        layout: Layout { lists: Lists::Small, settings: &[("save", "1")], ..THREE.layout },
        ..THREE
    },
    excuses: &[],
    script,
};

/// Operations panic halfway, with appendfsync always.
pub(super) const WITH_LOG: Scenario =
    Scenario { name: "log-panics", nodes: logged(3, 2, LogMode::Always), ..WITH_SNAPSHOTS };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    scatter(&mut script, rng, &[fault::PANIC], nodes, 3, 1_000..=4_000);
    let time = between(rng, 5_000, 6_000);
    outage(&mut script, rng, nodes, time);
    script
}
