//! The transport to one replica. Requests and replies alternate on a gRPC stream, which is cheaper than a call for each.
//! If the replica does not implement the stream, unary calls are used.

use super::{LARGE_MESSAGE_BYTES, pieces};
use bytes::Bytes;
use futures_util::stream;
use predis_proto::replica::{ReplicateReply, ReplicateRequest, replica_client::ReplicaClient};
use predis_raft::{CallError, Channels, Generation, PeerChannel};
use predis_types::limits::MAX_MESSAGE_BYTES;
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::Instant};
use tonic::{Code, Response, Status, Streaming};

/// The timeout for a reply. It is extended for slow links and large messages.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// The lowest throughput that the timeout allows for, in bytes per millisecond.
const BYTES_PER_MS: u64 = 10_000;

/// A connection to another node. It is replaced when that node restarts or rejoins.
pub(super) struct ReplicaConnection {
    channels: Arc<Channels>,
    round_trip: Duration,
    /// How much longer than usual a reply may take.
    pub(super) extra_timeout: Duration,
    open: Option<OpenStream>,
    /// Whether the replica accepts only unary calls. Every release has streams, but the simulator disables them on some nodes
    /// so that it can delay and duplicate calls.
    is_unary_only: bool,
}

/// A stream on which every request so far has had its reply.
struct OpenStream {
    addr: String,
    /// The id of the cluster's last `recover-majority` when the stream opened. A receiver with another id rejects the messages.
    generation: Generation,
    messages: mpsc::Sender<ReplicateRequest>,
    replies: Streaming<ReplicateReply>,
    takes_pieces: bool,
}

impl ReplicaConnection {
    /// Creates a connection that opens its stream on first use. `round_trip` is the longest round trip that timeouts allow for.
    pub(super) fn new(channels: Arc<Channels>, round_trip: Duration) -> ReplicaConnection {
        ReplicaConnection {
            channels,
            round_trip,
            extra_timeout: Duration::ZERO,
            open: None,
            is_unary_only: false,
        }
    }

    /// Returns the pool of connections, if the replica accepts streams.
    pub(super) fn streaming_channels(&self) -> Option<Arc<Channels>> {
        (!self.is_unary_only).then(|| self.channels.clone())
    }

    /// Sends a message to `addr` and awaits the reply, reopening the stream if `addr` or `generation` has changed. `long_part` is
    /// empty, or an additional partition update with a large value, which is sent in pieces if the stream supports that.
    pub(super) async fn send(
        &mut self,
        addr: &str,
        generation: Generation,
        mut message: ReplicateRequest,
        mut long_part: Vec<Bytes>,
    ) -> Result<ReplicateReply, CallError> {
        let started = Instant::now();
        self.open.take_if(|open| open.addr != addr || open.generation != generation);
        if !long_part.is_empty() && !self.open.as_ref().is_some_and(|open| open.takes_pieces) {
            message.parts.push(std::mem::take(&mut long_part).concat().into());
        }
        let size_bytes: usize = message.parts.iter().map(Bytes::len).sum();
        let all_bytes = size_bytes + long_part.iter().map(Bytes::len).sum::<usize>();
        let timeout = REPLY_TIMEOUT
            + self.extra_timeout
            + 4 * self.round_trip
            + Duration::from_millis(all_bytes as u64 / BYTES_PER_MS);
        let reply = self.send_within(timeout, addr, generation, message, &long_part).await?;
        self.channels.round_trips().record(addr, started.elapsed());
        // Both ends of a stream keep buffers as big as its largest message, so closing the stream frees that memory.
        if size_bytes > LARGE_MESSAGE_BYTES {
            self.open = None;
        }
        Ok(reply)
    }

