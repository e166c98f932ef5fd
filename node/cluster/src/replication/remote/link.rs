//! Tracks the messages and segments in flight to one replica. Pure.
//!
//! The replica acknowledges every segment, in order. That shows progress within a message of any size, and measures the link.

use super::{transfer::Transfer, window::Window};
use crate::replication::REMOTE_MESSAGE_BYTES;
use predis_proto::replica::ReplicateRequest;
use predis_types::planted::{self, Bug};
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

const MIN_WINDOW_BYTES: usize = 32 << 10;
const INITIAL_WINDOW_BYTES: usize = 256 << 10;
const MIN_WINDOW_MESSAGES: usize = 4;
const MAX_WINDOW_MESSAGES: usize = 64;

/// Segments shrink with the window, so that even a slow link acknowledges several in each round trip.
const SEGMENTS_PER_WINDOW: usize = 8;
const MAX_SEGMENT_BYTES: usize = 1 << 20;

/// The lowest size limit of a message. It leaves space for pages beside the heartbeats of many partitions.
const MIN_MESSAGE_BYTES: usize = 64 << 10;

/// How long the replica may acknowledge nothing, in addition to four round trips.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The lowest rate at which a replica is expected to apply a message that has arrived, in bytes per millisecond.
const APPLIED_BYTES_PER_MS: u64 = 10_000;

struct Message<T> {
    transfer: Transfer,
    /// `None` once the message has been reported as failed.
    tag: Option<T>,
}

struct SentSegment {
    size_bytes: usize,
    at: Instant,
    /// The bytes in flight just after this segment was sent.
    in_flight_bytes: usize,
    /// The messages in flight at that time.
    in_flight_messages: usize,
}

/// The meaning of one reply.
pub(super) struct Progress<T> {
    pub(super) size_bytes: usize,
    pub(super) latency: Duration,
    /// Whether the latency may include a wait behind this sender's own data, so that it overstates the round trip.
    pub(super) was_queued: bool,
    /// Whether the segment's message exceeds the window, and so delays all others.
    pub(super) is_large: bool,
    /// The tag of the message that the reply answers, if it was for a last segment.
    pub(super) answered: Option<T>,
}

/// The sending side of a link. Each message has a tag `T`, which is returned once, with its reply or its failure.
pub(super) struct Link<T> {
    /// The unanswered messages, oldest first. Only the last can have unsent bytes.
    messages: VecDeque<Message<T>>,
    segments: VecDeque<SentSegment>,
    in_flight_bytes: usize,
    byte_window: Window,
    /// A replica may sync its disk for each message, so even small ones can queue up. Limiting them makes the batches larger.
    message_window: Window,
    /// The round trip that the cluster's timeouts allow for.
    round_trip: Duration,
    /// The lowest latency on the current stream.
    min_latency: Duration,
    /// When the last reply arrived, or the link stopped being idle.
    progress_at: Instant,
}

impl<T> Link<T> {
    pub(super) fn new(round_trip: Duration, now: Instant) -> Link<T> {
        Link {
            messages: VecDeque::new(),
            segments: VecDeque::new(),
            in_flight_bytes: 0,
            byte_window: Window::new(MIN_WINDOW_BYTES, INITIAL_WINDOW_BYTES),
            message_window: Window::new(MIN_WINDOW_MESSAGES, MAX_WINDOW_MESSAGES / 4),
            round_trip,
            min_latency: Duration::MAX,
            progress_at: now,
        }
    }

    /// Returns true if another message could start at once. Until then, changes wait in their logs.
    pub(super) fn has_room(&self) -> bool {
        self.in_flight_bytes < self.byte_window.size()
            && self.messages.len() < self.message_window.size()
            && self.messages.back().is_none_or(|message| message.transfer.unsent_bytes() == 0)
    }

    /// Returns the size limit for the next message.
    pub(super) fn message_bytes(&self) -> usize {
        (self.byte_window.size() / MIN_WINDOW_MESSAGES).clamp(MIN_MESSAGE_BYTES, REMOTE_MESSAGE_BYTES)
    }

    pub(super) fn push(&mut self, transfer: Transfer, tag: T) {
        debug_assert!(self.has_room(), "a message must wait until the previous one has been sent");
        self.messages.push_back(Message { transfer, tag: Some(tag) });
    }

    /// Returns the next segment to send, if there is one and the window allows it.
    pub(super) fn next_segment(&mut self, now: Instant) -> Option<ReplicateRequest> {
        let window_bytes = self.byte_window.size();
        let in_flight_messages = self.messages.len();
        let transfer = &mut self.messages.back_mut()?.transfer;
        let size_bytes =
            transfer.unsent_bytes().min(window_bytes / SEGMENTS_PER_WINDOW).min(MAX_SEGMENT_BYTES);
        if size_bytes == 0 || self.in_flight_bytes >= window_bytes {
            return None;
        }
        if self.segments.is_empty() {
            self.progress_at = now;
        }
        self.in_flight_bytes += size_bytes;
        let in_flight_bytes = self.in_flight_bytes;
        self.segments.push_back(SentSegment { size_bytes, at: now, in_flight_bytes, in_flight_messages });
        Some(transfer.next_segment(size_bytes))
    }

