//! The transport to one replica in the same region, on which requests and replies alternate. If the replica implements no stream,
//! unary calls are used.

use super::{
    request::Request,
    stream::{ReplicaStream, client},
};
use predis_proto::replica::ReplicateReply;
use predis_raft::{CallError, Channels, Generation};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tonic::Code;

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
    /// Whether the last reply came on a gRPC stream.
    uses_grpc: bool,
}

/// A stream on which every request so far has had its reply.
struct OpenStream {
    addr: String,
    /// The id of the cluster's last `recover-majority` when the stream opened. A receiver with another id rejects the messages.
    generation: Generation,
    stream: ReplicaStream,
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
            uses_grpc: false,
        }
    }

    /// Returns the pool of connections, if the replica accepts streams.
    pub(super) fn streaming_channels(&self) -> Option<Arc<Channels>> {
        (!self.is_unary_only).then(|| self.channels.clone())
    }

    /// Sends a message to `addr` and awaits the reply, reopening the stream if `addr` or `generation` has changed.
    pub(super) async fn send(
        &mut self,
        addr: &str,
        generation: Generation,
        request: Request,
    ) -> Result<ReplicateReply, CallError> {
        let timeout = REPLY_TIMEOUT + self.extra_timeout + 4 * self.round_trip;
        let open = self.take_stream(addr, generation, timeout).await?;
        let timeout = timeout + Duration::from_millis(request.size_bytes() as u64 / BYTES_PER_MS);
        let started = Instant::now();
        let reply = match open {
            Some(mut open) => {
                open.stream.send(request);
                let reply = self.channels.wait_for_reply(addr, timeout, open.stream.reply()).await?;
                self.put_back(open);
                reply
            }
            None => {
                let call = |channel| async move { client(channel).replicate(request.into_message()).await };
                self.channels.call(addr, timeout, call).await?
            }
        };
        self.channels.round_trips().record(addr, started.elapsed());
        Ok(reply)
    }

    /// Removes the open stream, or opens one. Returns `None` if the replica accepts only unary calls.
    async fn take_stream(
        &mut self,
        addr: &str,
        generation: Generation,
        timeout: Duration,
    ) -> Result<Option<OpenStream>, CallError> {
        let open = self.open.take().filter(|open| open.addr == addr && open.generation == generation);
        if open.is_some() || self.is_unary_only {
            return Ok(open);
        }
        match ReplicaStream::open(&self.channels, addr, generation, timeout).await {
            Ok(stream) => Ok(Some(OpenStream { addr: addr.to_owned(), generation, stream })),
            Err(CallError::Failed { status, .. }) if status.code() == Code::Unimplemented => {
                self.is_unary_only = true;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Keeps a stream for the next message. That is safe only after a reply, because a late one would be mistaken for the next.
    fn put_back(&mut self, open: OpenStream) {
        let uses_grpc = matches!(open.stream, ReplicaStream::Grpc(_));
        if uses_grpc && !self.uses_grpc {
            tracing::info!(
                addr = open.addr,
                "replicating over gRPC, which takes more CPU time: the replica is of an older release, or a proxy \
                 allows only HTTP"
            );
        }
        self.uses_grpc = uses_grpc;
        self.open = Some(open).filter(|open| !open.stream.has_large_buffers());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::{LARGE_MESSAGE_BYTES, wire};
    use futures_util::{Stream, StreamExt, stream};
    use predis_io::{BoxedStream, Connector, Pending};
    use predis_proto::replica::{
        CopiesReply, CopiesRequest, ReplicateRequest, SurveyReply, SurveyRequest,
        replica_server::{Replica, ReplicaServer},
    };
    use predis_raft::Accepted;
    use predis_types::limits::MAX_MESSAGE_BYTES;
    use std::{
        io,
        pin::Pin,
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
    };
    use tonic::{Request, Response, Status, Streaming, transport::Server};

    /// A replica that knows only gRPC, and echoes each message's number. On a stream, it never replies to number 13.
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
        let request = ReplicateRequest { answered_us: number, ..ReplicateRequest::default() };
        connection.send("node-2:1", Generation(generation), request.into()).await.map(|reply| reply.at_us)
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
        for (size_bytes, streams) in [(LARGE_MESSAGE_BYTES, 1), (LARGE_MESSAGE_BYTES + 1, 1), (5, 2)] {
            let mut request = super::Request::default();
            // The field's tag and length take five bytes.
            wire::begin_part(size_bytes - 5, &mut request.parts);
            request.parts.push(vec![0; size_bytes - 5].into());
            connection.send("node-2:1", Generation(0), request).await.unwrap();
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