    async fn send_within(
        &mut self,
        timeout: Duration,
        addr: &str,
        generation: Generation,
        message: ReplicateRequest,
        long_part: &[Bytes],
    ) -> Result<ReplicateReply, CallError> {
        debug_assert!(
            long_part.is_empty() || self.open.as_ref().is_some_and(|open| open.takes_pieces),
            "pieces must be sent on an open stream that accepts them"
        );
        // The stream is put back only after a reply. Otherwise a late reply could be mistaken for that of the next request.
        let (reply, open) = match self.open.take() {
            Some(mut open) => {
                let exchange = async {
                    for message in pieces::split(long_part).into_iter().chain([message]) {
                        // If the stream has closed, reading the reply returns the reason.
                        let _ = open.messages.send(message).await;
                    }
                    next_reply(&mut open.replies).await
                };
                (self.channels.wait_for_reply(addr, timeout, exchange).await?, open)
            }
            None if self.is_unary_only => return self.call(addr, timeout, message).await,
            None => match self.open_stream(addr, timeout, generation, message.clone()).await {
                Err(CallError::Failed { status, .. }) if status.code() == Code::Unimplemented => {
                    self.is_unary_only = true;
                    return self.call(addr, timeout, message).await;
                }
                opened => opened?,
            },
        };
        self.open = Some(open);
        Ok(reply)
    }

    /// Opens a stream with `message` as its first request, and returns the reply and the stream.
    async fn open_stream(
        &self,
        addr: &str,
        timeout: Duration,
        generation: Generation,
        message: ReplicateRequest,
    ) -> Result<(ReplicateReply, OpenStream), CallError> {
        let (messages, mut outgoing) = mpsc::channel(1);
        // This cannot fail, because the new channel has capacity for one message.
        let _ = messages.try_send(message);
        let outgoing = stream::poll_fn(move |cx| outgoing.poll_recv(cx));
        let call = |channel| async move {
            let mut replies = client(channel).converse(outgoing).await?.into_inner();
            let reply = next_reply(&mut replies).await?;
            Ok(Response::new((reply, replies)))
        };
        let (reply, replies) = self.channels.call(addr, timeout, call).await?;
        let takes_pieces = reply.takes_pieces;
        Ok((reply, OpenStream { addr: addr.to_owned(), generation, messages, replies, takes_pieces }))
    }

    async fn call(
        &self,
        addr: &str,
        timeout: Duration,
        message: ReplicateRequest,
    ) -> Result<ReplicateReply, CallError> {
        self.channels
            .call(addr, timeout, |channel| async move { client(channel).replicate(message).await })
            .await
    }
}

pub(super) async fn next_reply(replies: &mut Streaming<ReplicateReply>) -> Result<ReplicateReply, Status> {
    replies.message().await?.ok_or_else(|| Status::unavailable("the replica ended the stream"))
}

