//! Duplicates and delays the calls and replication messages between nodes, and drops their replies.

use crate::oracle::Oracle;
use predis_io::{CallFaults, RpcInterceptor};
use predis_link::OPEN_METHOD;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

/// The probability of each fault, per thousand calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RpcFaultRates {
    /// It is sent twice, the second time up to 400 ms after the first.
    pub duplicated: u64,
    /// It is held back by up to 80 ms, so that later ones overtake it.
    pub delayed: u64,
    /// Its answer is lost.
    pub unanswered: u64,
}

/// These commands and streams are not idempotent, and TCP between two members would never duplicate them.
const NEVER_DUPLICATED: &[&str] = &["Propose", "Join", "Converse"];

/// The RPC interceptor of one node.
pub(super) struct SimInterceptor {
    node: u64,
    /// Whether other members appear to accept no links, like those of an older release. The node then uses gRPC.
    is_grpc_only: bool,
    oracle: Arc<Mutex<Oracle>>,
    state: Mutex<State>,
}

struct State {
    rng: SplitMix64,
    rates: RpcFaultRates,
    // For each address, the time at which the last delayed call is released.
    held_until: BTreeMap<String, Duration>,
}

impl SimInterceptor {
    /// Creates an interceptor with all fault rates at zero.
    pub(super) fn new(node: u64, seed: u64, oracle: Arc<Mutex<Oracle>>) -> SimInterceptor {
        let state = State {
            rng: SplitMix64::new(seed),
            rates: RpcFaultRates::default(),
            held_until: BTreeMap::new(),
        };
        SimInterceptor { node, is_grpc_only: seed % 8 == 1, oracle, state: Mutex::new(state) }
    }

    /// Sets the fault rates for later calls.
    pub(super) fn set(&self, rates: RpcFaultRates) {
        lock(&self.state).rates = rates;
    }
}

impl RpcInterceptor for SimInterceptor {
    fn faults(&self, addr: &str, method: &str) -> CallFaults {
        if method == OPEN_METHOD {
            return CallFaults { unimplemented: self.is_grpc_only, ..CallFaults::default() };
        }
        let name = method.rsplit('/').next().unwrap_or(method);
        let mut state = lock(&self.state);
        if state.rates == RpcFaultRates::default() {
            return CallFaults::default();
        }
        let mut oracle = lock(&self.oracle);
        let now = oracle.now();
        let rates = state.rates;
        let mut draw = |rates| state.rng.below(1000) < rates;
        let (duplicated, delayed, unanswered) =
            (draw(rates.duplicated), draw(rates.delayed), draw(rates.unanswered));
        let mut faults = CallFaults::default();
        let mut note = |kind| oracle.fault(now, format!("{kind} {name} from {} to {addr}", self.node));
        if duplicated && !NEVER_DUPLICATED.contains(&name) {
            faults.duplicate_after = Some(Duration::from_millis(state.rng.below(400)));
            note("duplicate");
        }
        if delayed {
            faults.delay = Duration::from_millis(1 + state.rng.below(80));
            let until = now + faults.delay;
            state
                .held_until
                .entry(addr.to_owned())
                .and_modify(|held| *held = until.max(*held))
                .or_insert(until);
        } else if state.held_until.remove(addr).is_some_and(|held| held > now) {
            note("reorder");
        }
        if unanswered {
            faults.drop_reply = true;
            note("lost-answer");
        }
        faults
    }
}
