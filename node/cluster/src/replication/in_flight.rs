//! Tracks the messages and segments in flight to one replica. Pure.
//!
//! A message that is large for its link is cut into segments. The replica acknowledges every message and every segment, in order.
//! That shows progress within a message of any size, and measures the link.

use super::{stream::Request, transfer::Transfer, window::Window};
use bytes::Buf;
use predis_link::Buffers;
use predis_types::planted::{self, Bug};
use std::{collections::VecDeque, mem::take, time::Duration};
use tokio::time::Instant;

const MIN_WINDOW_BYTES: usize = 32 << 10;

/// The size limit of a message is the window divided by this. It is approximate, and one large value may exceed it.
const MESSAGES_PER_WINDOW: usize = 4;
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// Segments shrink with the window, so that even a slow link acknowledges several in each round trip.
const SEGMENTS_PER_WINDOW: usize = 8;
const MAX_SEGMENT_BYTES: usize = 1 << 20;

/// The most that may be in flight without a request for a reply. The primary's logs keep it meanwhile.
const MAX_DEFERRED_BYTES: usize = 64 << 10;

/// The lowest rate at which a replica is expected to apply a message that has arrived, in bytes per millisecond.
const APPLIED_BYTES_PER_MS: u64 = 10_000;

/// What depends on the distance to the replica.
pub(super) struct Limits {
    /// The lowest size limit of a message. The first window holds [`MESSAGES_PER_WINDOW`] such messages.
    min_message_bytes: usize,
    /// The bounds of how many messages may await their replies, unless changes are waiting for the link.
    min_messages: usize,
    max_messages: usize,
    /// The queueing delay that the windows allow, in addition to half a round trip.
    slack: Duration,
    /// How long the replica may acknowledge nothing, in addition to four round trips.
    stall_timeout: Duration,
}

/// Waiting for a short round trip batches changes at no cost. The slack is generous, because a busy replica replies late however
/// small the messages are.
pub(super) const NEARBY: Limits = Limits {
    min_message_bytes: 256 << 10,
    min_messages: 1,
    max_messages: 1,
    slack: Duration::from_millis(400),
    stall_timeout: Duration::from_millis(500),
};

/// The link may be the bottleneck, and Raft shares its queue. So the slack covers only the replica's processing time.
pub(super) const REMOTE: Limits = Limits {
    min_message_bytes: 64 << 10,
    min_messages: 4,
    max_messages: 64,
    slack: Duration::from_millis(25),
    stall_timeout: Duration::from_secs(2),
};

/// How a message is sent.
pub(super) enum Body {
    /// In one request, which is empty once it has been sent.
    Whole(Request),
    Segmented(Transfer),
}

struct Message<T> {
    body: Body,
    total_bytes: usize,
    sent_bytes: usize,
    acknowledged_bytes: usize,
    /// `None` once the message has been reported as failed.
    tag: Option<T>,
}

/// A whole message or a segment that has had no reply yet.
struct SentRequest {
    size_bytes: usize,
    at: Instant,
    is_deferred: bool,
    /// The bytes in flight just after this request was sent.
    in_flight_bytes: usize,
    /// The messages that awaited their replies at that time.
    awaited_messages: usize,
}

/// The meaning of one reply.
pub(super) struct Progress<T> {
    pub(super) size_bytes: usize,
    /// For how long the sender had been waiting without a reply.
    pub(super) silence: Duration,
    /// The latency, unless it may include a deferral or a wait behind this sender's own data.
    pub(super) round_trip: Option<Duration>,
    /// Whether the request's message exceeds the window, and so delays all others.
    pub(super) is_large: bool,
    /// The tag of the message that the reply answers, unless more of its segments follow.
    pub(super) answered: Option<T>,
}

/// The sender's view of a link. Each message has a tag `T`, which is returned once, with its reply or its failure.
pub(super) struct InFlight<T> {
    limits: &'static Limits,
    /// The unanswered messages, oldest first.
    messages: VecDeque<Message<T>>,
    /// How many of them have a deferred reply. They precede all others.
    deferred_messages: usize,
    requests: VecDeque<SentRequest>,
    in_flight_bytes: usize,
    byte_window: Window,
    /// A replica may sync its disk for each message, so even small ones can queue up. Limiting them makes the batches larger.
    message_window: Window,
    /// The round trip that the cluster's timeouts allow for.
    round_trip: Duration,
    /// The lowest latency on the current stream.
    min_latency: Duration,
    /// When the last reply arrived or the wait for one began, or `None` if no reply is expected.
    waiting_since: Option<Instant>,
}