    /// Returns how long the link may make no progress.
    pub(super) fn stall_timeout(&self) -> Duration {
        STALL_TIMEOUT + 4 * self.round_trip
    }

    /// Returns when the next reply is overdue, or `None` if none is expected.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let transfer = &self.messages.front()?.transfer;
        let is_last = transfer.acknowledged_bytes + self.segments.front()?.size_bytes == transfer.total_bytes;
        let apply_ms = if is_last { transfer.total_bytes as u64 / APPLIED_BYTES_PER_MS } else { 0 };
        Some(self.progress_at + self.stall_timeout() + Duration::from_millis(apply_ms))
    }

    /// Records the reply to the oldest segment, and lets the window grow up to `max_bytes`. Returns `None` if none is in flight.
    pub(super) fn acknowledge(&mut self, max_bytes: usize, now: Instant) -> Option<Progress<T>> {
        let SentSegment { size_bytes, at, in_flight_bytes, in_flight_messages } =
            self.segments.pop_front()?;
        let latency = now.duration_since(at);
        if !planted::active(Bug::ProgressIgnored) {
            self.progress_at = now;
        }
        self.in_flight_bytes -= size_bytes;
        self.min_latency = self.min_latency.min(latency);
        // The configured round trip gives all senders on a link the same target, and stays valid if the route changes.
        let round_trip = self.round_trip.max(self.min_latency);
        self.byte_window.record(size_bytes, in_flight_bytes, latency, round_trip);
        self.byte_window.limit(max_bytes);

        let transfer = &mut self.messages.front_mut()?.transfer;
        transfer.acknowledged_bytes += size_bytes;
        let is_large = transfer.total_bytes > self.byte_window.size();
        let mut answered = None;
        if transfer.acknowledged_bytes == transfer.total_bytes {
            self.message_window.record(1, in_flight_messages, latency, round_trip);
            self.message_window.limit(MAX_WINDOW_MESSAGES);
            answered = self.messages.pop_front()?.tag;
        }
        Some(Progress {
            size_bytes,
            latency,
            was_queued: in_flight_bytes >= MIN_WINDOW_BYTES,
            is_large,
            answered,
        })
    }

    /// Records that the stream has broken, and returns the tags of all unanswered messages.
    ///
    /// If `may_resume`, a message that has partly arrived is still completed on the next stream. To the replication protocol it is
    /// a delayed message: the probe that follows it finds that the replica has its content.
    pub(super) fn fail(&mut self, may_resume: bool) -> Vec<T> {
        let may_resume = may_resume && !planted::active(Bug::ProgressIgnored);
        let tags = self.messages.iter_mut().filter_map(|message| message.tag.take()).collect();
        self.messages.retain(|message| may_resume && message.transfer.acknowledged_bytes > 0);
        if let Some(Message { transfer, .. }) = self.messages.front_mut() {
            transfer.sent_bytes = transfer.acknowledged_bytes;
        }
        self.segments.clear();
        self.in_flight_bytes = 0;
        self.min_latency = Duration::MAX;
        self.byte_window.back_off();
        tags
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::request::Request;
    use bytes::Bytes;

    const ROUND_TRIP: Duration = Duration::from_millis(200);

    fn transfer(mebibytes: usize) -> Transfer {
        let long_part = vec![Bytes::from(vec![0u8; 1 << 20]); mebibytes];
        Transfer::new(1, Request { long_part, ..Request::default() })
    }

    #[test]
    fn the_largest_value_fills_a_slow_link_without_a_timeout_or_a_long_queue() {
        let wire_time = |bytes: usize| Duration::from_secs_f64(bytes as f64 / 1.25e6);
        let started = Instant::now();
        let mut now = started;
        let mut free_at = now;
        let mut replies = VecDeque::new();
        let mut link = Link::new(ROUND_TRIP, now);
        link.push(transfer(512), "large");
        loop {
            while let Some(request) = link.next_segment(now) {
                free_at = free_at.max(now) + wire_time(request.segment.unwrap().data.len());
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
        let mut link = Link::new(ROUND_TRIP, now);
        link.push(transfer(1), "large");
        while link.next_segment(now).is_some() {}
        let arrived_bytes = link.acknowledge(usize::MAX, now).unwrap().size_bytes;
        assert_eq!(link.fail(true), ["large"]);
        assert_eq!(link.next_segment(now).unwrap().segment.unwrap().offset, arrived_bytes as u64);
        assert!(!link.has_room());
        assert!(link.fail(false).is_empty(), "a failure is reported once");
        assert!(link.has_room() && link.deadline().is_none());
    }
}
