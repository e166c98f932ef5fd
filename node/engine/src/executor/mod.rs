//! The one way to a partition's data for those who use the cache: single commands, commands carried out as one, and work on
//! all of a partition's keys.
//!
//! ```text
//! Turn: lock -> decide -> a step on the shard -> one change, told -> unlock -> room for it     turn.rs
//! strings on the device are being fetched while it goes on                                     gaps.rs
//! at its end: may it be told what was seen? (the lease; under quorum: committed)               rests.rs
//! ```
//! Clients' connections take turns themselves. Whoever has none (the proxy, a command on all keys) asks here, and is answered
//! once the turn is over.

mod barrier;
mod batch;
mod blocking;
mod device_reads;
mod keyless;
mod keyspace;
mod lookup;
mod operation;
mod request;
mod script;
mod serve;
mod standby;
mod transaction;
mod wait;

pub use barrier::{ReplyBarrier, Suppressed};
pub use batch::{Batch, PREFETCH_GROUP};
pub use device_reads::DeviceReads;
pub use keyless::time_reply;
pub use keyspace::{KeyspaceCommand, KeyspaceReply};
pub use lookup::Found;
pub use request::{KeyCommand, OUT_OF_MEMORY, OwnedCommand, Rejection, ReplyBuffer, WatchVersion};
pub use script::{Program, SCRIPT_LIMIT_US, TransactionEvent};
pub use serve::Executor;
pub use standby::Standby;
pub use transaction::{Transaction, TransactionCommand};
