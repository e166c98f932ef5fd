//! Two of a full cache's five nodes leave, so that the others must evict keys for their replicas, while faults come and go.

use super::{
    definition::{FIVE, Nodes, Scenario},
    script::{Script, any_node, at, between, scatter},
};
use crate::{fault, layout::Layout, world::World};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "full-memory-leave",
    nodes: Nodes { layout: Layout { cache_bytes: Some(40 * 1024), ..FIVE.layout }, ..FIVE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let first = any_node(rng, nodes);
    let mut script = Script::new();
    for node in [first, first % nodes + 1] {
        script.push(at(between(rng, 3_000, 5_000), move |world: &mut World| {
            // The admin API would refuse the leave while the keys may not be evicted.
            let state = world.latest_metadata().map(|published| published.state);
            if state.is_some_and(|state| state.tenants().values().any(|tenant| tenant.full_cache)) {
                world.leave(node);
            }
        }));
    }
    scatter(&mut script, rng, &fault::transient(), nodes, 2, 3_000..=5_000);
    script
}
