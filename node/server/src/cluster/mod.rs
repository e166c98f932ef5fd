//! The server's view of the other members: which of them serves a partition, and the messages that they exchange.

pub(crate) mod bus_handler;
pub mod cluster_bus;
pub mod topology;
