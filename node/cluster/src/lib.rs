//! The tasks that make a node a member of its cluster.
//!
//! | module | runs on | job |
//! |---|---|---|
//! | [`agent`] | every node | applies the cluster metadata, renews the lease, and does the engine's background work |
//! | [`replication`] | every node | sends changes to replicas, receives them, and maintains the in-sync sets |
//! | [`supervisor`] | the Raft leader | grants leases, and executes the decisions of `predis_leader` |
//!
//! An *incarnation* is one period of a node's membership. It begins when the node starts or rejoins, and ends when the node stops
//! or is declared dead. Leases and replicas belong to an incarnation, so that a node which returns is not taken to be up to date.

pub mod agent;
pub mod full_syncs;
pub mod links;
mod profile;
pub mod redundancy;
pub mod replication;
mod state;
pub mod supervisor;
pub mod vitals;

pub use profile::Profile;
pub use state::{NodeState, Running};
