//! The server of a node's gRPC port, which accepts HTTP/2 and member links, and the replication service.
//!
//! Every replicated write passes through this crate, so it is fully optimised. The many other services are in `predis-grpc`,
//! which is optimised for a short build.

mod data_plane;
mod empty;
mod incoming;
mod links;
mod members_only;
mod replica;
mod traced;

pub use empty::{is_empty_node, serve_empty};
pub use members_only::MembersOnly;
pub use replica::Replication;

use predis_cluster::replication::receive_window_bytes;
use predis_io::{Listener, Peer, Pending};
use predis_proto::replica::replica_server::ReplicaServer;
use predis_types::limits::MAX_MESSAGE_BYTES;
use std::{net::SocketAddr, time::Duration};
use tokio::runtime::Handle;
use tonic::service::Routes;

/// The maximum number of concurrent calls on one connection.
const MAX_CONCURRENT_CALLS: u32 = 256;

/// The interval and timeout of HTTP/2 pings, and the idle time before TCP probes a member link. Closing an unresponsive connection
/// releases its resources, such as a backup's partition reader.
pub const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// The remote end of a connection. It is stored in the extensions of every request.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// The remote address.
    pub addr: SocketAddr,
    /// The kind of peer, according to its TLS certificate.
    pub peer: Peer,
}

/// The services and the settings of a gRPC port.
pub struct Transport {
    /// The replication service.
    pub replication: Replication,
    /// All other services.
    pub routes: Routes,
    /// Restricts the replication service to members.
    pub members: MembersOnly,
    /// The longest expected round trip between members, or 0 on a local network.
    pub round_trip_ms: u32,
    /// The runtime that serves clients. Most calls run there, so that they cannot delay Raft or leases.
    pub data_runtime: Option<Handle>,
}

impl Transport {
    /// Serves the listener's connections until [`Replication::stop`] becomes true.
    pub fn serve(self, listener: Box<dyn Listener>) -> Pending<'static, Result<(), tonic::transport::Error>> {
        let Transport { replication, routes, members, round_trip_ms, data_runtime } = self;
        let status = replication.status.clone();
        let mut stop = replication.stop.clone();
        let links = links::Links {
            replication: replication.clone(),
            members: members.clone(),
            data_runtime: data_runtime.clone(),
        };
        let replica = ReplicaServer::new(replication)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        // HTTP/2's default window would limit a connection to a megabyte in each round trip.
        let window_bytes =
            (round_trip_ms > 0).then(|| receive_window_bytes(status.tunables().memory_bytes()));
        let server = tonic::transport::Server::builder()
            .layer(tower::layer::layer_fn(move |service| data_plane::OnDataPlane {
                service,
                data_runtime: data_runtime.clone(),
            }))
            .layer(tower::layer::layer_fn(move |service| traced::Traced(service, status.clone())))
            .initial_stream_window_size(window_bytes)
            .initial_connection_window_size(window_bytes)
            .max_concurrent_streams(MAX_CONCURRENT_CALLS)
            .http2_keepalive_interval(Some(KEEP_ALIVE))
            .http2_keepalive_timeout(Some(KEEP_ALIVE))
            .add_routes(routes.add_service(members.restrict(replica)));
        Box::pin(server.serve_with_incoming_shutdown(incoming::without_links(listener, links), async move {
            // If the sender was dropped, the node has stopped too.
            let _ = stop.wait_for(|stop| *stop).await;
        }))
    }
}
