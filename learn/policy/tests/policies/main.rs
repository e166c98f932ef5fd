//! Tests of the policies through the crate's public interface: against reference models, across partitions, and with
//! threads.

mod accounting;
mod driver;
mod history;
mod models;
mod partitions;
mod protection;
mod redis;
mod shift;
