//! Replication between nodes: what the shards have to tell, carried to the members that hold copies, and back.
//!
//! ```text
//! Streams::watch_replicas -> one sender each: Queue::next -> Streams::parts -> Replica.Converse -> acknowledged | unheard
//! Streams::changes -> Raft -> the next applied state, or not_changed
//! grpc/replica.rs -> receive -> Copies::receive
//! ```
//! One message at a time to each replica, so what comes while one is under way goes together in the next. Does not know
//! what a change says, nor when one is committed: `predis_replica` does.

mod agenda;
mod exchange;
mod pieces;
mod receiver;
mod room;
mod sender;
mod sets;
mod silence;
mod wire;

pub use pieces::Gathered;
pub use receiver::{copies, receive, survey};
pub use sender::send;
pub use sets::keep_in_sync;
pub use silence::alive;

/// How many bytes of entries and pages go into one message, about.
const ROOM_BYTES: usize = 256 << 10;

/// The same for a message to another region.
const FAR_ROOM_BYTES: usize = 4 << 20;

/// After messages that were not answered there is less and less room, down to this much: on a new connection over a long link
/// few bytes arrive in the time that an answer is waited for.
const LEAST_ROOM_BYTES: usize = 16 << 10;

/// A message of more has a single large value: it is in the way of others for long, and takes memory that usual ones do not.
const LARGE_BYTES: usize = 2 * FAR_ROOM_BYTES;
