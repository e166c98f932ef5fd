//! Nodes fail with a replication factor of 3. Writes continue with two replicas, and a failover has several candidates.

use super::{
    definition::{FIVE, Nodes, Scenario},
    script::{Script, scatter},
};
use crate::{fault, layout::Layout};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "three-copies",
    nodes: Nodes { layout: Layout { copies: Some(3), ..FIVE.layout }, ..FIVE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let count = 3 + rng.below(6);
    scatter(&mut script, rng, &fault::transient(), nodes, count, 1_000..=6_000);
    script
}
