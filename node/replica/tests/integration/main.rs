//! Integration tests of the replication state machines. They share one binary, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod explore;
mod leases;
mod pages;
mod returning;
mod stream;
mod switchover;
