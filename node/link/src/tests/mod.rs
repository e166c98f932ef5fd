//! Tests both ends of a link against each other, over pipes.

mod fuzz;

use crate::{AcceptedLink, Buffers, Kind, Link, PREFACE, is_link};
use bytes::Bytes;
use predis_io::{BoxedStream, Connector, Pending};
use predis_raft::{CallError, Channels, Generation};
use std::{io, sync::Arc, time::Duration};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tonic::{Code, Status};

const GENERATION: Generation = Generation(7);

/// Connects to a new task that runs this function.
struct Server<F>(F);

impl<F, R> Connector for Server<F>
where
    F: Fn(BoxedStream) -> R + Send + Sync + 'static,
    R: Future<Output = ()> + Send + 'static,
{
    fn connect(&self, _: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let (near, far) = duplex(1000);
        tokio::spawn((self.0)(Box::new(far)));
        Box::pin(std::future::ready(Ok(Box::new(near) as BoxedStream)))
    }
}

async fn open(server: impl Connector) -> Result<Option<Link>, CallError> {
    Link::open(&Channels::new(Arc::new(server)), "node:1", GENERATION, Duration::from_secs(1)).await
}

async fn accept(stream: BoxedStream) -> AcceptedLink {
    let (is_link, stream) = is_link(stream).await.unwrap();
    assert!(is_link);
    let (mut link, generation) = AcceptedLink::accept(stream).await.unwrap();
    assert_eq!(generation, GENERATION);
    link.reply(&()).await.unwrap();
    link
}

/// Echoes each payload, and rejects an empty one.
async fn echo(stream: BoxedStream) {
    let mut link = accept(stream).await;
    while let Ok(frame) = link.next().await {
        if frame.payload.is_empty() {
            let status = Status::with_metadata(Code::NotFound, "empty", Generation(9).to_headers());
            return link.reject(&status).await;
        }
        if frame.kind == Kind::DeferredReplicate {
            link.defer_reply(&frame.payload).await.unwrap();
        } else {
            link.reply(&frame.payload).await.unwrap();
        }
    }
}

fn send(link: &mut Link, payload: &Bytes) {
    link.send(Kind::Relay, Buffers::from_iter([payload.clone()]));
}

#[tokio::test(start_paused = true)]
async fn requests_that_exceed_the_connections_buffers_get_their_replies_in_order() {
    let mut link = open(Server(echo)).await.unwrap().unwrap();
    let payloads = [1, 300_000, 3, 9 << 20, 5000].map(|len| Bytes::from(vec![len as u8; len]));
    payloads.iter().for_each(|payload| send(&mut link, payload));
    for payload in payloads {
        // A cancelled wait must lose nothing.
        let reply = match futures_util::FutureExt::now_or_never(link.reply::<Bytes>()) {
            Some(reply) => reply,
            None => link.reply().await,
        };
        assert!(reply.unwrap() == payload);
    }
    assert!(!link.has_ended());
}

#[tokio::test(start_paused = true)]
async fn deferred_replies_wait_for_another_reply_unless_they_pile_up() {
    let mut link = open(Server(echo)).await.unwrap().unwrap();
    let payload = Bytes::from(vec![1; 40_000]);
    for last_kind in [Kind::Relay, Kind::DeferredReplicate] {
        for _ in 0..2 {
            link.send(Kind::DeferredReplicate, Buffers::from_iter([payload.clone()]));
        }
        tokio::time::timeout(Duration::from_secs(60), link.reply::<Bytes>()).await.unwrap_err();
        link.send(last_kind, Buffers::from_iter([Bytes::from("last")]));
        for expected in [&payload[..], &payload[..], b"last"] {
            assert_eq!(link.reply::<Bytes>().await.unwrap(), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_arrives_although_more_requests_follow() {
    let mut link = open(Server(echo)).await.unwrap().unwrap();
    send(&mut link, &Bytes::new());
    send(&mut link, &vec![0; 100_000].into());
    let status = link.reply::<Bytes>().await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::NotFound, "empty"));
    assert_eq!(Generation::from_headers(status.metadata()), Generation(9));
}

#[tokio::test(start_paused = true)]
async fn a_link_that_was_closed_while_idle_is_noticed_before_it_is_used() {
    let mut link = open(Server(|stream| async { drop(accept(stream).await) })).await.unwrap().unwrap();
    assert!(link.has_ended());
}

#[tokio::test(start_paused = true)]
async fn another_protocol_is_told_from_silence() {
    for answer in
        [&b""[..], b"\0\0\0\x04", b"HTTP/1.1 400 Bad Request\r\n\r\n", b"#predis member link 2\r\n\r\n"]
    {
        let server = Server(move |mut stream: BoxedStream| async move {
            stream.write_all(answer).await.unwrap();
            if !answer.is_empty() {
                stream.read_to_end(&mut Vec::new()).await.unwrap();
            }
        });
        assert!(open(server).await.unwrap().is_none());
    }
    let silent =
        Server(|mut stream: BoxedStream| async move { drop(stream.read_to_end(&mut Vec::new()).await) });
    assert!(matches!(open(silent).await, Err(CallError::TimedOut { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_or_incomplete_preface_is_rejected() {
    for preface in [&PREFACE[..10], &[b'#'; 40]] {
        let (mut near, far) = duplex(1000);
        near.write_all(preface).await.unwrap();
        assert_eq!(AcceptedLink::accept(Box::new(far)).await.err().unwrap().code(), Code::InvalidArgument);
        assert_eq!(near.read(&mut [0]).await.unwrap(), 0);
    }
}
