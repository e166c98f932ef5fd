//! A node of the cluster: boots the engine and the RESP server, and runs the control plane around them.
//!
//! ```text
//! clients  --RESP--> predis_server --batches--> predis_engine --changes--> replication
//! members  --gRPC--> grpc --> MetaRaft --watch--> agent: applies the metadata, renews the lease
//!                                                 supervisor: failure detection and placement (leader only)
//! scrapers --HTTP--> http
//! ```
//! [`boot`] is the only way a node comes up, in production, in tests and in the simulator; they differ in the
//! [`Io`] that they pass.

mod agent;
mod append_log;
mod boot;
pub mod config;
mod grpc;
mod http;
mod identity;
mod io;
mod life;
mod links;
mod metrics;
mod node;
pub mod panics;
mod planes;
mod readiness;
mod redundancy;
mod replication;
mod saving;
mod standalone;
mod state;
mod supervisor;
pub mod system;
pub mod tls;
mod vitals;

#[cfg(test)]
mod reference_pages;
#[cfg(test)]
mod resp_tests;

pub use boot::{BootError, boot};
pub use config::{BootstrapConfig, NodeConfig, Profile, Start};
pub use identity::FILE as IDENTITY_FILE;
pub use io::Io;
pub use node::{ExitReason, Node, Running, Status};
pub use planes::ControlRuntime;
pub use predis_leader::damping::Damping;
pub use predis_server::tunables::Tunables;
pub use state::NodeState;
pub use supervisor::is_settled;
