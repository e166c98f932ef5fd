//! Addresses, and the types through which the client opens connections.

pub use predis_net::{BoxedStream, Connecting, Connector, Stream, Tcp};

/// The host of `host:port`, an IPv6 address without its brackets.
pub(crate) fn host_of(addr: &str) -> &str {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}
