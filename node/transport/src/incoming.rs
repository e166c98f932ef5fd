//! Accepts the connections of the gRPC port, and tells member links from HTTP/2.

use crate::{Caller, links::Links};
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use predis_io::{Incoming, Listener};
use predis_raft::Accepted;
use std::{future::ready, io, time::Duration};

/// Connections in the form that tonic serves.
type Connections = BoxStream<'static, io::Result<Accepted<Caller>>>;

/// Returns all connections of the listener.
pub(super) fn all(listener: Box<dyn Listener>) -> Connections {
    Box::pin(accept_all(listener).map(Ok))
}

/// Passes the listener's member links to `links`, and returns its other connections.
pub(super) fn without_links(listener: Box<dyn Listener>, links: Links) -> Connections {
    // Each connection waits for its first byte on its own, so that a silent one delays no other.
    let classified = accept_all(listener)
        .map(|Accepted { stream, info }| async move { (predis_link::is_link(stream).await, info) })
        .buffer_unordered(usize::MAX);
    Box::pin(classified.filter_map(move |(first_read, info)| {
        ready(match first_read {
            Ok((true, stream)) => {
                links.spawn(stream, info);
                None
            }
            Ok((false, stream)) => Some(Ok(Accepted { stream, info })),
            Err(_) => None,
        })
    }))
}

fn accept_all(listener: Box<dyn Listener>) -> impl Stream<Item = Accepted<Caller>> {
    stream::unfold(listener, |mut listener| async { Some((accept(listener.as_mut()).await, listener)) })
}

/// Accepts the next connection. An error is either transient or a lack of file descriptors, so it is retried after a pause.
async fn accept(listener: &mut dyn Listener) -> Accepted<Caller> {
    loop {
        match listener.accept().await {
            Ok(Incoming { stream, addr, peer, .. }) => {
                return Accepted { stream, info: Caller { addr, peer } };
            }
            Err(error) => {
                // Log filters know the whole gRPC port by this name.
                tracing::warn!(target: "predis_grpc", %error, "cannot accept a gRPC connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}
