//! Where effects go after they were carried out: the counters, the partition's stream, and whoever listens.
//!
//! Everything happens under the partition's lock, so a partition's effects arrive in the order in which they happened.
//! Nothing is kept of them but what somebody is to be told. Does not know what is done with them.

use bytes::Bytes;
use predis_changes::Draft;
use predis_shard::{DeleteReason, Effect, Effects, Event, Journal};
use predis_types::{Epoch, PartitionId, TenantId};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Receives the effects of every shard of a node.
pub trait EffectSink: Send + Sync + 'static {
    /// These happened, in this order, in one step, to the tenant's keys in the partition's shard of this epoch.
    /// Never empty. `writer` is who caused them, if it keeps copies. Must return at once: the partition is locked.
    fn effects(
        &self,
        partition: PartitionId,
        epoch: Epoch,
        tenant: TenantId,
        effects: &Effects,
        writer: Option<u64>,
    );

    /// The tenant's key was read, or looked for, for a client that keeps copies. The partition is locked.
    fn read(&self, _partition: PartitionId, _tenant: TenantId, _key: &[u8], _client: u64) {}

    /// A client has the tenant's keys flushed, whether there are any or not. The partition is locked.
    fn flushed(&self, _partition: PartitionId, _tenant: TenantId) {}

    /// Whether it wants a tenant's keyspace notifications.
    fn is_notified(&self, _tenant: TenantId) -> bool {
        false
    }

    /// Some of them. The partition is locked.
    fn events(&self, _tenant: TenantId, _events: &[Event<'_>]) {}

    /// A script has published a message; how many got it here. The partition is locked.
    fn publish(&self, _tenant: TenantId, _is_sharded: bool, _channel: &[u8], _message: &[u8]) -> u64 {
        0
    }

    /// Whether it has to hear of effects now.
    fn listens(&self) -> bool {
        true
    }

    /// The partition's keys are no more what they were: its shard is gone.
    fn gone(&self, _partition: PartitionId) {}
}

/// The kinds of effects, by which they are counted.
const KINDS: [&str; 7] = ["set", "write", "expire", "deleted", "expired", "evicted", "flush"];

fn kind_of(effect: &Effect<&[u8]>) -> usize {
    match effect {
        Effect::Set { .. } => 0,
        Effect::Write { .. } | Effect::Edit { .. } => 1,
        Effect::Expire { .. } => 2,
        Effect::Delete { reason: DeleteReason::Deleted, .. } => 3,
        Effect::Delete { reason: DeleteReason::Expired, .. } => 4,
        Effect::Delete { reason: DeleteReason::Evicted, .. } => 5,
        Effect::Flush => 6,
    }
}

/// How many effects there were since the node booted, by kind.
#[derive(Debug, Default)]
pub struct EffectCounts([AtomicU64; KINDS.len()]);

impl EffectCounts {
    /// Of all kinds.
    pub fn total(&self) -> u64 {
        self.0.iter().map(|count| count.load(Relaxed)).sum()
    }

    /// Each kind's name and number, always in the same order.
    pub fn by_kind(&self) -> [(&'static str, u64); KINDS.len()] {
        std::array::from_fn(|kind| (KINDS[kind], self.0[kind].load(Relaxed)))
    }
}

/// On whose keys a step was, and when.
#[derive(Clone, Copy)]
pub(crate) struct ChangeOrigin {
    pub(crate) tenant: TenantId,
    /// Whether the tenant's replies wait until what they saw is committed.
    pub(crate) is_quorum: bool,
    /// In microseconds of the node's monotonic clock.
    pub(crate) at_us: u64,
}

/// What one step did, as far as somebody has to know.
#[derive(Default)]
pub(crate) struct EffectBuffer {
    counts: [u64; KINDS.len()],
    is_empty: bool,
    /// How many fields all steps so far went over.
    pub(crate) work: usize,
    /// For replicas, if there are any.
    pub(crate) draft: Option<Draft>,
    /// For the sink, if it listens, and for commands that wait.
    pub(crate) recorded: Option<Effects>,
    /// Of how many of these the sink has had the events.
    pub(crate) notified: usize,
    /// Whose steps they are, if it keeps copies.
    pub(crate) writer: Option<u64>,
}

impl EffectBuffer {
    /// Of a step that is to be told as said.
    pub(crate) fn new(is_told: bool, is_heard: bool) -> EffectBuffer {
        EffectBuffer {
            counts: [0; KINDS.len()],
            is_empty: true,
            work: 0,
            notified: 0,
            writer: None,
            draft: is_told.then(Draft::default),
            recorded: is_heard.then(Effects::new),
        }
    }

    /// Begins with the next step, which is to be told as said.
    #[inline(always)]
    pub(crate) fn begin(&mut self, is_told: bool, is_heard: bool) {
        if !self.is_empty {
            self.counts = [0; KINDS.len()];
            (self.is_empty, self.notified) = (true, 0);
            self.draft.iter_mut().for_each(Draft::clear);
            self.recorded.iter_mut().for_each(Effects::clear);
        }
        if is_told {
            self.draft.get_or_insert_default();
        }
        if is_heard {
            self.recorded.get_or_insert_default();
        }
    }

    /// What was heard from the effect with this index on.
    pub(crate) fn recorded_from(&self, index: usize) -> &[Effect] {
        self.recorded.as_ref().map_or(&[], |heard| &heard.as_slice()[index..])
    }

    /// Whether nothing was done.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Whether a command has changed something. Removing expired keys on the way does not count.
    pub(crate) fn has_written(&self) -> bool {
        KINDS.iter().zip(self.counts).any(|(kind, count)| count > 0 && *kind != "expired")
    }

    /// How much replicas are to be told, about.
    pub(crate) fn size_bytes(&self) -> usize {
        self.draft.as_ref().map_or(0, Draft::size_bytes)
    }

    /// Adds what was done to the counts.
    pub(crate) fn count(&self, counts: &EffectCounts) {
        for (count, sum) in self.counts.iter().zip(&counts.0).filter(|(count, _)| **count > 0) {
            sum.fetch_add(*count, Relaxed);
        }
    }
}

impl Journal for EffectBuffer {
    fn worked(&mut self, fields: usize) {
        self.work += fields;
    }

    fn record(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        self.is_empty = false;
        self.counts[kind_of(effect)] += 1;
        if let Some(draft) = &mut self.draft {
            draft.add(effect, owned);
        }
        if let Some(heard) = &mut self.recorded {
            heard.record(effect, owned);
        }
    }
}
