//! Calls between nodes arrive twice, the second time much later: answers to the second are ignored.

use super::definition::{Fault, calls, within};
use crate::world::RpcFaultRates;

pub(super) const FAULT: Fault = Fault {
    name: "duplicate",
    lasts_ms: (500, 4_000),
    draw: |rng, _| calls(RpcFaultRates { duplicated: within(rng, 20..=300), ..RpcFaultRates::default() }),
};
