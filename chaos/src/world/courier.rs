//! What becomes of the gRPC calls that a node makes of others: some come twice, late, or are never answered.

use crate::oracle::Oracle;
use predis_io::{CallFaults, RpcInterceptor};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

/// How likely a call is to meet with each, in a thousand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Odds {
    /// It is sent twice, the second time up to 400 ms after the first.
    pub twice: u64,
    /// It is held back by up to 80 ms, so that later ones overtake it.
    pub late: u64,
    /// Its answer is lost.
    pub unanswered: u64,
}

/// Calls that are commands, not messages of a protocol that expects them twice, and streams: nothing between two members
/// that talk over TCP repeats those.
const ONCE: &[&str] = &["Propose", "Join", CONVERSE];

/// The stream in place of calls for each message to a replica.
const CONVERSE: &str = "Converse";

/// The courier of one node.
pub(super) struct SimCourier {
    node: u64,
    /// Whether nobody knows the stream that it asks for: it makes calls then, and those may come twice and late.
    pub(super) in_calls: bool,
    oracle: Arc<Mutex<Oracle>>,
    state: Mutex<State>,
}

struct State {
    rng: SplitMix64,
    odds: Odds,
    // Until when the calls held back last are, by address.
    held_until: BTreeMap<String, Duration>,
}

impl SimCourier {
    /// The courier of a node; all is well at first.
    pub(super) fn new(node: u64, seed: u64, needs_streams: bool, oracle: Arc<Mutex<Oracle>>) -> SimCourier {
        let state = State { rng: SplitMix64::new(seed), odds: Odds::default(), held_until: BTreeMap::new() };
        SimCourier {
            node,
            in_calls: !needs_streams && seed.is_multiple_of(2),
            oracle,
            state: Mutex::new(state),
        }
    }

    /// Sets the odds for calls from now on.
    pub(super) fn set(&self, odds: Odds) {
        lock(&self.state).odds = odds;
    }
}

impl RpcInterceptor for SimCourier {
    fn faults(&self, addr: &str, method: &str) -> CallFaults {
        let name = method.rsplit('/').next().unwrap_or(method);
        if self.in_calls && name == CONVERSE {
            return CallFaults { unimplemented: true, ..CallFaults::default() };
        }
        let mut state = lock(&self.state);
        if state.odds == Odds::default() {
            return CallFaults::default();
        }
        let mut oracle = lock(&self.oracle);
        let now = oracle.now();
        let odds = state.odds;
        let mut met = |odds| state.rng.below(1000) < odds;
        let (twice, late, unanswered) = (met(odds.twice), met(odds.late), met(odds.unanswered));
        let mut fate = CallFaults::default();
        let mut note = |kind| oracle.fault(now, format!("{kind} {name} from {} to {addr}", self.node));
        if twice && !ONCE.contains(&name) {
            fate.duplicate_after = Some(Duration::from_millis(state.rng.below(400)));
            note("duplicate");
        }
        if late {
            fate.delay = Duration::from_millis(1 + state.rng.below(80));
            let until = now + fate.delay;
            state
                .held_until
                .entry(addr.to_owned())
                .and_modify(|held| *held = until.max(*held))
                .or_insert(until);
        } else if state.held_until.remove(addr).is_some_and(|held| held > now) {
            note("reorder");
        }
        if unanswered {
            fate.drop_reply = true;
            note("lost-answer");
        }
        fate
    }
}
