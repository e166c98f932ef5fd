//! Learned models and their evaluation. This crate is pure: it knows nothing of nodes, files or clocks.
//!
//! ```text
//! document     a model as it is stored, sent and signed
//! miniature    a small simulated cache that sees a sample of the keys
//! shadows      several of them side by side: what each policy would have scored
//! baselines    what LRU at other sizes, and Redis's LFU, would have scored
//! sample       the recent accesses that the shadow caches have seen
//! search       which of several candidate models does best in a replay of those accesses
//! guard        whether a conventional policy should replace `learned`
//! comparison   a sequential test of two caches, which stays valid however often it is read
//! protected    whether a cache keeps sessions and locks as well as LRU
//! costs        the miss costs of the sampled keys, and whether they differ
//! drift        whether the traffic has changed
//! access_log   how the files with sampled commands are named and encrypted
//! ```

pub mod access_log;
pub mod baselines;
pub mod comparison;
mod costs;
pub mod document;
pub mod drift;
mod guard;
pub mod miniature;
pub mod protected;
pub mod sample;
pub mod search;
pub mod shadows;

pub use costs::SampledCosts;
pub use document::{Document, Draft, Unusable};
