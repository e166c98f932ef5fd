//! Checks the replication of one partition under faults: exhaustively in small models, and by random walks in larger ones.
//!
//! ```text
//! Raft log (modelled): failures, restarts, promotions, in-sync sets, assignments; each node applies it independently
//! PrimaryStream --parts: lost, late, twice--> ReplicaStream      production code, as is `replica_transition`
//! ```
//! Every in-sync replica must have every write that was acknowledged under quorum, and applied histories must never diverge.
//! Once the faults stop, all replicas must converge.

mod cases;
mod check;
mod metadata;
mod node;
mod settle;
mod steps;
mod walk;
mod world;
