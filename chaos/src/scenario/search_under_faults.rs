//! Searches run while partitions move and nodes fail, so indexes gain and lose partitions all the time.

use super::{
    definition::{Nodes, Scenario, THREE},
    full_memory,
};
use crate::layout::Layout;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "search-under-faults",
    nodes: Nodes { layout: Layout { has_search: true, ..THREE.layout }, ..THREE },
    ..full_memory::SCENARIO
};
