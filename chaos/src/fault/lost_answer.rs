//! Calls between nodes are executed, but their replies are lost.

use super::definition::{Fault, calls, within};
use crate::world::RpcFaultRates;

pub(super) const FAULT: Fault = Fault {
    name: "lost-answer",
    lasts_ms: (500, 4_000),
    draw: |rng, _| calls(RpcFaultRates { unanswered: within(rng, 5..=60), ..RpcFaultRates::default() }),
};
