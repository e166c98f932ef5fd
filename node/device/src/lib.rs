//! The device tier of a node: one queue of batches, and the rings of local consumers.
//!
//! ```text
//!   shards --Tier--> the open batch --> sealed batches --pump--> Device, three in flight --> Ticket
//!   Ring::look_up, Ring::fill -----------^
//! ```
//! The pump takes the open batch as soon as the device has room for one: batches grow only while it is busy. Knows no
//! cluster.

mod backlog;
mod counts;
mod pump;
mod queue;
mod ring;
mod ticket;

#[cfg(test)]
mod tests;

pub use counts::{Counts, Histogram};
pub use queue::DeviceQueue;
pub use ring::{Ring, RingError, Rings};
pub use ticket::Ticket;
