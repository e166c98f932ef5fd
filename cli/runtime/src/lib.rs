//! The global allocator and the worker threads of the `predis` binary. Linking this crate installs the allocator.
//!
//! Every request passes through both, so they are fully optimised, unlike the binary's own crate.

pub mod allocator;
mod overhead;
pub mod threads;
