//! Which strings lie on the device when not all fit: those that their tenant's policy would keep longest.
//!
//! ```text
//! a sample of several partitions --> warmest first: onto the device --no room--> as many bytes of the coldest: to the host
//! ```
//! Keys are spread by hash, so every sample looks like the whole. Policies cannot be compared, so tenants meet by where a
//! string stands among its tenant's. Copies for other primaries give way first.

use super::tenancy::Memory;
use bytes::Bytes;
use predis_shard::{Context, Met, Shard};
use predis_types::{PartitionId, TenantId, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

/// How many strings a step compares, about; how many keys of a keyspace, and how many partitions, it looks at for that.
const SAMPLE: usize = 1024;
const KEYS: usize = 64;
const PARTITIONS: usize = 256;

/// How many bytes a step moves in either direction, about.
const STEP_BYTES: usize = 4 << 20;

/// So many of those who found no room wait for so many steps: the room may be another sample's.
const WAITING: usize = 256;
const STEPS: u32 = 16;

/// Whether one standing is clearly below another, so that equals do not change places for ever: a third more stand above it.
fn is_colder(one: f64, other: f64) -> bool {
    1.0 - one > (1.0 - other) * 1.3 + 0.01
}

/// Moves strings between the device and the host.
pub struct Tiers {
    memory: Arc<Memory>,
    /// The partition that is swept next.
    hand: AtomicUsize,
    waiting: Mutex<Vec<Candidate>>,
    /// Strings that went to the device after they were written.
    pub promotions: AtomicU64,
    /// Strings that gave way.
    pub demotions: AtomicU64,
}

struct Candidate {
    keyspace: (PartitionId, TenantId),
    is_served: bool,
    /// The share of its tenant's sample that is colder; -1 for a copy's.
    standing: f64,
    met: Met,
    /// For how many steps it has waited.
    steps: u32,
}

/// Says where each stands.
fn rank(sample: &mut [Candidate]) {
    let pool = |one: &Candidate| (one.keyspace.1, one.is_served);
    sample.sort_by_key(|one| (pool(one), one.met.warmth));
    for tenant in sample.chunk_by_mut(|one, other| pool(one) == pool(other)).filter(|pool| pool[0].is_served)
    {
        let (mut colder, count) = (0, tenant.len() as f64);
        for equals in tenant.chunk_by_mut(|one, other| one.met.warmth == other.met.warmth) {
            let standing = (colder as f64 + equals.len() as f64 / 2.0) / count;
            equals.iter_mut().for_each(|one| one.standing = standing);
            colder += equals.len();
        }
    }
}

/// The residents that give way to those who wait; both are warmest first.
fn displaced<'c>(waiting: &[Candidate], residents: &'c [Candidate]) -> &'c [Candidate] {
    let (mut kept, mut wanted, mut freed) = (residents.len(), 0, 0);
    for one in waiting {
        wanted += one.met.value_bytes;
        while freed < wanted && kept > 0 && is_colder(residents[kept - 1].standing, one.standing) {
            kept -= 1;
            freed += residents[kept].met.value_bytes;
        }
    }
    &residents[kept..]
}

impl Tiers {
    pub(crate) fn new(memory: Arc<Memory>) -> Tiers {
        Tiers {
            memory,
            hand: AtomicUsize::new(0),
            waiting: Mutex::default(),
            promotions: AtomicU64::new(0),
            demotions: AtomicU64::new(0),
        }
    }

    /// Does a bounded step, one partition locked at a time; whether it found free room to fill, so that the next should
    /// follow soon.
    pub fn sweep(&self) -> bool {
        let partitions = &self.memory.partitions;
        let Some(device) = partitions.device() else { return false };
        if !partitions
            .all()
            .iter()
            .filter_map(|one| one.lock_unless_busy())
            .any(|one| one.replica.as_ref().is_some_and(|copy| copy.shard.is_unsettled()))
        {
            return false;
        }
        let mut sample = self.sample(device.is_fragmented());
        rank(&mut sample);
        let (mut waiting, mut seen) = (lock(&self.waiting), BTreeSet::new());
        sample.extend(waiting.drain(..).take(WAITING).map(|one| Candidate { steps: one.steps + 1, ..one }));
        sample.retain(|one| one.steps <= STEPS && seen.insert((one.keyspace, one.met.key.clone())));
        sample.sort_by(|one, other| other.standing.total_cmp(&one.standing));
        let (residents, on_host): (Vec<_>, Vec<_>) = sample.into_iter().partition(|one| one.met.is_resident);
        let mut bytes = 0;
        waiting.extend(on_host.into_iter().take_while(|one| {
            bytes += one.met.value_bytes;
            bytes <= STEP_BYTES
        }));
        device.reclaim();
        self.promote(&mut waiting);
        if waiting.is_empty() {
            return bytes > 0;
        }
        self.demote(displaced(&waiting, &residents));
        device.reclaim();
        self.promote(&mut waiting);
        false
    }

    fn sample(&self, compacts: bool) -> Vec<Candidate> {
        let (all, mut sample) = (self.memory.partitions.all(), Vec::new());
        for _ in 0..all.len().min(PARTITIONS) {
            let partition = &all[self.hand.fetch_add(1, Relaxed) % all.len()];
            let held = partition.lock_unless_busy().and_then(|guarded| {
                guarded.replica.as_ref().map(|copy| (copy.pools.tenants(), copy.leading().is_some()))
            });
            let (tenants, is_served) = held.unwrap_or_default();
            for keyspace in tenants.into_iter().map(|tenant| (partition.id, tenant)) {
                let met = self.on(keyspace, |shard, cx| shard.sweep(cx, KEYS, compacts)).unwrap_or_default();
                sample.extend(met.into_iter().map(|met| Candidate {
                    keyspace,
                    is_served,
                    standing: -1.0,
                    steps: 0,
                    met,
                }));
            }
            if sample.len() >= SAMPLE {
                break;
            }
        }
        sample
    }

    /// Leaves those who find no room. Much colder ones than these take none: it may come to a page for them.
    fn promote(&self, waiting: &mut Vec<Candidate>) {
        let mut refused = -1.0;
        waiting.retain(|one| {
            let promote = || self.on(one.keyspace, |shard, cx| shard.promote(cx, &one.met.key)) == Some(true);
            let is_promoted = !is_colder(one.standing, refused) && promote();
            if is_promoted {
                self.promotions.fetch_add(1, Relaxed);
            } else {
                refused = refused.max(one.standing);
            }
            !is_promoted
        });
    }

    fn demote(&self, residents: &[Candidate]) {
        let mut keys: BTreeMap<_, Vec<Bytes>> = BTreeMap::new();
        residents.iter().for_each(|one| keys.entry(one.keyspace).or_default().push(one.met.key.clone()));
        for (keyspace, keys) in keys {
            self.on(keyspace, |shard, cx| shard.demote(cx, &keys));
        }
        self.demotions.fetch_add(residents.len() as u64, Relaxed);
    }

    /// Works on a keyspace, if it is still here.
    fn on<R>(
        &self,
        (id, tenant): (PartitionId, TenantId),
        work: impl FnOnce(&mut Shard, &Context<'_>) -> R,
    ) -> Option<R> {
        let mut guarded = self.memory.partitions.get(id)?.lock_unless_busy()?;
        let copy = guarded.replica.as_mut()?;
        Some(work(&mut copy.shard, &self.memory.partitions.now().context(tenant, 0, copy.pools.get(tenant)?)))
    }
}
