//! The streams of the partitions whose primary this node is: each change goes out to replicas, to a backup that is being
//! read, and to clients that keep copies.
//!
//! ```text
//! deliver -> Lead::append, queues marked      parts.rs -> (sent by others) -> copies/receive.rs on the other node
//! answers.rs <- what it answered              in_sync.rs: who should be in sync by that
//! ```
//! Drives `predis_replica`'s streams under the partitions' locks. Does not know how anything travels, nor who changes keys.

mod answers;
mod backlog;
mod effects;
mod in_sync;
mod looks;
mod pace;
mod parts;
mod progress;
mod tell;

pub use answers::{Heard, Holders};
pub use effects::{EffectCounts, EffectSink};
pub use in_sync::Due;
pub use parts::{Outgoing, Page};
pub use progress::{Copying, Progress};

pub(super) use effects::{ChangeOrigin, EffectBuffer};
pub use tell::{Replication, ReplicationCounts};
