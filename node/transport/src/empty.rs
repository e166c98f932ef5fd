//! The gRPC port of a node that belongs to no cluster yet. The bootstrap node waits for this reply from each of its peers.

use crate::incoming;
use predis_io::{Listener, Pending};
use predis_raft::CallError;
use std::future::pending;
use tonic::{Status, body::Body, transport::Server};

/// Other nodes recognise the reply by this text, so it must not change.
const EMPTY: &str = "this node has an empty data directory, and belongs to no cluster yet";

/// Rejects every call with a status for which [`is_empty_node`] is true. Dropping the future closes the connections.
pub fn serve_empty(listener: Box<dyn Listener>) -> Pending<'static, !> {
    let reject = tower::service_fn(|_: http::Request<Body>| {
        std::future::ready(Ok::<_, !>(Status::unavailable(EMPTY).into_http::<Body>()))
    });
    Box::pin(async move {
        // The server ends its connections with it only if it has a shutdown signal.
        let _ =
            Server::builder().serve_with_incoming_shutdown(reject, incoming::all(listener), pending()).await;
        pending().await
    })
}

/// Returns true if the receiver of a call has replied that it belongs to no cluster.
pub fn is_empty_node(error: &CallError) -> bool {
    matches!(error, CallError::Failed { status, .. } if status.message() == EMPTY)
}