impl<T> InFlight<T> {
    pub(super) fn new(limits: &'static Limits, round_trip: Duration) -> InFlight<T> {
        let initial_messages = limits.min_messages.max(limits.max_messages / 4);
        InFlight {
            limits,
            messages: VecDeque::new(),
            deferred_messages: 0,
            requests: VecDeque::new(),
            in_flight_bytes: 0,
            byte_window: Window::new(
                MIN_WINDOW_BYTES,
                MESSAGES_PER_WINDOW * limits.min_message_bytes,
                limits.slack,
            ),
            message_window: Window::new(limits.min_messages, initial_messages, limits.slack),
            round_trip,
            min_latency: Duration::MAX,
            waiting_since: None,
        }
    }

    fn awaited_messages(&self) -> usize {
        self.messages.len() - self.deferred_messages
    }

    /// Returns true if another message could start at once. Until then, changes wait in their logs. `is_behind` says that the last
    /// message had to leave some there, so that waiting for replies would not batch them any better.
    pub(super) fn has_room(&self, is_behind: bool) -> bool {
        self.in_flight_bytes < self.byte_window.size()
            && (is_behind || self.awaited_messages() < self.message_window.size())
            && self.messages.back().is_none_or(|message| message.sent_bytes == message.total_bytes)
    }

    /// Returns the size limit for the next message.
    pub(super) fn message_bytes(&self) -> usize {
        (self.byte_window.size() / MESSAGES_PER_WINDOW)
            .clamp(self.limits.min_message_bytes, MAX_MESSAGE_BYTES)
    }

    /// Returns true if a message of this size should be cut into segments, although the replica then has to copy it.
    pub(super) fn needs_segments(&self, size_bytes: usize) -> bool {
        size_bytes > 2 * (self.byte_window.size() / MESSAGES_PER_WINDOW).min(MAX_MESSAGE_BYTES)
    }

    /// Returns true if the reply to a message of this size may be deferred. Such messages never fill the window.
    pub(super) fn may_defer(&self, size_bytes: usize) -> bool {
        self.awaited_messages() == 0
            && self.in_flight_bytes + size_bytes
                <= MAX_DEFERRED_BYTES.min(self.byte_window.size() / MESSAGES_PER_WINDOW)
    }

    /// Queues a message, which must not be empty.
    pub(super) fn push(&mut self, body: Body, tag: T) {
        let total_bytes = match &body {
            Body::Whole(request) => {
                debug_assert!(
                    !request.is_deferred || self.awaited_messages() == 0,
                    "deferred messages come first"
                );
                self.deferred_messages += usize::from(request.is_deferred);
                request.encoded.remaining()
            }
            Body::Segmented(transfer) => transfer.total_bytes(),
        };
        self.messages.push_back(Message {
            body,
            total_bytes,
            sent_bytes: 0,
            acknowledged_bytes: 0,
            tag: Some(tag),
        });
    }

    /// Returns the next request to send, if there is one and the window allows it.
    pub(super) fn next_request(&mut self, now: Instant) -> Option<Request> {
        let window_bytes = self.byte_window.size();
        let awaited_messages = self.awaited_messages();
        let unsent =
            self.messages.iter_mut().rev().take_while(|message| message.sent_bytes < message.total_bytes);
        let message = unsent.last().filter(|_| self.in_flight_bytes < window_bytes)?;
        let mut size_bytes = message.total_bytes - message.sent_bytes;
        let request = match &mut message.body {
            Body::Whole(Request { encoded, is_deferred }) => {
                Request { encoded: take::<Buffers>(encoded), is_deferred: *is_deferred }
            }
            Body::Segmented(transfer) => {
                size_bytes = size_bytes.min(window_bytes / SEGMENTS_PER_WINDOW).min(MAX_SEGMENT_BYTES);
                Request { encoded: transfer.segment(message.sent_bytes, size_bytes), is_deferred: false }
            }
        };
        message.sent_bytes += size_bytes;
        self.in_flight_bytes += size_bytes;
        let is_deferred = request.is_deferred;
        if !is_deferred {
            self.waiting_since.get_or_insert(now);
        }
        let in_flight_bytes = self.in_flight_bytes;
        self.requests.push_back(SentRequest {
            size_bytes,
            at: now,
            is_deferred,
            in_flight_bytes,
            awaited_messages,
        });
        Some(request)
    }

