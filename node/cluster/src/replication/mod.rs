//! Replication between nodes: carries the engine's changes to replicas, and their acknowledgements back.
//!
//! ```text
//! sender     one task per replica: build_message -> stream -> handle_replies or handle_send_failure
//! in_sync    check_in_sync_sets -> Raft -> new metadata, or in_sync_change_failed
//! receiver   node/transport/src/links.rs -> receive -> the engine applies the changes
//! ```
//! Within a region, only one message is in flight to each replica, so the changes that arrive in the meantime are batched into
//! the next. For a replica in another region, `remote` takes over after the first reply, and keeps several in flight.
//!
//! A message has one *part* for each partition that it covers. Changes are opaque here, and `predis_replica` decides when they
//! are committed.

mod connection;
mod exchange;
mod in_sync;
mod liveness;
mod pieces;
mod progress;
mod receiver;
mod remote;
mod request;
mod schedule;
mod sender;
mod stream;
mod window;
mod wire;

pub(crate) use in_sync::keep_in_sync;
pub use liveness::live_members;
pub use pieces::PieceAssembler;
pub use receiver::{full_sync_progress, receive, survey};
pub(crate) use remote::IncomingTransfers;
pub use remote::receive_window_bytes;
pub(crate) use sender::send;

/// The initial size limit of a message to a replica in the same region. It is approximate, and counts changes and full sync data.
const NEARBY_MESSAGE_BYTES: usize = 256 << 10;

/// The size limit of a message to another region. The limit within a region can also grow to this size.
const REMOTE_MESSAGE_BYTES: usize = 4 << 20;

/// The size to which failed sends can shrink the limit. A new connection over a long-distance link delivers few bytes before
/// the reply times out.
const MIN_MESSAGE_BYTES: usize = 16 << 10;

/// A message above this size contains a single large value. It delays other changes, and needs unusually large buffers.
const LARGE_MESSAGE_BYTES: usize = 2 * REMOTE_MESSAGE_BYTES;
