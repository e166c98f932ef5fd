//! The RESP server of a node: client connections, and every command that is not a plain command on keys.
//!
//! A GET or SET passes these files:
//!
//! ```text
//! server.rs       accepts the connection
//! connection.rs   reads and decodes up to 128 requests, and later writes their replies
//! pipeline.rs     the execute loop: runs commands on keys in batches, on `predis_engine`
//! dispatch.rs     checks each request, and finds its slot
//! ```
//! Other requests leave that path in `pipeline/single.rs`, for `commands/`, `transaction.rs`, `blocking.rs` or `proxy/`.
//!
//! Time, randomness and the network come in through [`NodeContext`] and [`predis_io::Listener`], so the simulator runs this crate
//! unchanged.

mod access;
pub mod append_log;
mod blocking;
mod buffers;
mod bus_handler;
mod channels;
mod client_limits;
mod clients;
pub mod cluster_bus;
mod collector;
mod commands;
mod connection;
mod context;
mod cross_slot_stats;
mod dispatch;
mod error;
mod glob;
mod histogram;
mod inheritance;
mod insight;
mod libraries;
mod loading;
mod memory_marks;
mod notifications;
mod pause;
mod pipeline;
pub mod process;
mod proxy;
mod pushes;
mod rates;
pub mod rdb_file;
mod redis_replicas;
mod routing;
mod scripts;
mod server;
mod session;
pub mod snapshots;
pub mod standalone;
pub mod stats;
mod subscriber_input;
mod subscribers;
pub mod tiers;
pub mod topology;
mod tracking;
mod traffic;
mod transaction;
pub mod tunables;
mod wakeups;

pub use access::AccessConfig;
pub use channels::Channels;
pub use connection::handover::Handover;
pub use context::{NodeContext, UNKNOWN_COMMIT};
pub use inheritance::{BufferCounts, InheritedCounters};
pub use loading::{EMPTY_NODE_ERROR, reject_all_commands, reject_as_empty};
pub use predis_access::PROBE_USER;
pub use proxy::Failovers;
pub use server::Server;
pub use session::{ListenerKind, Session};
pub use subscribers::Subscribers;
pub use tracking::Tracking;
pub use transaction::{QUEUED_ARGS, WATCHED_KEYS};
pub use wakeups::coalescing_delay;
