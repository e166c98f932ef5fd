//! Replication between nodes: carries the engine's changes to replicas, and their acknowledgements back.
//!
//! ```text
//! sender     one task per replica: build_message -> stream -> handle_replies or handle_send_failure
//! in_flight  decides which messages and segments are sent, and when they time out
//! window     follows the link's bandwidth and delay
//! transfer   cuts a large message into segments, and reassembles it on the replica
//! deferral   decides which replies can wait for a later one
//! load       detects a link to another region that is too slow for the writes, and postpones full syncs
//! in_sync    check_in_sync_sets -> Raft -> new metadata, or in_sync_change_failed
//! receiver   node/transport/src/links.rs -> receive -> the engine applies the changes
//! ```
//! A message has one *part* for each partition that it covers. Changes are opaque here, and `predis_replica` decides when they
//! are committed.

mod deferral;
mod exchange;
mod in_flight;
mod in_sync;
mod liveness;
mod load;
mod pieces;
mod progress;
mod receiver;
mod schedule;
mod sender;
mod stream;
mod transfer;
mod window;
mod wire;

pub(crate) use in_sync::keep_in_sync;
pub use liveness::live_members;
pub use pieces::PieceAssembler;
pub use receiver::{full_sync_progress, receive, survey};
pub(crate) use sender::send;
pub(crate) use transfer::IncomingTransfers;
pub use window::receive_window_bytes;
