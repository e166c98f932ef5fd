//! Calls between nodes are held back one by one, so that later ones overtake them.

use super::definition::{Fault, calls, within};
use crate::world::RpcFaultRates;

pub(super) const FAULT: Fault = Fault {
    name: "reorder",
    lasts_ms: (500, 4_000),
    draw: |rng, _| calls(RpcFaultRates { delayed: within(rng, 20..=300), ..RpcFaultRates::default() }),
};
