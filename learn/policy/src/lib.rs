//! Eviction policies. This crate is pure: it knows nothing of values, storage, tenants or clocks.
//!
//! A policy keeps its *state* for each tenant and partition: a [`Rank`] in each entry, and an [`Evictor`]. The shard's lock
//! guards both. Its *decisions* cover a tenant's whole node: all partitions share a [`Pool`], which adds up their usage and
//! compares their eviction candidates. So the budget is not divided, and 256 partitions evict as one cache would.
//!
//! ```text
//!   shard 0: Evictor --candidates--+                         over():   compares the total cost with the budget
//!   shard 1: Evictor --candidates--+--> Pool (atomics) --->  victim(): selects a class by the total usage, and then
//!   shard P: Evictor --candidates--+                                   the partition with the lowest candidate
//! ```
//!
//! The owner of the shards drives eviction. It calls [`Pool::publish`] after every change to a partition. While
//! [`Pool::over_with`] is true, it locks the partition that [`Pool::victim`] names, calls [`Evictor::evict`], and publishes
//! again. An entry that costs more than the whole budget can never fit, so the owner must reject it first.
//!
//! Under `learned` and Redis's LFU policies, priorities change with time, so candidates are found by sampling.
//!
//! A pool's [`CostMeter`] measures what misses cost, and `learned` can weigh keys by that.

mod ages;
mod arc;
mod candidates;
mod evictor;
mod fifo;
mod gdsf;
mod ghost;
mod history;
mod kind;
mod learned;
mod lfu;
mod lirs;
mod lru;
mod miss_cost;
mod moving_mean;
mod noeviction;
mod numbered;
mod policy;
mod pool;
mod random;
mod rank;
mod redis_lfu;
mod s3fifo;
mod sample;
mod sieve;
mod sketch;
mod small_float;
mod ttl;
mod two_queues;
mod volatile;
mod window;
mod wtinylfu;

pub use evictor::{Entries, EntryInfo, Eviction, Evictor};
pub use history::{AccessProfile, History, PolicyClock, TICKS_PER_SECOND};
pub use kind::{PolicyKind, UnknownPolicy};
pub use learned::{Hint, HintError, Model, Settings, TrainingStats};
pub use miss_cost::{
    ClientId, CostMeter, Forwarding, MissCost, OriginTime, PatternTime, Write, WriteKind, write_pattern,
};
pub use policy::{CLASSES, Key};
pub use pool::{Pool, Usage};
pub use rank::Rank;
pub use redis_lfu::{BestSamples, LfuCounter, LfuSettings};
pub use sample::{AccessKind, SampledAccess};
