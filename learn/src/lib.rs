//! Trains eviction models on a cluster's traffic, and tests each one before it manages all keys.
//!
//! ```text
//!   trainer     the nodes' shadow caches --> plan (pure) --> steps --> the admin API
//!   retraining  the nodes' traffic samples --> a search among candidates --> a model
//!   throttle    the CPU time that searches may take from a server in the same process
//!   merging     the nodes' training statistics --> a model, for operators who ask for one without a sample
//!   publisher   the trainer's reports on experiments --> every node --> evidence, for `ctl` and the console
//!   metrics     the trainer's polls, runs and failures --> its own Prometheus recorder
//!   drill       the workloads and the model with which `predis drill rollback` provokes a rollback
//!   export      sampled commands of all nodes --> encrypted files
//! ```
//! The crate uses only the admin API. The cache does not depend on a trainer, because each node also learns by itself.

pub mod drill;
mod error;
pub mod evidence;
pub mod export;
mod members;
mod merging;
mod metrics;
mod plan;
mod publisher;
mod retraining;
mod throttle;
mod time;
mod trainer;

pub use error::LearnError;
pub use members::{AdminConnector, Members, Nodes};
pub use merging::merge_training_stats;
pub use metrics::TrainerMetrics;
pub use plan::{Occasion, Step, TrainerSettings};
pub use retraining::{NoReplay, Trained, train_now};
pub use throttle::Throttle;
pub use trainer::Trainer;
