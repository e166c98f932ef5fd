//! Data types, commands to (reply, effects), index, expiry; pure.
//!
//! A [`Shard`] is one partition's data as a synchronous structure: no socket, clock, lock or task of its own. A
//! command runs as `(shard, context, args) -> (reply, effects)`, and effects are the only way in which data changes:
//!
//! ```text
//!   execute --> commands/* --look up--> Keyspace <--apply-- Effect <-- a replication stream
//!                   |                      ^
//!                   +-------- Effect ------+----> Effects (what a replica is sent)
//! ```
//! One hash-order iterator serves SCAN, snapshots, moves and backups. Does not know the cluster, the network,
//! replication or how partitions are placed; eviction policies come from `predis-policy`.

mod admission;
mod arena;
mod blocking;
mod collection;
mod commands;
mod context;
mod cost;
mod data;
mod defragment;
mod effect;
mod entry;
mod error;
mod estimate;
mod events;
mod execute;
mod expiring;
mod hashing;
mod index;
mod keyspace;
mod keyspaces;
mod looking;
mod machine;
mod out;
mod page;
mod record;
mod renaming;
mod request;
mod responder;
mod same;
mod shard;
mod signposts;
mod slab;
mod stats;
mod store;
mod table;
mod tier;
mod time;
mod tuning;
mod types;
mod value;
mod walk;
mod watched;

#[cfg(test)]
mod tests;

pub use commands::glob::matches as glob_matches;
pub use commands::scan::ScanOptions;
pub use context::Context;
pub use cost::Cost;
pub use data::Discarded;
pub use effect::{DeleteReason, Effect, Effects, Journal};
pub use estimate::LONG_WORK;
pub use events::{Event, events};
pub use hashing::{HashPosition, KeyHasher, POSITION_BITS};
pub use keyspace::Met;
pub use machine::Lines;
pub use out::{Gap, Long, Out};
pub use page::{Page, PageEntry, Unread};
pub use request::Request;
pub use shard::{Evicted, Shard};
pub use signposts::Signposts;
pub use stats::{Counters, Stats};
pub use tier::{DeviceFailed, Resident, Space, Tier};
pub use tuning::Tuning;
pub use types::{Kind, ensure_patterns_in_slot};
pub use value::Value;
pub use walk::ScanPage;
