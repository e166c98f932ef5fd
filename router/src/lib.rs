//! The placement of partitions on nodes, and the routing of requests to them.
//!
//! ```text
//! weights -> ring (preference) --\
//! current placement --------------> placement (the leader proposes it, Raft commits it) -> Topology -> route
//! ```
//! This crate is pure: it uses no network, Raft or clock. The proposer computes a placement once, and Raft replicates the
//! result.

mod placement;
mod random_key;
mod retries;
mod ring;
mod route;
mod topology;
mod write_epochs;

pub use placement::{Balance, Moves, PlacementNode, place};
pub use random_key::random_key_order;
pub use retries::{Attempt, retriable};
pub use ring::{Ring, VIRTUAL_NODES};
pub use route::{CrossSlot, colocated_partition, route_keys};
pub use topology::{Endpoint, NodeInfo, Owner, Route, ShardRanges, SlotRange, Topology};
pub use write_epochs::WriteEpochs;
