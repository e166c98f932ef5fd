//! Boots a node, and wires its crates together.
//!
//! ```text
//! clients  --RESP--> predis_server --batches--> predis_engine --changes--> replicas, predis_persistence
//! members  --gRPC--> predis_grpc --> predis_raft --metadata--> predis_cluster
//! scrapers --HTTP--> predis_status
//! ```
//! [`boot`] is the only way a node comes up, in production, in tests and in the simulator; they differ in the
//! [`Io`] that they pass.

mod boot;
pub mod config;
mod identity;
mod io;
mod lifecycle;
mod node;
pub mod panics;
mod planes;
mod standalone;
mod stored;
pub mod system;

pub use boot::{BootError, EmptyPeers, boot};
pub use config::{BootstrapConfig, NodeConfig, Start};
pub use identity::FILE as IDENTITY_FILE;
pub use io::Io;
pub use node::{ExitReason, Node};
pub use planes::ControlRuntime;
pub use predis_cluster::{NodeState, Profile, Running, agent::is_trusted, supervisor::is_settled};
pub use predis_leader::damping::Damping;
pub use predis_server::tunables::Tunables;
pub use predis_status::Status;
pub use predis_tls as tls;
pub use standalone::reply_as_empty;
pub use stored::StoredState;
