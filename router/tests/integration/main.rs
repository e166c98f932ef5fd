//! Integration tests of placement and routing. They share one binary, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod golden;
mod properties;
