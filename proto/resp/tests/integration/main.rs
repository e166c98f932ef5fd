//! Integration tests of the RESP codec and the command table. They share one binary, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod reference;
mod reply;
mod request;
mod table;
