//! Collects the effects of an operation for their consumers: the counters, the partition's replication stream, and the
//! [`EffectSink`].
//!
//! An effect is one modification of a shard, such as setting or deleting a key. Effects are collected and delivered under
//! the partition's lock, so consumers receive a partition's effects in the order in which they happened. The content of an
//! effect is copied only if a consumer needs it.

use super::Tentative;
use bytes::Bytes;
use predis_changes::ChangeEncoder;
use predis_resp::CommandId;
use predis_shard::{DeleteReason, Effect, Effects, Event, Journal, MissCost, UndoLog};
use predis_types::{Epoch, PartitionId, TenantId};
use std::{
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// Receives the effects of every shard of a node. The server implements it for client-side caching, keyspace notifications
/// and messages that operations publish.
///
/// The methods are called while a partition is locked, so they must not block.
pub trait EffectSink: Send + Sync + 'static {
    /// Reports the effects of one operation on a tenant's keys, in order. `effects` is never empty.
    ///
    /// `epoch` is the epoch of the partition's shard. `writer` is the tracking ID of the client that caused the effects, if
    /// that client uses client-side caching.
    fn effects(
        &self,
        partition: PartitionId,
        epoch: Epoch,
        tenant: TenantId,
        effects: &Effects,
        writer: Option<u64>,
    );

    /// Reports that a client that uses client-side caching has read a key, whether or not the key exists.
    fn key_read(&self, _partition: PartitionId, _tenant: TenantId, _key: &[u8], _client: u64) {}

    /// Reports that a client has flushed the tenant's keys in a partition, even if there were none.
    fn flushed(&self, _partition: PartitionId, _tenant: TenantId) {}

    /// Returns true if the sink wants keyspace notifications for the tenant.
    fn wants_notifications(&self, _tenant: TenantId) -> bool {
        false
    }

    /// Delivers keyspace notifications for the tenant.
    fn events(&self, _tenant: TenantId, _events: &[Event<'_>]) {}

    /// Publishes a message. Returns the number of subscribers on all nodes that receive it.
    fn publish(&self, _tenant: TenantId, _is_sharded: bool, _channel: &Bytes, _message: &Bytes) -> u64 {
        0
    }

    /// Returns what [`EffectSink::publish`] would return now.
    fn subscriber_count(&self, _tenant: TenantId, _is_sharded: bool, _channel: &Bytes) -> u64 {
        0
    }

    /// Returns true if another node's queue of messages has reached the size at which publishers wait.
    fn is_congested(&self) -> bool {
        false
    }

    /// Waits while [`EffectSink::is_congested`] holds. No partition is locked meanwhile.
    fn wait_while_congested(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(std::future::ready(()))
    }

    /// Returns true if the sink currently needs effects. Otherwise operations can skip recording them.
    fn is_listening(&self) -> bool {
        true
    }

    /// Reports that this node no longer has the partition's primary shard, so any key of the partition may have changed.
    fn shard_dropped(&self, _partition: PartitionId) {}
}

/// The names under which effects are counted.
const KIND_NAMES: [&str; 7] = ["set", "write", "expire", "deleted", "expired", "evicted", "flush"];

/// Returns the index of an effect's kind in [`KIND_NAMES`].
fn kind_index(effect: &Effect<&[u8]>) -> usize {
    match effect {
        Effect::Set { .. } | Effect::Rename { .. } => 0,
        Effect::Write { .. } | Effect::Edit { .. } | Effect::Convert { .. } | Effect::Swap(_) => 1,
        Effect::Expire { .. } => 2,
        Effect::Delete { reason: DeleteReason::Deleted, .. } => 3,
        Effect::Delete { reason: DeleteReason::Expired, .. } => 4,
        Effect::Delete { reason: DeleteReason::Evicted, .. } => 5,
        Effect::Flush => 6,
    }
}

/// The number of effects of each kind since the node booted.
#[derive(Debug, Default)]
pub struct EffectCounts([AtomicU64; KIND_NAMES.len()]);

impl EffectCounts {
    /// Returns the number of effects of all kinds.
    pub fn total(&self) -> u64 {
        self.0.iter().map(|count| count.load(Relaxed)).sum()
    }

    /// Returns the name and count of each kind, always in the same order.
    pub fn by_kind(&self) -> [(&'static str, u64); KIND_NAMES.len()] {
        std::array::from_fn(|kind| (KIND_NAMES[kind], self.0[kind].load(Relaxed)))
    }
}

/// The tenant and time of the operation that produced a change.
#[derive(Clone, Copy)]
pub(crate) struct ChangeOrigin {
    pub(crate) tenant: TenantId,
    /// Whether the tenant's replies wait until the writes they observed are committed.
    pub(crate) is_quorum: bool,
    /// The time of the operation, in microseconds of the node's monotonic clock.
    pub(crate) at_us: u64,
}

/// Selects the forms in which an [`EffectBuffer`] keeps effects. Effects are always counted.
#[derive(Clone, Copy, Default)]
pub(crate) struct EffectForms {
    /// Whether effects are encoded into [`EffectBuffer::draft`].
    pub(crate) encoded: bool,
    /// Whether effects are listed in [`EffectBuffer::recorded`].
    pub(crate) recorded: bool,
}

/// The effects of one operation, in the forms that their consumers need. A batch reuses one buffer for all its operations.
#[derive(Default)]
pub(crate) struct EffectBuffer {
    /// The number of effects of each kind.
    counts: [u64; KIND_NAMES.len()],
    is_empty: bool,
    /// The number of collection elements that all operations with this buffer have visited. It is not reset between
    /// operations.
    pub(crate) elements_visited: usize,
    /// Whether a transaction or a script has executed FLUSHALL. It is not reset between operations.
    pub(crate) has_flushed_all: bool,
    /// Whether a script has published while the sink was congested. It is not reset between operations.
    pub(crate) has_met_congestion: bool,
    /// Whether blocked clients are served only when the locks under which the operations run are released.
    pub(crate) defers_wakeups: bool,
    /// The command across slots whose work the operations do, and after which their keyspace notifications are named.
    pub(crate) on_behalf_of: Option<CommandId>,
    /// The effects encoded as one change, if a replica, the backlog or a backup needs them.
    pub(crate) draft: Option<ChangeEncoder>,
    /// The effects as a list, if the sink is listening or blocked commands are waiting.
    pub(crate) recorded: Option<Effects>,
    /// The number of effects in `recorded` whose keyspace notifications have already been sent to the sink.
    pub(crate) notified: usize,
    /// The tracking ID of the client that causes the effects, if it uses client-side caching.
    pub(crate) writer: Option<u64>,
    /// Set while the operation may still be undone.
    pub(crate) tentative: Option<Box<Tentative>>,
}

impl EffectBuffer {
    /// Creates an empty buffer that keeps effects in the given forms.
    #[inline]
    pub(crate) fn new(forms: EffectForms) -> EffectBuffer {
        EffectBuffer {
            counts: [0; KIND_NAMES.len()],
            is_empty: true,
            elements_visited: 0,
            has_flushed_all: false,
            has_met_congestion: false,
            defers_wakeups: false,
            on_behalf_of: None,
            notified: 0,
            writer: None,
            tentative: None,
            draft: forms.encoded.then(ChangeEncoder::default),
            recorded: forms.recorded.then(Effects::new),
        }
    }

    /// Clears the buffer for the next operation, and enables the given forms. A form that an earlier operation enabled stays enabled.
    #[inline(always)]
    pub(crate) fn begin(&mut self, forms: EffectForms) {
        if !self.is_empty {
            self.counts = [0; KIND_NAMES.len()];
            self.is_empty = true;
            self.notified = 0;
            self.draft.iter_mut().for_each(ChangeEncoder::clear);
            self.recorded.iter_mut().for_each(Effects::clear);
        }
        if forms.encoded {
            self.draft.get_or_insert_default();
        }
        if forms.recorded {
            self.recorded.get_or_insert_default();
        }
    }

    /// Sends the keyspace notifications that `describe` returns for the effects that have had none yet. A tentative operation
    /// holds them back.
    pub(crate) fn notify<'k>(
        &'k mut self,
        sink: &dyn EffectSink,
        tenant: TenantId,
        describe: impl FnOnce(&'k [Effect]) -> Vec<Event<'k>>,
    ) {
        let effects =
            self.recorded.as_ref().map_or(&[][..], |recorded| &recorded.as_slice()[self.notified..]);
        self.notified += effects.len();
        let events = describe(effects);
        match &mut self.tentative {
            Some(tentative) => tentative.outbox.add_events(&events),
            None => sink.events(tenant, &events),
        }
    }

    /// Leaves the effects that have had no keyspace notifications yet without any.
    pub(crate) fn skip_notifications(&mut self) {
        self.notified += self.recorded_from(self.notified).len();
    }

    /// Returns the recorded effects from `index` onwards, or an empty slice if effects are not being recorded.
    pub(crate) fn recorded_from(&self, index: usize) -> &[Effect] {
        self.recorded.as_ref().map_or(&[], |recorded| &recorded.as_slice()[index..])
    }

    /// Returns true if the operation has nothing to deliver: no effect, and no miss cost for a replica.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Returns true if the operation has changed data. Removing expired keys that it encountered does not count.
    pub(crate) fn has_written(&self) -> bool {
        KIND_NAMES.iter().zip(self.counts).any(|(kind, count)| count > 0 && *kind != "expired")
    }

    /// Returns the approximate size of the change that will be replicated, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.draft.as_ref().map_or(0, ChangeEncoder::size_bytes)
    }

    /// Adds the operation's effects to the node's counters.
    pub(crate) fn add_counts_to(&self, totals: &EffectCounts) {
        for (count, total) in self.counts.iter().zip(&totals.0).filter(|(count, _)| **count > 0) {
            total.fetch_add(*count, Relaxed);
        }
    }
}

impl Journal for EffectBuffer {
    fn undo_log(&mut self) -> Option<&mut UndoLog> {
        self.tentative.as_mut().map(|tentative| &mut tentative.undo)
    }

    fn reads_values(&self) -> bool {
        self.draft.is_some() || self.recorded.is_some()
    }

    fn record_work(&mut self, fields: usize) {
        self.elements_visited += fields;
    }

    fn record_miss_cost(&mut self, key: &[u8], cost: MissCost) {
        if let Some(draft) = &mut self.draft {
            self.is_empty = false;
            draft.add_miss_cost(key, cost);
        }
    }

    fn record(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        self.is_empty = false;
        self.counts[kind_index(effect)] += 1;
        if let Some(draft) = &mut self.draft {
            draft.add(effect, owned);
        }
        if let Some(recorded) = &mut self.recorded {
            recorded.record(effect, owned);
        }
    }
}
