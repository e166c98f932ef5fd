//! Replays one node's sample: warms a cache up, trains on the first half of the window, and scores on the second.

use std::sync::Arc;

use predis_policy::{AccessKind, Model, PolicyKind, SampledAccess};

use super::Recording;
use crate::comparison::{Objective, Reads};
use crate::miniature::Miniature;
use crate::sample::Access;

/// The number of accesses between two pauses.
const BURST_ACCESSES: usize = 512;

/// A table and the number of reuse intervals behind it.
pub(super) struct Statistics {
    pub(super) model: Model,
    pub(super) intervals: u64,
}

/// A table as it is before the scored part, and after it. Either is `None` if too little was counted.
pub(super) struct Stages {
    pub(super) at_split: Option<Statistics>,
    pub(super) at_end: Option<Statistics>,
}

/// A sample that has been replayed up to the split between training and scoring.
pub(super) struct Replay<'a> {
    /// The control's cache at the split. Every candidate starts from a copy.
    cache: Miniature,
    /// The accesses before the split.
    earlier: &'a [Access],
    /// The first accesses after the split. They are not scored, because the cache still holds what the control chose.
    settling: &'a [Access],
    scored: &'a [Access],
    /// The mean known miss cost of the scored reads, which stands in for those that are unknown.
    typical_cost_us: u64,
    /// The reads in `scored`.
    pub(super) reads: Reads,
    pub(super) control_hits: Reads,
    /// The counts of all keys in the window. A node itself counts only one key in ten.
    pub(super) fresh: Stages,
    /// What the control has learned.
    pub(super) current: Stages,
    pause: &'a dyn Fn(),
}

/// Returns true for a read that counts. Finding an index key is worth nothing without its result.
fn is_read(access: &Access) -> bool {
    matches!(access.kind, AccessKind::Hit | AccessKind::Missed) && !access.miss_cost.is_index()
}

/// Sends an access to a cache, and returns true if it is a read that hits.
fn send(cache: &mut Miniature, access: &Access) -> bool {
    let now_ms = u64::from(access.at_s) * 1_000;
    let expire_at_ms = (access.ttl_s > 0).then(|| now_ms + u64::from(access.ttl_s) * 1_000);
    let mut seen = SampledAccess::new(access.hash, access.kind, access.cost.into(), expire_at_ms)
        .with_miss_cost(access.miss_cost);
    seen.is_protected = access.is_protected;
    cache.see(access.hash, &seen, now_ms).is_some() && is_read(access)
}

/// Returns the accesses in order, and calls `pause` before each burst of them.
fn paced<'a>(accesses: &'a [Access], pause: &dyn Fn()) -> impl Iterator<Item = &'a Access> {
    accesses.chunks(BURST_ACCESSES).inspect(|_| pause()).flatten()
}

fn play(cache: &mut Miniature, accesses: &[Access], pause: &dyn Fn()) {
    for access in paced(accesses, pause) {
        send(cache, access);
    }
}

/// Adds up reads. One whose cost is unknown counts as `typical_cost_us`.
fn total<'a>(reads: impl Iterator<Item = &'a Access>, typical_cost_us: u64) -> Reads {
    let mut total = Reads::default();
    reads.for_each(|read| {
        total.add(if read.miss_cost.is_known() { read.miss_cost.own_micros() } else { typical_cost_us })
    });
    total
}

/// Sends accesses to a cache, and returns the reads that hit.
fn score(cache: &mut Miniature, accesses: &[Access], typical_cost_us: u64, pause: &dyn Fn()) -> Reads {
    total(paced(accesses, pause).filter(|access| send(cache, access)), typical_cost_us)
}

/// Returns what `cache` has counted, without the model that it started from.
fn counted(cache: &Miniature) -> Option<Statistics> {
    let stats = cache.pool().training_stats();
    Some(Statistics { model: stats.model?, intervals: stats.intervals as u64 })
}

/// Returns all that `cache` has learned, unless its model is frozen.
fn learned(cache: &Miniature) -> Option<Statistics> {
    let model = cache.pool().snapshot().filter(|model| !model.settings().is_frozen)?;
    // A cache that has counted nothing would return the table that it started from.
    let intervals = counted(cache)?.intervals;
    Some(Statistics { intervals, model })
}

impl<'a> Replay<'a> {
    pub(super) fn prepare(recording: &'a Recording, objective: Objective, pause: &'a dyn Fn()) -> Replay<'a> {
        let sample = &recording.sample;
        let (warm_up, training, later) = recording.parts();
        let earlier = &sample.accesses[..warm_up.len() + training.len()];

        let mut cache = Miniature::new(PolicyKind::Learned, sample.budget);
        cache.pool().set_end_hash(recording.end_hash());
        // Nodes that compare hits ignore the exponent of their model, and so must the control.
        cache.pool().ignore_costs(objective == Objective::Hits);
        if let Some(snapshot) = &sample.snapshot {
            cache.pool().reset_to_model(Arc::new(snapshot.clone()), false);
        }
        play(&mut cache, warm_up, pause);

        let mut counter = cache.fork();
        counter.pool().begin_training();
        play(&mut counter, training, pause);
        let fresh_at_split = counted(&counter);
        play(&mut counter, later, pause);

        play(&mut cache, training, pause);
        let (settling, scored) = later.split_at(cache.len().min(later.len() / 4));
        // A copy forgets the keys that were evicted, so the control must be a copy too.
        let mut control = cache.fork();
        play(&mut control, settling, pause);
        let reads = || scored.iter().filter(|access| is_read(access));
        // A read without a cost is the first of its key, so it is like the other misses and not like the popular keys.
        let known =
            total(reads().filter(|read| read.kind == AccessKind::Missed && read.miss_cost.is_known()), 0);
        let typical_cost_us = known.cost_us / known.count.max(1);
        let control_hits = score(&mut control, scored, typical_cost_us, pause);

        Replay {
            earlier,
            settling,
            scored,
            typical_cost_us,
            reads: total(reads(), typical_cost_us),
            control_hits,
            fresh: Stages { at_split: fresh_at_split, at_end: counted(&counter) },
            current: Stages { at_split: learned(&cache), at_end: learned(&control) },
            cache,
            pause,
        }
    }

    /// Returns the hits in the scored part if `model` takes over at the split.
    pub(super) fn hits_with(&self, model: &Arc<Model>) -> Reads {
        let mut cache = self.cache.fork();
        cache.pool().reset_to_model(model.clone(), false);
        play(&mut cache, self.settling, self.pause);
        score(&mut cache, self.scored, self.typical_cost_us, self.pause)
    }

    /// Returns the hits in the scored part of a conventional policy that has seen the whole sample.
    pub(super) fn hits_of_policy(&self, policy: PolicyKind) -> Reads {
        let mut cache = Miniature::new(policy, self.cache.pool().budget());
        play(&mut cache, self.earlier, self.pause);
        play(&mut cache, self.settling, self.pause);
        score(&mut cache, self.scored, self.typical_cost_us, self.pause)
    }
}
