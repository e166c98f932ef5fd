//! The host names and ports of simulated nodes.

use std::sync::{Arc, Mutex};

/// The port that nodes speak RESP on.
pub const RESP_PORT: u16 = 6379;
/// The port of their proxy endpoints.
pub const PROXY_PORT: u16 = 6380;
/// The port that nodes speak gRPC on.
pub const GRPC_PORT: u16 = 7379;
/// The port that nodes serve metrics on.
pub const METRICS_PORT: u16 = 9090;

/// The nodes that clients can discover, as from a name service.
pub(crate) type Names = Arc<Mutex<Vec<u64>>>;

/// The host name of a node.
pub fn host_name(node: u64) -> String {
    format!("node-{node}")
}

/// The address of a node's gRPC endpoint.
pub fn grpc_address(node: u64) -> String {
    format!("{}:{GRPC_PORT}", host_name(node))
}
