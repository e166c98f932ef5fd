//! Messages to one replica and its answers: one after the other on a stream, which costs less than a call for each, or
//! in calls where the replica's program knows no such stream.
//!
//! Does not know what they say, nor when there is something to say.

use super::{LARGE_BYTES, pieces};
use bytes::Bytes;
use futures_util::stream;
use predis_proto::replica::{ReplicateReply, ReplicateRequest, replica_client::ReplicaClient};
use predis_raft::{CallError, Channels, Generation, Line};
use predis_types::limits::MAX_MESSAGE_BYTES;
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::Instant};
use tonic::{Code, Response, Status, Streaming};

/// How long an answer may take, besides what the message's size and the way take.
const ANSWER: Duration = Duration::from_millis(500);

/// How fast a message is carried at least, in bytes a millisecond.
const BYTES_PER_MS: u64 = 10_000;

/// What there is to talk to one life of a node.
pub(super) struct Exchange {
    channels: Arc<Channels>,
    round_trip: Duration,
    open: Option<Open>,
    /// Whether it takes calls alone. No release does; in a simulation some do, to whom calls come twice and late.
    calls_only: bool,
}

/// A stream on which every message was answered so far.
struct Open {
    addr: String,
    /// That of this member when the stream was opened: the other side judges by it.
    generation: Generation,
    messages: mpsc::Sender<ReplicateRequest>,
    answers: Streaming<ReplicateReply>,
    takes_pieces: bool,
}

impl Exchange {
    /// Nothing is open yet; `round_trip` is the longest that is taken for granted.
    pub(super) fn new(channels: Arc<Channels>, round_trip: Duration) -> Exchange {
        Exchange { channels, round_trip, open: None, calls_only: false }
    }

    /// Sends a message to where the node is, and waits for the answer; `generation` is that of this member. `long` are
    /// the bytes of one more part, if there is one.
    pub(super) async fn ask(
        &mut self,
        addr: &str,
        generation: Generation,
        mut message: ReplicateRequest,
        mut long: Vec<Bytes>,
    ) -> Result<ReplicateReply, CallError> {
        let began = Instant::now();
        self.open.take_if(|open| open.addr != addr || open.generation != generation);
        if !long.is_empty() && !self.open.as_ref().is_some_and(|open| open.takes_pieces) {
            message.parts.push(std::mem::take(&mut long).concat().into());
        }
        let size_bytes: usize = message.parts.iter().map(Bytes::len).sum();
        let all_bytes = size_bytes + long.iter().map(Bytes::len).sum::<usize>();
        let limit = ANSWER + 4 * self.round_trip + Duration::from_millis(all_bytes as u64 / BYTES_PER_MS);
        let reply = self.ask_within(limit, (addr, generation), message, &long).await?;
        self.channels.round_trips().answered(addr, began.elapsed());
        // Both ends of a stream keep the memory that its largest message took.
        if size_bytes > LARGE_BYTES {
            self.open = None;
        }
        Ok(reply)
    }

    async fn ask_within(
        &mut self,
        limit: Duration,
        (addr, generation): (&str, Generation),
        message: ReplicateRequest,
        long: &[Bytes],
    ) -> Result<ReplicateReply, CallError> {
        // It is put back once this is answered: behind a message without an answer, answers would be taken for others.
        let (reply, open) = match self.open.take() {
            Some(mut open) => {
                let answered = async {
                    for message in pieces::cut(long).into_iter().chain([message]) {
                        // Of a stream that has ended the answers tell why.
                        let _ = open.messages.send(message).await;
                    }
                    next(&mut open.answers).await
                };
                (self.channels.answer(addr, limit, answered).await?, open)
            }
            None if self.calls_only => return self.call(addr, limit, message).await,
            None => match self.begin(addr, limit, generation, message.clone()).await {
                Err(CallError::Failed { status, .. }) if status.code() == Code::Unimplemented => {
                    self.calls_only = true;
                    return self.call(addr, limit, message).await;
                }
                begun => begun?,
            },
        };
        self.open = Some(open);
        Ok(reply)
    }

    /// Opens a stream with a message; the answer to that, too.
    async fn begin(
        &self,
        addr: &str,
        limit: Duration,
        generation: Generation,
        message: ReplicateRequest,
    ) -> Result<(ReplicateReply, Open), CallError> {
        let (messages, mut sent) = mpsc::channel(1);
        // There is room for one.
        let _ = messages.try_send(message);
        let sent = stream::poll_fn(move |cx| sent.poll_recv(cx));
        let call = |line| async move {
            let mut answers = client(line).converse(sent).await?.into_inner();
            let reply = next(&mut answers).await?;
            Ok(Response::new((reply, answers)))
        };
        let (reply, answers) = self.channels.call(addr, limit, call).await?;
        let takes_pieces = reply.takes_pieces;
        Ok((reply, Open { addr: addr.to_owned(), generation, messages, answers, takes_pieces }))
    }

