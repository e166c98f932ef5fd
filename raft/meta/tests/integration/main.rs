//! Integration tests of the cluster metadata. They share one binary, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod encoding;
mod files;
mod golden;
mod planted;
mod properties;
mod samples;
mod script;
mod versions;
mod walk;
