//! An ordered stream of requests to one replica, and of their replies. It is a [`Link`], or a gRPC stream if only gRPC reaches the
//! replica.

use super::{LARGE_MESSAGE_BYTES, pieces, request::Request};
use futures_util::stream;
use predis_link::{Kind, Link};
use predis_proto::replica::{ReplicateReply, ReplicateRequest, replica_client::ReplicaClient};
use predis_raft::{CallError, Channels, Generation, PeerChannel};
use predis_types::limits::MAX_MESSAGE_BYTES;
use std::{mem::take, time::Duration};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

/// A stream to a replica. After an error or a timeout it must be dropped.
pub(super) enum ReplicaStream {
    Framed(Link),
    Grpc(Box<GrpcStream>),
}

/// A call of the method `Converse`.
pub(super) struct GrpcStream {
    /// The senders limit how many requests are in flight.
    requests: mpsc::UnboundedSender<ReplicateRequest>,
    replies: Streaming<ReplicateReply>,
    /// Whether the last reply has said that the replica accepts a long part in pieces.
    takes_pieces: bool,
    has_large_buffers: bool,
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
        let converse = |channel| async move { client(channel).converse(outgoing).await };
        let replies = channels.call(addr, timeout, converse).await?;
        let stream = GrpcStream { requests, replies, takes_pieces: false, has_large_buffers: false };
        Ok(ReplicaStream::Grpc(Box::new(stream)))
    }

    /// Queues a request. It is sent at the latest while [`ReplicaStream::reply`] is awaited.
    pub(super) fn send(&mut self, mut request: Request) {
        match self {
            ReplicaStream::Framed(link) => {
                if !request.long_part.is_empty() {
                    link.send(Kind::LongPart, take(&mut request.long_part).into_iter().collect());
                }
                link.send(Kind::Replicate, request.encode());
            }
            ReplicaStream::Grpc(stream) => {
                let long_part = if stream.takes_pieces { take(&mut request.long_part) } else { Vec::new() };
                stream.has_large_buffers |= request.size_bytes() > LARGE_MESSAGE_BYTES;
                for message in pieces::split(&long_part).into_iter().chain([request.into_message()]) {
                    // If the stream has closed, reading the reply returns the reason.
                    let _ = stream.requests.send(message);
                }
            }
        }
    }

    /// Waits for the next reply. Cancelling the wait loses nothing.
    pub(super) async fn reply(&mut self) -> Result<ReplicateReply, Status> {
        match self {
            ReplicaStream::Framed(link) => link.reply().await,
            ReplicaStream::Grpc(stream) => {
                let reply = stream.replies.message().await?;
                let reply = reply.ok_or_else(|| Status::unavailable("the replica ended the stream"))?;
                stream.takes_pieces = reply.takes_pieces;
                Ok(reply)
            }
        }
    }

    /// Returns true if closing the stream frees much memory. Both ends of a gRPC stream keep buffers as big as its largest message.
    pub(super) fn has_large_buffers(&self) -> bool {
        matches!(self, ReplicaStream::Grpc(stream) if stream.has_large_buffers)
    }
}

pub(super) fn client(channel: PeerChannel) -> ReplicaClient<PeerChannel> {
    ReplicaClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}
