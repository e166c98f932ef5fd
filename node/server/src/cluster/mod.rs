//! The server's view of the other members: which of them serves a partition, and the messages that they exchange.

pub mod access_profiles;
pub(crate) mod bus_handler;
pub mod cluster_bus;
pub mod topology;
