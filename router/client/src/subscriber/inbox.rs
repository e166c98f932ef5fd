//! The events that a subscriber has received and the application has not read yet.
//!
//! The connection is always read, so that a slow application does not look like a dead node. The inbox bounds the memory instead.

use super::Event;
use predis_types::lock;
use std::{
    collections::VecDeque,
    sync::Mutex,
    task::{Context, Poll, Waker},
};

/// While the waiting events are larger than this, new ones are replaced with one [`Event::Gap`].
const MAX_BYTES: usize = 32 << 20;

#[derive(Default)]
pub(super) struct Inbox(Mutex<State>);

#[derive(Default)]
struct State {
    events: VecDeque<Event>,
    size_bytes: usize,
    reader: Option<Waker>,
}

fn size_bytes(event: &Event) -> usize {
    match event {
        Event::Message(message) => size_of::<Event>() + message.channel.len() + message.payload.len(),
        Event::Disconnected(_) | Event::Gap => size_of::<Event>(),
    }
}

impl Inbox {
    pub(super) fn push(&self, event: Event) {
        let mut state = lock(&self.0);
        let event = if state.size_bytes > MAX_BYTES { Event::Gap } else { event };
        // A gap that has not been read yet covers everything that is missed until the next event.
        if event == Event::Gap && state.events.back() == Some(&Event::Gap) {
            return;
        }
        state.size_bytes += size_bytes(&event);
        state.events.push_back(event);
        let reader = state.reader.take();
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    pub(super) fn poll_pop(&self, cx: &Context<'_>) -> Poll<Event> {
        let mut state = lock(&self.0);
        let Some(event) = state.events.pop_front() else {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        state.size_bytes -= size_bytes(&event);
        Poll::Ready(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Message, Topic};

    #[test]
    fn one_gap_replaces_the_messages_that_do_not_fit() {
        let message = |payload_bytes| {
            let payload = vec![0; payload_bytes].into();
            Event::Message(Message { topic: Topic::channel("a"), channel: "a".into(), payload })
        };
        let inbox = Inbox::default();
        let pop = || inbox.poll_pop(&Context::from_waker(Waker::noop()));
        [MAX_BYTES, 1, 2].into_iter().for_each(|payload_bytes| inbox.push(message(payload_bytes)));
        assert!(pop() == Poll::Ready(message(MAX_BYTES)));
        inbox.push(message(3));
        assert_eq!([pop(), pop(), pop()], [Poll::Ready(Event::Gap), Poll::Ready(message(3)), Poll::Pending]);
    }
}