    /// Returns how long the link may make no progress.
    pub(super) fn stall_timeout(&self) -> Duration {
        self.limits.stall_timeout + 4 * self.round_trip
    }

    /// Returns when the next reply is overdue, or `None` if none is expected.
    pub(super) fn deadline(&self) -> Option<Instant> {
        // The deferred replies arrive only with the one that follows them.
        let message = self.messages.get(self.deferred_messages)?;
        let request = self.requests.get(self.deferred_messages)?;
        let is_last = message.acknowledged_bytes + request.size_bytes == message.total_bytes;
        let apply_ms = if is_last { message.total_bytes as u64 / APPLIED_BYTES_PER_MS } else { 0 };
        Some(self.waiting_since? + self.stall_timeout() + Duration::from_millis(apply_ms))
    }

    /// Records the reply to the oldest request, and lets the window grow up to `max_bytes`. Returns `None` if none is in flight.
    pub(super) fn acknowledge(&mut self, max_bytes: usize, now: Instant) -> Option<Progress<T>> {
        let SentRequest { size_bytes, at, is_deferred, in_flight_bytes, awaited_messages } =
            self.requests.pop_front()?;
        self.in_flight_bytes -= size_bytes;
        self.deferred_messages -= usize::from(is_deferred);
        let silence = self.waiting_since.map_or(Duration::ZERO, |since| now.duration_since(since));
        if self.requests.len() == self.deferred_messages {
            self.waiting_since = None;
        } else if !planted::active(Bug::ProgressIgnored) {
            self.waiting_since = Some(now);
        }

        let message = self.messages.front_mut()?;
        message.acknowledged_bytes += size_bytes;
        let is_complete = message.acknowledged_bytes == message.total_bytes;
        let total_bytes = message.total_bytes;
        let latency = now.duration_since(at);
        if !is_deferred {
            self.min_latency = self.min_latency.min(latency);
            // The configured round trip gives all senders on a link the same target, and stays valid if the route changes.
            let round_trip = self.round_trip.max(self.min_latency);
            self.byte_window.record(size_bytes, in_flight_bytes, latency, round_trip);
            self.byte_window.limit(max_bytes);
            if is_complete {
                self.message_window.record(1, awaited_messages, latency, round_trip);
                self.message_window.limit(self.limits.max_messages);
            }
        }
        Some(Progress {
            size_bytes,
            silence,
            round_trip: (!is_deferred && in_flight_bytes < MIN_WINDOW_BYTES).then_some(latency),
            is_large: total_bytes > self.byte_window.size(),
            answered: if is_complete { self.messages.pop_front()?.tag } else { None },
        })
    }

