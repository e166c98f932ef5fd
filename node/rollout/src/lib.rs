//! Groups of nodes, rollouts between them, and the health gate that rolls one back. The crate is pure.
//!
//! ```text
//!   nodes' Vitals --> Gate --> Steering (on the leader) --compare and set--> Rollout in the metadata --> placement --> switchovers
//! ```
//! A rollout is stored among the metadata's settings, which every release reads.

mod evaluation;
mod gate;
mod labels;
mod rollout;
mod steering;
mod vitals;

pub use evaluation::{Check, Evaluation, GateLog, Measure, Period, Proportion, Verdict};
pub use gate::{AddressProbe, Gate, Health, Outcome, Primary, STRIKES_TO_FAIL, Side, WINDOWS};
pub use labels::{ClientAddress, DEFAULT_GROUP, Labels, members_of, serving_group};
pub use rollout::{Order, Phase, ROLLOUT, Rollout, Terms};
pub use steering::{Decision, Now, Steering};
pub use vitals::{PartitionTraffic, SLOW_BUCKETS, Traffic, Vitals, slow_bucket};
