//! Tests of shared messages, from PUBLISH to the bytes that a connection would write.

use super::*;
use crate::clients::client_limits::ClientLimits;
use crate::clients::session::{ListenerKind, Session};
use crate::cluster::cluster_bus::bus_message;
use crate::pubsub::channels::{Channels, SubscriptionKind};
use bytes::{Bytes, BytesMut};
use predis_proto::replica::{Note, Topic};
use predis_types::TenantId;
use std::sync::Arc;

fn subscriber(
    channels: &Channels,
    id: u64,
    protocol: Protocol,
    kind: SubscriptionKind,
    name: &str,
) -> Arc<Session> {
    let addr = ([127, 0, 0, 1], 1).into();
    let session = Arc::new(Session::new(id, ListenerKind::Cluster, addr, addr, 0));
    session.set_protocol(protocol);
    assert!(channels.subscribe(&session, kind, &[Bytes::from(name.to_owned())]).is_ok());
    received(&session);
    session
}

fn message(channel: &'static str, payload: &Bytes) -> Note {
    bus_message(TenantId::default(), Topic::Publish, &[channel.into(), payload.clone()])
}

/// Returns the bytes of a piece, and checks that the connection's own copy of them is small.
fn flatten(piece: &ReplyBuffer) -> Vec<u8> {
    assert!(piece.bytes.len() <= PIECE_BYTES);
    let mut bytes = piece.bytes.to_vec();
    for long in piece.long.iter().rev() {
        bytes.splice(long.at..long.at, long.bytes.iter().copied());
    }
    bytes
}

/// Takes one whole delivery from a session.
fn received(session: &Session) -> Vec<u8> {
    let mut bytes = Vec::new();
    loop {
        let mut piece = ReplyBuffer::default();
        let has_more = session.take_pushes(&mut piece);
        bytes.extend(flatten(&piece));
        if !has_more {
            return bytes;
        }
    }
}

#[test]
fn every_kind_of_subscriber_receives_the_plain_encoding() {
    use SubscriptionKind::{Channel, Pattern, Sharded};
    for (kind, name, words) in [
        (Channel, "news", &["message", "news"][..]),
        (Pattern, "n*", &["pmessage", "n*", "news"]),
        (Sharded, "news", &["smessage", "news"]),
    ] {
        let channels = Channels::default();
        let protocols = [Protocol::Resp2, Protocol::Resp3];
        let sessions = protocols.map(|protocol| subscriber(&channels, protocol as u64, protocol, kind, name));
        let other = subscriber(&channels, 9, Protocol::Resp2, Pattern, "*s");
        let mut expected = protocols.map(|_| BytesMut::new());
        for len in [0, 1, 100, 5000, CHUNK_BYTES - 1, CHUNK_BYTES, 7, LONG_BYTES, LONG_BYTES + 1, 9000] {
            let payload: Bytes = (0..len).map(|index| (index % 251) as u8).collect();
            let deliveries =
                channels.deliver(&Note { is_sharded: kind == Sharded, ..message("news", &payload) });
            assert_eq!(deliveries, if kind == Sharded { 2 } else { 3 });
            let push =
                Reply::Push(words.iter().copied().map(Reply::text).chain([Reply::Bulk(payload)]).collect());
            protocols.iter().zip(&mut expected).for_each(|(protocol, out)| push.encode(*protocol, out));
        }
        for (session, expected) in sessions.iter().zip(&expected) {
            assert!(received(session) == expected[..], "{kind:?}");
        }
        other.discard_pushes();
        assert_eq!(channels.message_memory.used_bytes(), 0);
    }
}

#[test]
fn stalled_subscribers_share_small_and_large_messages() {
    const PUBLISHED_BYTES: usize = 500_000;
    for len in [100, 5000, 100_000] {
        let channels = Channels::default();
        let subscribe = |id| subscriber(&channels, id, Protocol::Resp2, SubscriptionKind::Channel, "news");
        let sessions: Vec<_> = (0..100).map(subscribe).collect();
        for _ in 0..PUBLISHED_BYTES / len {
            channels.deliver(&message("news", &vec![b'x'; len].into()));
        }
        let own_bytes: u64 = sessions.iter().map(|session| session.memory().buffer_bytes).sum();
        let total_bytes = (channels.message_memory.used_bytes() + own_bytes) as usize;
        assert!((PUBLISHED_BYTES..2 * PUBLISHED_BYTES).contains(&total_bytes), "{len}: {total_bytes}");
    }
}

#[test]
fn different_patterns_share_a_payload() {
    let channels = Channels::default();
    let subscribe =
        |id| subscriber(&channels, id, Protocol::Resp3, SubscriptionKind::Pattern, &format!("[n{id}]*"));
    let _sessions: Vec<_> = (0..20).map(subscribe).collect();
    assert_eq!(channels.deliver(&message("news", &vec![b'x'; 5000].into())), 20);
    assert!((5000..7000).contains(&channels.message_memory.used_bytes()));
}

#[test]
fn a_delivery_ends_with_the_messages_that_were_queued_when_it_began() {
    let mut queue = PushQueue::default();
    queue.push_reply(&Reply::bulk(vec![b'x'; PIECE_BYTES]), Protocol::Resp2);
    assert!(queue.take_piece(&mut ReplyBuffer::default()));
    queue.push_reply(&Reply::ok(), Protocol::Resp2);
    assert_eq!(queue.waiting_bytes(), 5);
    let mut last = ReplyBuffer::default();
    assert!(!queue.take_piece(&mut last));
    assert_eq!(last.bytes, "xxxxxxxx\r\n");
    assert_eq!(queue.size_bytes(), 5);
}

#[test]
fn the_total_limit_counts_a_shared_message_once() {
    let channels = Channels::default();
    let subscribe = |id, name| subscriber(&channels, id, Protocol::Resp2, SubscriptionKind::Channel, name);
    let mut sessions: Vec<_> = (0..10).map(|id| subscribe(id, "many")).collect();
    sessions.extend([subscribe(10, "two"), subscribe(11, "two")]);
    channels.deliver(&message("many", &vec![b'x'; 100_000].into()));
    channels.deliver(&message("two", &vec![b'x'; 200_000].into()));
    let limits = ClientLimits::default();
    let killed_at = |limit_bytes| {
        limits.evict_largest(&sessions.iter().collect::<Vec<_>>(), &channels.message_memory, limit_bytes);
        sessions.iter().filter(|session| session.is_killed()).map(|session| session.id).collect::<Vec<_>>()
    };
    assert!(killed_at(310_000).is_empty());
    assert_eq!(killed_at(290_000), [10, 11], "the message is only freed with its last subscriber");
}
