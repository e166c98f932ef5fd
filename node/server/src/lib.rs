//! The RESP server of a node: client connections, and every command that is not a plain command on keys.
//!
//! | module | job |
//! |---|---|
//! | `server` | accepts connections, and holds what they share |
//! | `connection` | reads one client's requests, and writes their replies |
//! | `pipeline` | plans each request, and runs commands on keys in batches, on `predis_engine` |
//! | `proxy` | forwards the commands that another node serves |
//! | `commands`, `transaction`, `scripts` | execute the requests that do not fit into a batch |
//! | `clients`, `access` | each client's state and limits; authentication |
//! | `pubsub` | messages, keyspace notifications and invalidations |
//! | [`cluster`] | the topology, and the bus between members |
//! | [`standalone`] | looking like one Redis, also to Sentinel clients and Redis replicas |
//! | [`stats`] | what INFO, the metrics, SLOWLOG and the access log report |
//!
//! Time, randomness and the network come in through [`NodeContext`] and [`predis_io::Listener`], so the simulator runs this crate
//! unchanged.

mod access;
mod clients;
pub mod cluster;
mod commands;
mod connection;
mod context;
mod error;
mod index_changes;
mod pipeline;
mod proxy;
mod pubsub;
mod scripts;
mod server;
pub mod standalone;
pub mod stats;
mod transaction;
pub mod tunables;

pub use access::{AccessConfig, ConsoleUser, loaded_users};
pub use clients::session::{ListenerKind, Session};
pub use connection::handover::Handover;
pub use connection::loading::{EMPTY_NODE_ERROR, reject_all_commands, reject_as_empty};
pub use connection::wakeups::coalescing_delay;
pub use context::{NodeContext, UNKNOWN_COMMIT};
pub use predis_access::PROBE_USER;
pub use proxy::Failovers;
pub use pubsub::channels::Channels;
pub use pubsub::subscribers::Subscribers;
pub use pubsub::tracking::Tracking;
pub use server::Server;
pub use stats::inheritance::{BufferCounts, InheritedCounters};
pub use transaction::{QUEUED_ARGS, WATCHED_KEYS};
