//! What an operation keeps while it may still be undone.

use super::EffectSink;
use crate::partitions::LockSet;
use bytes::Bytes;
use predis_shard::{Event, UndoLog};
use predis_types::TenantId;

/// The state of an operation that may still be undone.
#[derive(Default)]
pub(crate) struct Tentative {
    pub(crate) undo: UndoLog,
    pub(crate) outbox: Outbox,
    /// What transactions have locked in a script's slot. They can add nothing while the script occupies the partition.
    pub(crate) foreign_locks: LockSet,
    /// Whether the operation starts although its declared keys are locked. It must be a single script, because only a script's calls
    /// are checked against `foreign_locks`.
    pub(crate) starts_despite_locks: bool,
}

/// Published messages and keyspace notifications, which wait until their script can no longer be undone.
#[derive(Default)]
pub struct Outbox {
    messages: Vec<Message>,
    pub(crate) size_bytes: usize,
}

enum Message {
    Published { is_sharded: bool, channel: Bytes, payload: Bytes },
    Notification { class: u8, name: &'static str, key: Bytes },
}

impl Outbox {
    pub(crate) fn add_published(&mut self, is_sharded: bool, channel: Bytes, payload: Bytes) {
        self.size_bytes += size_of::<Message>() + channel.len() + payload.len();
        self.messages.push(Message::Published { is_sharded, channel, payload });
    }

    pub(crate) fn add_events(&mut self, events: &[Event<'_>]) {
        for &Event { class, name, key } in events {
            self.size_bytes += size_of::<Message>() + key.len();
            self.messages.push(Message::Notification { class, name, key: Bytes::copy_from_slice(key) });
        }
    }

    /// Returns true if there is a message that is not a keyspace notification.
    pub fn has_published(&self) -> bool {
        self.messages.iter().any(|message| matches!(message, Message::Published { .. }))
    }

    /// Moves the messages of `later` to the end.
    pub(crate) fn append(&mut self, later: &mut Outbox) {
        self.size_bytes += std::mem::take(&mut later.size_bytes);
        self.messages.append(&mut later.messages);
    }

    /// Sends the messages, in the order in which they were added.
    #[inline]
    pub(crate) fn send(&self, sink: &dyn EffectSink, tenant: TenantId) {
        for message in &self.messages {
            match message {
                Message::Published { is_sharded, channel, payload } => {
                    sink.publish(tenant, *is_sharded, channel, payload);
                }
                Message::Notification { class, name, key } => {
                    sink.events(tenant, &[Event { class: *class, name, key }]);
                }
            }
        }
    }
}
