//! The subscribers of one channel or pattern on this node, and the encoding of a message that they share.

use super::SubscriptionKind;
use crate::clients::pushes::{CHUNK_BYTES, Log, SharedMemory, Span};
use crate::clients::session::{ListenerKind, Session};
use bytes::{Bytes, BytesMut};
use predis_resp::{Protocol, encode_bulk, encode_bulk_head};
use smallvec::SmallVec;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// The subscribers of one channel or pattern.
#[derive(Default)]
pub(super) struct Audience {
    /// The subscribed sessions, by client id.
    pub(super) sessions: BTreeMap<u64, Arc<Session>>,
    resp2_log: Log,
    resp3_log: Log,
}

/// An audience that a published message goes to.
pub(super) struct Recipient<'a> {
    pub(super) kind: SubscriptionKind,
    /// The pattern that matched, if the audience is that of a pattern.
    pub(super) pattern: Option<&'a Bytes>,
    pub(super) audience: &'a mut Audience,
}

/// A published message.
pub(super) struct Message<'a> {
    pub(super) channel: &'a Bytes,
    pub(super) payload: &'a Bytes,
    /// Whether this is another node's keyspace notification. A Redis Cluster client subscribes on each node, and does not get it.
    pub(super) is_remote_notification: bool,
    /// The version of this node's subscriptions that the publishing node had seen.
    pub(super) seen_version: u64,
}

/// An encoded message: one span, or a header, a shared payload and a line end.
type Encoded = SmallVec<Span, 3>;

impl Message<'_> {
    /// Queues the message for all subscribers of `recipients`, and returns their number.
    pub(super) fn deliver(&self, recipients: &mut [Recipient<'_>], memory: &SharedMemory) -> u64 {
        let payload = self.should_share_payload(recipients).then(|| Span::of_payload(self.payload, memory));
        let mut deliveries = 0;
        for Recipient { kind, pattern, audience } in recipients {
            let Audience { sessions, resp2_log, resp3_log } = audience;
            let mut in_resp2 = None;
            let mut in_resp3 = None;
            for session in sessions.values().filter(|session| !session.may_have_received(self.seen_version)) {
                if self.is_remote_notification
                    && session.listener != ListenerKind::Proxy
                    && !session.is_from_smart_client.load(Relaxed)
                {
                    continue;
                }
                let protocol = session.protocol();
                let (encoded, log) = match protocol {
                    Protocol::Resp2 => (&mut in_resp2, &mut *resp2_log),
                    Protocol::Resp3 => (&mut in_resp3, &mut *resp3_log),
                };
                let encoded: &Encoded = encoded.get_or_insert_with(|| {
                    let header = Header { protocol, kind: *kind, pattern: *pattern };
                    self.encode(&header, payload.as_ref(), log, memory)
                });
                session.push_shared_message(encoded);
                deliveries += 1;
            }
        }
        deliveries
    }

    /// Returns true if the payload should be stored once for all recipients, instead of in the log of each. That takes two more
    /// spans in each subscriber's queue, so it does not pay for a small payload.
    fn should_share_payload(&self, recipients: &[Recipient<'_>]) -> bool {
        let Some(further_copies) = recipients.len().checked_sub(1) else { return false };
        let subscribers: usize = recipients.iter().map(|recipient| recipient.audience.sessions.len()).sum();
        self.payload.len() >= CHUNK_BYTES
            || further_copies * self.payload.len() > subscribers * 2 * size_of::<Span>()
    }

    /// Appends the message to `log`, without the payload if `shared_payload` has it.
    fn encode(
        &self,
        header: &Header<'_>,
        shared_payload: Option<&Span>,
        log: &mut Log,
        memory: &SharedMemory,
    ) -> Encoded {
        let Some(payload) = shared_payload else {
            return SmallVec::from([log.append(Some(memory), |out| {
                header.encode(self.channel, self.payload.len(), out);
                encode_bulk(self.payload, out);
            })]);
        };
        let head = log.append(Some(memory), |out| {
            header.encode(self.channel, 0, out);
            encode_bulk_head(self.payload.len(), out);
        });
        let line_end = log.append(Some(memory), |out| out.extend_from_slice(b"\r\n"));
        SmallVec::from([head, payload.clone(), line_end])
    }
}

/// What precedes the channel in an encoded message.
struct Header<'a> {
    protocol: Protocol,
    kind: SubscriptionKind,
    pattern: Option<&'a Bytes>,
}

impl Header<'_> {
    /// An upper bound on the encoded size of a message, without its pattern, channel and payload.
    const FRAMING_BYTES: usize = 96;

    /// Writes a message up to its payload, and reserves `payload_bytes` more, so that the log grows at most once.
    fn encode(&self, channel: &[u8], payload_bytes: usize, out: &mut BytesMut) {
        out.reserve(
            Header::FRAMING_BYTES + self.pattern.map_or(0, Bytes::len) + channel.len() + payload_bytes,
        );
        out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*",
            Protocol::Resp3 => b">",
        });
        out.extend_from_slice(match self.kind {
            SubscriptionKind::Channel => &b"3\r\n$7\r\nmessage\r\n"[..],
            SubscriptionKind::Pattern => b"4\r\n$8\r\npmessage\r\n",
            SubscriptionKind::Sharded => b"3\r\n$8\r\nsmessage\r\n",
        });
        if let Some(pattern) = self.pattern {
            encode_bulk(pattern, out);
        }
        encode_bulk(channel, out);
    }
}
