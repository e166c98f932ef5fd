//! The storage and command execution for one partition: data types, commands, the index and expiry.
//!
//! A [`Shard`] holds one replica of a partition. It is a synchronous structure with no socket, clock, lock or task of
//! its own. A command executes as `(shard, context, args) -> (reply, effects)`, and data changes only through effects:
//!
//! ```text
//!   execute --> commands/* --look up--> Keyspace <--apply-- Effect <-- a replication stream
//!                   |                      ^
//!                   +-------- Effect ------+----> Effects (sent to replicas)
//! ```
//! One iterator over the keys in hash order serves SCAN, snapshots, partition moves and backups. This crate does not
//! depend on the cluster, the network, replication or partition placement. Eviction policies come from `predis-policy`.

mod admission;
mod arena;
mod blocking;
mod bulk;
mod catalog;
mod collection;
mod commands;
mod context;
mod copying;
mod cost;
mod data;
mod database_map;
mod defragment;
mod documents;
mod effect;
mod entry;
mod error;
mod estimate;
mod events;
mod execute;
mod expiring;
mod export;
mod hashing;
mod index;
mod keyspace;
mod keyspaces;
mod load;
mod machine;
mod min_tree;
mod page;
mod prefetch_directory;
mod profile_sync;
mod rdb_contents;
mod read_only;
mod reclaim;
mod record;
mod reply_writer;
mod request;
mod responder;
mod same;
mod shard;
mod slab;
mod stats;
mod store;
mod table;
mod tier;
mod time;
mod tuning;
mod types;
mod undo;
mod value;
mod walk;
mod watched;

#[cfg(test)]
mod tests;

pub use admission::fits_without_eviction;
pub use bulk::{StoredString, StringSink};
pub use catalog::{Catalog, FeedTotals, Subscription};
pub use collection::{Limit, PieceError};
pub use commands::scan::ScanOptions;
pub use context::{Context, Source, write_kind};
pub use cost::{Cost, INLINE_BYTES};
pub use data::Discarded;
pub use documents::{DocumentRead, StoredDocument, TooManyFields};
pub use effect::{DeleteReason, Effect, Effects, Journal, NoJournal, changed_keys};
pub use estimate::LONG_WORK;
pub use events::{Event, destination, events};
pub use export::{CommandSink, Snapshot, SnapshotError, SnapshotOptions, SnapshotStep};
pub use hashing::{HashPosition, KeyHasher, POSITION_BITS};
pub use keyspace::{FeedPosition, FeedsState, Met};
pub use load::{Loaded, OutOfMemory, RdbConverter};
pub use machine::{MAX_PREFETCHED_BYTES, prefetch, prefetch_range};
pub use page::{Page, PageEntry, Unread};
pub use predis_policy::{AccessProfile, ClientId, MissCost, PolicyClock};
pub use prefetch_directory::{PendingRecord, PrefetchDirectory, SharedDirectory};
pub use rdb_contents::{ExpiredKeys, RdbContents};
pub use reclaim::Reclaimer;
pub use reply_writer::{Gap, LargeString, ReplyWriter};
pub use request::Request;
pub use responder::ReplySink;
pub use shard::{Evicted, Shard};
pub use stats::{Counters, DatabaseStats, Stats};
pub use tier::{DeviceFailed, Listing, Resident, Space, Tier};
pub use tuning::Tuning;
pub use types::{Kind, ensure_patterns_in_slot, pattern_keys};
pub use undo::UndoLog;
pub use value::Value;
pub use walk::ScanPage;