    async fn call(
        &self,
        addr: &str,
        limit: Duration,
        message: ReplicateRequest,
    ) -> Result<ReplicateReply, CallError> {
        self.channels.call(addr, limit, |line| async move { client(line).replicate(message).await }).await
    }
}

async fn next(answers: &mut Streaming<ReplicateReply>) -> Result<ReplicateReply, Status> {
    answers.message().await?.ok_or_else(|| Status::unavailable("the replica ended the stream"))
}

fn client(line: Line) -> ReplicaClient<Line> {
    ReplicaClient::new(line)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{Stream, StreamExt};
    use predis_proto::replica::{
        CopiesReply, CopiesRequest, SurveyReply, SurveyRequest,
        replica_server::{Replica, ReplicaServer},
    };
    use predis_raft::{Accepted, BoxedStream, Connector, Pending};
    use std::{
        io,
        pin::Pin,
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
    };
    use tonic::{Request, transport::Server};

    /// A replica that answers with the number of the message, but never number 13.
    #[derive(Clone, Default)]
    struct Counting {
        knows_streams: bool,
        streams: Arc<AtomicUsize>,
        calls: Arc<AtomicUsize>,
    }

    fn numbered(at_us: u64) -> ReplicateReply {
        ReplicateReply { at_us, ..ReplicateReply::default() }
    }

    #[tonic::async_trait]
    impl Replica for Counting {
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
            if !self.knows_streams {
                return Err(Status::unimplemented("it takes calls alone"));
            }
            self.streams.fetch_add(1, SeqCst);
            let answers = request.into_inner().then(async |message| match message?.answered_us {
                13 => std::future::pending().await,
                number => Ok(numbered(number)),
            });
            Ok(Response::new(Box::pin(answers)))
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

    impl Connector for Counting {
        fn connect(&self, _: &str) -> Pending<'static, io::Result<BoxedStream>> {
            let (near, far) = tokio::io::duplex(64 << 10);
            let far = Accepted { stream: Box::new(far) as BoxedStream, info: () };
            // One connection, which stays open.
            let incoming = stream::iter([Ok::<_, io::Error>(far)]).chain(stream::pending());
            let replica = ReplicaServer::new(self.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let server = Server::builder().add_service(replica);
            tokio::spawn(server.serve_with_incoming(incoming));
            Box::pin(std::future::ready(Ok(Box::new(near) as BoxedStream)))
        }
    }

    async fn ask(exchange: &mut Exchange, generation: u64, number: u64) -> Result<u64, CallError> {
        say(exchange, generation, ReplicateRequest { answered_us: number, ..ReplicateRequest::default() })
            .await
    }

    async fn say(
        exchange: &mut Exchange,
        generation: u64,
        message: ReplicateRequest,
    ) -> Result<u64, CallError> {
        let asked = exchange.ask("node-2:1", Generation(generation), message, Vec::new());
        asked.await.map(|reply| reply.at_us)
    }

    #[tokio::test(start_paused = true)]
    async fn messages_share_a_stream_until_one_has_no_answer_or_this_member_is_of_another_generation() {
        let replica = Counting { knows_streams: true, ..Counting::default() };
        let mut exchange = Exchange::new(Arc::new(Channels::new(Arc::new(replica.clone()))), Duration::ZERO);
        for number in 1..4 {
            assert_eq!(ask(&mut exchange, 0, number).await.unwrap(), number);
        }
        assert_eq!(replica.streams.load(SeqCst), 1);
        ask(&mut exchange, 0, 13).await.unwrap_err();
        assert_eq!(ask(&mut exchange, 0, 14).await.unwrap(), 14, "no answer is taken for another");
        assert_eq!(replica.streams.load(SeqCst), 2);
        assert_eq!(ask(&mut exchange, 1, 15).await.unwrap(), 15);
        assert_eq!((replica.streams.load(SeqCst), replica.calls.load(SeqCst)), (3, 0));
    }

    #[tokio::test]
    async fn a_stream_ends_with_a_large_message() {
        let replica = Counting { knows_streams: true, ..Counting::default() };
        let mut exchange = Exchange::new(Arc::new(Channels::new(Arc::new(replica.clone()))), Duration::ZERO);
        for (size_bytes, streams) in [(LARGE_BYTES, 1), (LARGE_BYTES + 1, 1), (0, 2)] {
            let parts = vec![vec![0; size_bytes].into()];
            say(&mut exchange, 0, ReplicateRequest { parts, ..Default::default() }).await.unwrap();
            assert_eq!(replica.streams.load(SeqCst), streams);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_program_that_knows_no_streams_is_called() {
        let replica = Counting::default();
        let mut exchange = Exchange::new(Arc::new(Channels::new(Arc::new(replica.clone()))), Duration::ZERO);
        for number in 1..4 {
            assert_eq!(ask(&mut exchange, 0, number).await.unwrap(), number);
        }
        assert_eq!((replica.streams.load(SeqCst), replica.calls.load(SeqCst)), (0, 3));
    }
}
