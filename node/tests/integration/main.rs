//! Integration tests of a node. They share one binary, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod changes;
mod counters;
mod endpoints;
mod lifecycle;
mod metrics;
mod parameters;
mod proxy;
mod regions;
mod resp;
mod tls;