pub(super) fn client(channel: PeerChannel) -> ReplicaClient<PeerChannel> {
    ReplicaClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{Stream, StreamExt};
    use predis_io::{BoxedStream, Connector, Pending};
    use predis_proto::replica::{
        CopiesReply, CopiesRequest, SurveyReply, SurveyRequest,
        replica_server::{Replica, ReplicaServer},
    };
    use predis_raft::Accepted;
    use std::{
        io,
        pin::Pin,
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
    };
    use tonic::{Request, transport::Server};

    /// A replica that echoes each message's number. On a stream, it never replies to number 13.
    #[derive(Clone, Default)]
    struct EchoReplica {
        supports_streams: bool,
        streams: Arc<AtomicUsize>,
        calls: Arc<AtomicUsize>,
    }

    fn numbered(at_us: u64) -> ReplicateReply {
        ReplicateReply { at_us, ..ReplicateReply::default() }
    }

    #[tonic::async_trait]
    impl Replica for EchoReplica {
        async fn replicate(
            &self,
            request: Request<ReplicateRequest>,
        ) -> Result<Response<ReplicateReply>, Status> {
            self.calls.fetch_add(1, SeqCst);
            Ok(Response::new(numbered(request.into_inner().answered_us)))
        }

        type ConverseStream = Pin<Box<dyn Stream<Item = Result<ReplicateReply, Status>> + Send>>;

        async fn converse(
            &self,
            request: Request<Streaming<ReplicateRequest>>,
        ) -> Result<Response<Self::ConverseStream>, Status> {
            if !self.supports_streams {
                return Err(Status::unimplemented("it takes calls alone"));
            }
            self.streams.fetch_add(1, SeqCst);
            let replies = request.into_inner().then(async |message| match message?.answered_us {
                13 => std::future::pending().await,
                number => Ok(numbered(number)),
            });
            Ok(Response::new(Box::pin(replies)))
        }

        async fn relay(
            &self,
            _: tonic::Request<predis_proto::replica::RelayRequest>,
        ) -> Result<tonic::Response<predis_proto::replica::RelayReply>, Status> {
            Err(Status::unimplemented(""))
        }

        async fn saved(
            &self,
            _: tonic::Request<predis_proto::replica::SavedRequest>,
        ) -> Result<tonic::Response<predis_proto::replica::SavedReply>, Status> {
            Err(Status::unimplemented(""))
        }

        async fn survey(&self, _: Request<SurveyRequest>) -> Result<Response<SurveyReply>, Status> {
            Err(Status::internal("not asked for"))
        }

        async fn copies(&self, _: Request<CopiesRequest>) -> Result<Response<CopiesReply>, Status> {
            Err(Status::internal("not asked for"))
        }
    }

    impl Connector for EchoReplica {
        fn connect(&self, _: &str) -> Pending<'static, io::Result<BoxedStream>> {
            let (near, far) = tokio::io::duplex(64 << 10);
            let far = Accepted { stream: Box::new(far) as BoxedStream, info: () };
            // The server accepts this one connection, and then keeps running.
            let incoming = stream::iter([Ok::<_, io::Error>(far)]).chain(stream::pending());
            let replica = ReplicaServer::new(self.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let server = Server::builder().add_service(replica);
            tokio::spawn(server.serve_with_incoming(incoming));
            Box::pin(std::future::ready(Ok(Box::new(near) as BoxedStream)))
        }
    }

    async fn send(
        connection: &mut ReplicaConnection,
        generation: u64,
        number: u64,
    ) -> Result<u64, CallError> {
        send_request(
            connection,
            generation,
            ReplicateRequest { answered_us: number, ..ReplicateRequest::default() },
        )
        .await
    }

    async fn send_request(
        connection: &mut ReplicaConnection,
        generation: u64,
        message: ReplicateRequest,
    ) -> Result<u64, CallError> {
        let reply = connection.send("node-2:1", Generation(generation), message, Vec::new());
        reply.await.map(|reply| reply.at_us)
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_reused_until_a_timeout_or_a_new_generation() {
        let replica = EchoReplica { supports_streams: true, ..EchoReplica::default() };
        let mut connection =
            ReplicaConnection::new(Arc::new(Channels::new(Arc::new(replica.clone()))), Duration::ZERO);
        for number in 1..4 {
            assert_eq!(send(&mut connection, 0, number).await.unwrap(), number);
        }
        assert_eq!(replica.streams.load(SeqCst), 1);
        send(&mut connection, 0, 13).await.unwrap_err();
        assert_eq!(send(&mut connection, 0, 14).await.unwrap(), 14, "each reply matches its request");
        assert_eq!(replica.streams.load(SeqCst), 2);
        assert_eq!(send(&mut connection, 1, 15).await.unwrap(), 15);
        assert_eq!((replica.streams.load(SeqCst), replica.calls.load(SeqCst)), (3, 0));
    }

    #[tokio::test]
    async fn a_stream_ends_with_a_large_message() {
        let replica = EchoReplica { supports_streams: true, ..EchoReplica::default() };
        let mut connection =
            ReplicaConnection::new(Arc::new(Channels::new(Arc::new(replica.clone()))), Duration::ZERO);
        for (size_bytes, streams) in [(LARGE_MESSAGE_BYTES, 1), (LARGE_MESSAGE_BYTES + 1, 1), (0, 2)] {
            let parts = vec![vec![0; size_bytes].into()];
            send_request(&mut connection, 0, ReplicateRequest { parts, ..Default::default() }).await.unwrap();
            assert_eq!(replica.streams.load(SeqCst), streams);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn falls_back_to_unary_calls() {
        let replica = EchoReplica::default();
        let mut connection =
            ReplicaConnection::new(Arc::new(Channels::new(Arc::new(replica.clone()))), Duration::ZERO);
        for number in 1..4 {
            assert_eq!(send(&mut connection, 0, number).await.unwrap(), number);
        }
        assert_eq!((replica.streams.load(SeqCst), replica.calls.load(SeqCst)), (0, 3));
    }
}
