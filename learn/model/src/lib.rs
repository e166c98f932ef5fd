//! Learned models, and how they are judged; pure.
//!
//! ```text
//! document     a model as it is kept, sent and signed
//! miniature    a small cache that sees a share of the keys
//! shadows      several of them side by side: what each policy would have scored
//! baselines    what LRU at other sizes, and Redis's LFU, would have scored
//! sample       the recent accesses that the shadow caches have seen
//! search       which of several candidate models does best in a replay of those accesses
//! guard        which of them should run
//! comparison   which of two is better, however often one looks
//! costs        the miss costs of the sampled keys, and whether they differ
//! drift        whether the traffic is still what it was
//! ```
//! Does not know nodes, files or time.

pub mod baselines;
pub mod comparison;
mod costs;
pub mod document;
pub mod drift;
mod guard;
pub mod miniature;
pub mod sample;
pub mod search;
pub mod shadows;

pub use document::{Document, Draft, Unusable};