    /// Records that the stream has broken, and returns the tags of all unanswered messages.
    ///
    /// If `may_resume`, a message that has partly arrived is still completed on the next stream. To the replication protocol it is
    /// a delayed message: the probe that follows it finds that the replica has its content.
    pub(super) fn fail(&mut self, may_resume: bool) -> Vec<T> {
        let may_resume = may_resume && !planted::active(Bug::ProgressIgnored);
        let tags = self.messages.iter_mut().filter_map(|message| message.tag.take()).collect();
        self.messages.retain(|message| may_resume && message.acknowledged_bytes > 0);
        if let Some(message) = self.messages.front_mut() {
            message.sent_bytes = message.acknowledged_bytes;
        }
        if self.waiting_since.take().is_some() {
            self.byte_window.back_off();
        }
        self.requests.clear();
        self.deferred_messages = 0;
        self.in_flight_bytes = 0;
        self.min_latency = Duration::MAX;
        tags
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use predis_proto::replica::{ReplicateRequest, Segment};
    use prost::Message;

    const ROUND_TRIP: Duration = Duration::from_millis(200);

    fn segmented(mebibytes: usize) -> Body {
        let message = vec![Bytes::from(vec![0u8; 1 << 20]); mebibytes];
        Body::Segmented(Transfer::new(1, &ReplicateRequest::default(), message.into_iter().collect()))
    }

    fn whole(size_bytes: usize, is_deferred: bool) -> Body {
        Body::Whole(Request { encoded: Buffers::from_iter([vec![0; size_bytes].into()]), is_deferred })
    }

    fn segment(request: Request) -> Segment {
        ReplicateRequest::decode(request.encoded).unwrap().segment.unwrap()
    }

    #[test]
    fn the_largest_value_fills_a_slow_link_without_a_timeout_or_a_long_queue() {
        let wire_time = |bytes: usize| Duration::from_secs_f64(bytes as f64 / 1.25e6);
        let started = Instant::now();
        let mut now = started;
        let mut free_at = now;
        let mut replies = VecDeque::new();
        let mut link = InFlight::new(&REMOTE, ROUND_TRIP);
        link.push(segmented(512), "large");
        loop {
            while let Some(request) = link.next_request(now) {
                free_at = free_at.max(now) + wire_time(request.encoded.remaining());
                replies.push_back(free_at + ROUND_TRIP);
            }
            assert!(free_at < now + 2 * ROUND_TRIP, "a lease renewal would wait for {:?}", free_at - now);
            now = replies.pop_front().unwrap();
            assert!(now < link.deadline().unwrap());
            if link.acknowledge(usize::MAX, now).unwrap().answered.is_some() {
                break;
            }
        }
        assert!(now - started < wire_time(520 << 20));
    }

    #[test]
    fn a_transfer_resumes_after_a_failure_unless_the_replica_has_lost_it() {
        let now = Instant::now();
        let mut link = InFlight::new(&REMOTE, ROUND_TRIP);
        link.push(segmented(1), "large");
        while link.next_request(now).is_some() {}
        let arrived_bytes = link.acknowledge(usize::MAX, now).unwrap().size_bytes;
        assert_eq!(link.fail(true), ["large"]);
        assert_eq!(segment(link.next_request(now).unwrap()).offset, arrived_bytes as u64);
        assert!(!link.has_room(true));
        assert!(link.fail(false).is_empty(), "a failure is reported once");
        assert!(link.has_room(false) && link.deadline().is_none());
    }

    #[test]
    fn within_a_region_only_full_messages_follow_an_unanswered_one() {
        let now = Instant::now();
        let mut link = InFlight::new(&NEARBY, Duration::ZERO);
        let size_bytes = link.message_bytes();
        assert!(!link.needs_segments(size_bytes * 3 / 2));
        for _ in 0..MESSAGES_PER_WINDOW {
            assert!(link.has_room(true));
            link.push(whole(size_bytes, false), ());
            link.next_request(now).unwrap();
            assert!(!link.has_room(false));
        }
        assert!(!link.has_room(true));
        while link.acknowledge(usize::MAX, now + Duration::from_millis(90)).is_some() {}
        assert!(link.has_room(false) && link.message_bytes() >= 2 * size_bytes);
    }

    #[test]
    fn a_deferred_reply_is_neither_awaited_nor_measured() {
        let began = Instant::now();
        let mut link = InFlight::new(&NEARBY, Duration::ZERO);
        assert!(!link.may_defer(MAX_DEFERRED_BYTES + 1));
        for tag in 0..3 {
            assert!(link.has_room(false) && link.may_defer(100));
            link.push(whole(100, true), tag);
            assert!(link.next_request(began).unwrap().is_deferred && link.deadline().is_none());
        }
        let asked_at = began + Duration::from_secs(9);
        link.push(whole(100, false), 3);
        link.next_request(asked_at).unwrap();
        assert!(!link.may_defer(100));
        for tag in 0..4 {
            assert_eq!(link.deadline(), Some(asked_at + NEARBY.stall_timeout));
            let Progress { answered, round_trip, .. } = link.acknowledge(usize::MAX, asked_at).unwrap();
            assert_eq!((answered, round_trip), (Some(tag), (tag == 3).then_some(Duration::ZERO)));
        }
        assert_eq!(link.deadline(), None);
    }
}
