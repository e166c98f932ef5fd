//! The faults of `log-resync`, with lists so large that they are renamed in place, and that full syncs send them in pieces.

use super::{
    definition::{Nodes, Scenario},
    log_resync::SCENARIO as RESYNC,
};
use crate::layout::{Layout, Lists};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "large-lists",
    nodes: Nodes { layout: Layout { lists: Lists::Large, ..RESYNC.nodes.layout }, ..RESYNC.nodes },
    ..RESYNC
};
