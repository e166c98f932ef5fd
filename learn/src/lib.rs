//! Has a cluster learn from its traffic, and proves what it has learned before it counts.
//!
//! ```text
//!   trainer   what nodes say --> plan: pure --> steps --> the admin API
//!   publisher the trainer's reports on experiments --> every node --> evidence, for `ctl` and the console
//!   lessons   the counts of all nodes --> a model
//!   export    sampled commands of all nodes --> encrypted files
//! ```
//! Reaches a cluster as anyone does, by the admin API. A trainer that is gone costs the cache nothing: nodes go on learning
//! by themselves.

mod error;
pub mod evidence;
pub mod export;
mod lessons;
mod members;
mod plan;
mod publisher;
mod time;
mod trainer;

pub use error::LearnError;
pub use lessons::lessons;
pub use members::{Members, Nodes, Reach};
pub use plan::{Step, Terms};
pub use trainer::Trainer;
