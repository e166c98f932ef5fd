//! An ordered stream of requests to one replica, and of their replies. It is a [`Link`], or a gRPC stream if only gRPC reaches the
//! replica.

use futures_util::stream;
use predis_link::{Buffers, Kind, Link};
use predis_proto::replica::{ReplicateReply, ReplicateRequest, replica_client::ReplicaClient};
use predis_raft::{CallError, Channels, Generation};
use predis_types::limits::MAX_MESSAGE_BYTES;
use prost::Message;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

/// An encoded [`ReplicateRequest`]. Its changes stay in the buffers that they have.
pub(super) struct Request {
    pub(super) encoded: Buffers,
    /// Whether the replica may hold its reply back until another request needs one.
    pub(super) is_deferred: bool,
}

/// A stream to a replica. After an error or a timeout it must be dropped.
pub(super) enum ReplicaStream {
    Framed(Link),
    /// A call of the method `Converse`.
    Grpc {
        /// The sender limits how many requests are in flight.
        requests: mpsc::UnboundedSender<ReplicateRequest>,
        replies: Box<Streaming<ReplicateReply>>,
    },
}

impl ReplicaStream {
    /// Opens a stream to `addr`. The attempt with each protocol may take up to `timeout`.
    pub(super) async fn open(
        channels: &Channels,
        addr: &str,
        generation: Generation,
        timeout: Duration,
    ) -> Result<ReplicaStream, CallError> {
        if let Some(link) = Link::open(channels, addr, generation, timeout).await? {
            return Ok(ReplicaStream::Framed(link));
        }
        let (requests, mut outgoing) = mpsc::unbounded_channel();
        let outgoing = stream::poll_fn(move |cx| outgoing.poll_recv(cx));
        let converse = |channel| async move {
            let client = ReplicaClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            client.max_encoding_message_size(MAX_MESSAGE_BYTES).converse(outgoing).await
        };
        let replies = Box::new(channels.call(addr, timeout, converse).await?);
        Ok(ReplicaStream::Grpc { requests, replies })
    }

    /// Queues a request. It is sent at the latest while [`ReplicaStream::reply`] is awaited. On gRPC, no reply is held back.
    pub(super) fn send(&mut self, Request { encoded, is_deferred }: Request) {
        match self {
            ReplicaStream::Framed(link) => {
                link.send(if is_deferred { Kind::DeferredReplicate } else { Kind::Replicate }, encoded);
            }
            ReplicaStream::Grpc { requests, .. } => {
                let request = ReplicateRequest::decode(encoded).expect("a request decodes as it was encoded");
                // If the stream has closed, reading the reply returns the reason.
                let _ = requests.send(request);
            }
        }
    }

    /// Waits for the next reply. Cancelling the wait loses nothing.
    pub(super) async fn reply(&mut self) -> Result<ReplicateReply, Status> {
        match self {
            ReplicaStream::Framed(link) => link.reply().await,
            ReplicaStream::Grpc { replies, .. } => {
                replies.message().await?.ok_or_else(|| Status::unavailable("the replica ended the stream"))
            }
        }
    }
}
