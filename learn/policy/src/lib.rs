//! Eviction policies; pure.
//!
//! A policy's *state* is per (tenant, partition): a [`Rank`] with each entry, and an [`Evictor`], which are touched
//! under the shard's lock. Its *decisions* are per (node, tenant): all the partitions of a tenant on a node share a
//! [`Pool`], which adds up what they use and compares who is next in each. So a budget is never cut into pieces, and 256
//! partitions evict as one would.
//!
//! ```text
//!   shard 0: Evictor --who is next--+                         over()?   budget against the sum of all costs
//!   shard 1: Evictor --who is next--+--> Pool (atomics) --->  victim(): the class by total use, then the partition
//!   shard P: Evictor --who is next--+                                   whose next one ranks lowest
//! ```
//!
//! The owner of the shards drives it: after every change to a partition [`Pool::publish`]; and to make room, `while
//! pool.over_with(incoming)`, take [`Pool::victim`], lock that partition, [`Evictor::evict`], publish.
//! [`Eviction::Again`] and [`Eviction::Empty`] mean: look again. What costs more than the whole budget never fits and is
//! to be refused before.
//!
//! The policy `learned` finds who is next in another way ([`Pool::learn`]): what an entry is worth changes with time.
//!
//! A pool's [`CostMeter`] measures what misses cost, and `learned` can weigh keys by that.
//!
//! This crate does not know values, storage, tenants or clocks.

mod ages;
mod arc;
mod evictor;
mod fifo;
mod gdsf;
mod ghost;
mod kind;
mod learned;
mod lfu;
mod lineup;
mod lirs;
mod lru;
mod miss_cost;
mod noeviction;
mod numbered;
mod policy;
mod pool;
mod random;
mod rank;
mod s3fifo;
mod seen;
mod sieve;
mod sketch;
mod ttl;
mod two_queues;
mod volatile;
mod window;
mod wtinylfu;

pub use evictor::{Entries, Eviction, Evictor, Shown};
pub use kind::{PolicyKind, UnknownPolicy};
pub use learned::{Hint, Lesson, Model, Settings, Unheeded};
pub use miss_cost::{CostMeter, MissCost, OriginTime, PatternTime};
pub use policy::{CLASSES, History, Key};
pub use pool::{Pool, Usage};
pub use rank::Rank;
pub use seen::{Deed, Seen};
