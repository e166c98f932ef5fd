//! Groups of nodes, rollouts between them, and the gate that sends one back; pure.
//!
//! ```text
//!   nodes' Vitals --> Gate --> Steering (the leader's) --compare and set--> Rollout, agreed --> placement --> hand-overs
//! ```
//! What is agreed lies in entries of the metadata's configuration, which every version reads. Knows no placement and no
//! network.

mod evaluation;
mod gate;
mod labels;
mod rollout;
mod steering;

pub use evaluation::{Check, Evaluation, GateLog, Measure, Period, Proportion, Verdict};
pub use gate::{Gate, STRIKES_TO_FAIL, Side, Vitals, WINDOWS};
pub use labels::{DEFAULT_GROUP, Labels, members_of, serving_group};
pub use rollout::{Order, Phase, ROLLOUT, Rollout, Terms};
pub use steering::{Decision, Now, Steering};

use predis_meta::{Action, ClusterState, Expect};

/// Sets an entry, unless it has changed since this state.
fn replace(state: &ClusterState, key: String, value: Option<String>) -> Action {
    let expect = state.config().get(&key).cloned().map_or(Expect::Absent, Expect::Value);
    Action::SetConfig { key, value, expect }
}
