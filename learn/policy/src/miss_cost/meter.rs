//! Measures the cost of a tenant's misses on one node.
//!
//! The unit is a *rebuild*: the time from a miss to the burst of writes that follows it. A write is matched with its miss by the
//! key, because a pool may move a request to another connection. The connection only groups the keys of one request.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use predis_types::lock;

use super::chunked::Chunked;
use super::clients::{Batch, Client, RunMember};
use super::patterns::{KeyShape, PatternTime};
use super::pending::{MAX_WAIT_US, Pending, PendingKeys, Stage};
use super::timeline::Rebuild;
use super::totals::{Totals, Wait};
use super::{BURST_US, ClientId, MissCost, ROUND_TRIP_US};

/// The maximum number of patterns in a report.
const REPORTED_PATTERNS: usize = 10;

/// The number of cells for connections.
const CLIENTS: usize = 1024;

/// The burst of writes after a rebuild lasts for a tenth of its cost, but at least [`BURST_US`] and at most this.
const MAX_BURST_US: u64 = 20_000;

/// A lock that is taken this soon after a miss guards the key's rebuild.
const LOCK_US: u64 = 5_000;

/// An overwrite after a hit is a refresh if the time between them is within this factor of the key's cost.
const REFRESH_FACTOR: u64 = 4;

/// [`CostMeter::active_until_us`] is raised in steps of this size, so that few misses write to it.
const ACTIVITY_STEP_US: u64 = 1_000_000;

/// The time that applications have spent at their origin after misses. No figure falls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OriginTime {
    /// The number of misses that were measured.
    pub misses: u64,
    /// Their total time.
    pub spent_us: u64,
    /// The key patterns whose misses have cost most.
    pub patterns: Vec<PatternTime>,
}

/// How a write treats the key's previous value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WriteKind {
    /// It replaces the value, like SET.
    #[default]
    Replace,
    /// It requires that there is none, like SET NX. That is how applications take locks.
    IfAbsent,
    /// It builds on the value, like INCR, HSET or EXPIRE.
    Update,
}

/// A client's write to a key.
#[derive(Clone, Copy, Debug)]
pub struct Write<'a> {
    /// The key's hash.
    pub hash: u64,
    /// The key as it is stored.
    pub key: &'a [u8],
    /// The size of the value that is written.
    pub size_bytes: usize,
    /// How it treats the previous value.
    pub kind: WriteKind,
    /// The connection, unless that carries the commands of many clients.
    pub client: Option<ClientId>,
    /// The monotonic time.
    pub now_us: u64,
}

/// The measurement of one tenant's misses on one node. All of its partitions share it.
#[derive(Debug, Default)]
pub struct CostMeter {
    pending: PendingKeys,
    clients: Chunked<Client, CLIENTS>,
    /// Stands for all connections while they behave like a pool that one thread uses.
    pool: Client,
    is_one_pool: AtomicBool,
    /// After this time no key is waiting for its value, so a write needs no lookup.
    active_until_us: AtomicU64,
    /// The end of the last burst of writes.
    burst_until_us: AtomicU64,
    /// It may be held while another lock of the meter is taken, but not the other way round.
    totals: Mutex<Totals>,
}

impl CostMeter {
    fn connection(&self, client: ClientId) -> &Client {
        self.clients.get_or_init(client.0.get() as usize)
    }

    /// Returns the sequence of commands to which a connection's belong.
    fn sequence(&self, client: ClientId) -> &Client {
        if self.is_one_pool.load(Relaxed) { &self.pool } else { self.connection(client) }
    }

    /// Records that a client has found the key with this hash missing. Returns false if the key is already being rebuilt
    /// under a lock, so that this miss costs the origin nothing.
    #[inline(never)]
    pub fn note_miss(&self, hash: u64, client: Option<ClientId>, now_us: u64) -> bool {
        if self.active_until_us.load(Relaxed) <= now_us + MAX_WAIT_US {
            self.active_until_us.store(now_us + MAX_WAIT_US + ACTIVITY_STEP_US, Relaxed);
        }
        let run = client.map_or_else(RunMember::default, |client| {
            self.sequence(client).last_missed.store(hash, Relaxed);
            self.connection(client).join_run(now_us)
        });
        self.pending.insert(hash, client, run, now_us) != Stage::Locked
    }

    /// Records that a client has read a key that has this cost. The client may go on to refresh it.
    #[inline(never)]
    pub fn note_hit(&self, hash: u64, cost: MissCost, client: Option<ClientId>, now_us: u64) {
        if let Some(client) = client.filter(|_| cost.is_measured()) {
            self.sequence(client).note_hit(hash, now_us);
        }
    }

    /// Records that one command reads or writes these keys. Those that are being missed divide their time between them.
    pub fn note_batch(&self, hashes: impl Iterator<Item = u64> + Clone, now_us: u64) {
        if now_us >= self.active_until_us.load(Relaxed) {
            return;
        }
        let missed = hashes.filter(|hash| self.pending.get(*hash).is_some_and(|key| key.is_waiting(now_us)));
        let count = missed.clone().count();
        if count > 1 {
            missed.for_each(|hash| self.note_batch_member(hash, count, now_us));
        }
    }

    /// Records that a missed key is one of `count` that a command has missed on several nodes.
    pub fn note_batch_member(&self, hash: u64, count: usize, now_us: u64) {
        let count = u8::try_from(count).unwrap_or(u8::MAX);
        self.pending.update(hash, now_us, |pending| pending.sharers = pending.sharers.max(count));
    }

    /// Records that a key is being created, and returns its cost.
    #[inline]
    pub fn note_creation(&self, write: &Write<'_>) -> MissCost {
        if write.now_us < self.active_until_us.load(Relaxed) {
            self.price_creation(write)
        } else {
            MissCost::UNKNOWN
        }
    }

    #[inline(never)]
    fn price_creation(&self, write: &Write<'_>) -> MissCost {
        match self.pending.get(write.hash).filter(|pending| pending.is_waiting(write.now_us)) {
            Some(pending) => self.finish_rebuild(write, &pending),
            None if write.kind == WriteKind::IfAbsent => {
                write.client.into_iter().for_each(|client| self.note_lock(client, write.now_us));
                MissCost::UNKNOWN
            }
            None if write.now_us <= self.burst_until_us.load(Relaxed) => self.inherit(write),
            None => MissCost::UNKNOWN,
        }
    }

    fn note_lock(&self, client: ClientId, now_us: u64) {
        let sequence = self.sequence(client);
        sequence.note_lock(now_us);
        self.pending.update(sequence.last_missed.load(Relaxed), now_us, |pending| {
            if pending.stage == Stage::Missed && pending.first_at.elapsed_us(now_us) <= LOCK_US {
                pending.stage = Stage::Locked;
            }
        });
    }

    /// Measures a key that is written after it was missed.
    fn finish_rebuild(&self, write: &Write<'_>, pending: &Pending) -> MissCost {
        let totals = &mut *lock(&self.totals);
        let shape = totals.shape_of(write.key);
        let wait = Wait::of(pending, write.client, totals.patterns.get(shape), write.now_us);
        let batch = pending
            .client
            .map_or(Batch::None, |client| self.connection(client).leave_run(pending.run, write.now_us));
        if pending.misses == 1 && pending.client.is_some() && write.client.is_some() {
            totals.hand_offs.add(pending.client != write.client);
        }
        totals.patterns.get(shape).note_creation(true);
        let is_from_origin = totals.is_from_origin(shape, wait.time_us);

        if write.kind == WriteKind::IfAbsent && wait.time_us <= LOCK_US {
            self.pending.update(write.hash, write.now_us, |pending| pending.stage = Stage::Placeholder);
        } else {
            // Clients that have missed the key since may compute it too.
            self.pending.mark_written(write.hash, wait.time_us.max(BURST_US), write.now_us);
        }
        // Without any time in between, one script or pipeline has read and written the key.
        let cost = if wait.time_us == 0 {
            MissCost::UNKNOWN.measured()
        } else {
            self.measure(totals, write, shape, wait, batch, pending.sharers)
        };
        cost.created(is_from_origin)
    }

    /// Adds a rebuild to the totals and to its client's timeline, and returns the key's cost.
    fn measure(
        &self,
        totals: &mut Totals,
        write: &Write<'_>,
        shape: KeyShape,
        wait: Wait,
        batch: Batch,
        sharers: u8,
    ) -> MissCost {
        let began_us = write.now_us.saturating_sub(wait.time_us);
        let uncounted_us =
            write.client.and_then(|client| self.add_to_timelines(totals, client, began_us, write.now_us));
        let sharers = u64::from(if let Batch::Shared(keys) = batch {
            keys.max(sharers.into())
        } else {
            sharers.into()
        });
        let time_us = match batch {
            Batch::Later if sharers == 1 => uncounted_us.unwrap_or(wait.time_us),
            _ => wait.time_us.div_ceil(sharers),
        };
        let spent_us = uncounted_us.unwrap_or(time_us);
        let cost = totals.add(shape, Wait { time_us, ..wait }, spent_us, write.now_us).measured();
        // The rest of a nested key's time belongs to the keys inside it.
        let cost = if sharers == 1 { cost.with_own_part(spent_us, time_us) } else { cost };

        let pattern = totals.patterns.get(shape);
        let is_index = pattern.is_index();
        pattern.count(write.hash, if is_index { 0 } else { spent_us }, time_us);
        if wait.time_us >= ROUND_TRIP_US {
            let rebuild = Rebuild {
                ended_us: write.now_us,
                cost,
                pattern: shape.pattern,
                identifier: shape.identifier,
                size_bytes: write.size_bytes,
                unassigned_us: is_index.then_some(spent_us),
            };
            totals.remember(rebuild);
            if let Some(client) = write.client {
                lock(&self.sequence(client).timeline).last_rebuild = Some(rebuild);
            }
            self.burst_until_us.fetch_max(write.now_us + MAX_BURST_US, Relaxed);
        }
        if is_index { cost.of_index() } else { cost }
    }

    /// Returns the part of a rebuild that has not been counted yet, or `None` if the client has concurrent requests.
    fn add_to_timelines(
        &self,
        totals: &mut Totals,
        client: ClientId,
        began_us: u64,
        ended_us: u64,
    ) -> Option<u64> {
        let uncounted_in_pool_us = totals.timeline.add(began_us, ended_us);
        let is_one_pool = totals.hand_offs.exceeds(8) && totals.timeline.is_sequential();
        if self.is_one_pool.load(Relaxed) != is_one_pool {
            self.is_one_pool.store(is_one_pool, Relaxed);
        }
        let timeline = &mut *lock(&self.connection(client).timeline);
        let uncounted_us = timeline.add(began_us, ended_us);
        if is_one_pool {
            Some(uncounted_in_pool_us)
        } else {
            timeline.is_sequential().then_some(uncounted_us)
        }
    }

    /// Gives a key that was not missed the cost of the rebuild in whose burst it is created. Losing it may cause that again.
    fn inherit(&self, write: &Write<'_>) -> MissCost {
        let totals = &mut *lock(&self.totals);
        let shape = totals.shape_of(write.key);
        let Some(rebuild) = self.claim_rebuild(totals, write, shape) else { return MissCost::UNKNOWN };
        if rebuild.leads_to(write.size_bytes) && rebuild.pattern != shape.pattern {
            totals.patterns.note_index(rebuild.pattern);
        }
        self.pending.mark_written(write.hash, MAX_BURST_US, write.now_us);
        let pattern = totals.patterns.get(shape);
        pattern.note_creation(false);
        // A session may be saved in a page's burst, so only similar keys can show that this one can be rebuilt.
        let cost = rebuild.cost.created(pattern.is_rebuilt_on_demand());
        match rebuild.unassigned_us.filter(|_| rebuild.leads_to(write.size_bytes)) {
            Some(spent_us) => {
                pattern.count(write.hash, spent_us, cost.micros());
                cost
            }
            None => cost.unmeasured().without_own_part(),
        }
    }

    /// Returns the rebuild in whose burst a key is written. A key that is much larger than an index takes over the index's time.
    fn claim_rebuild(&self, totals: &mut Totals, write: &Write<'_>, shape: KeyShape) -> Option<Rebuild> {
        let claim = |rebuild: &mut Rebuild, burst_us: u64| {
            let claimed = Some(*rebuild).filter(|_| write.now_us <= rebuild.ended_us + burst_us)?;
            rebuild.unassigned_us.take_if(|_| claimed.leads_to(write.size_bytes));
            Some(claimed)
        };
        let related = totals.related(shape).and_then(|rebuild| claim(rebuild, MAX_BURST_US));
        let own = write.client.and_then(|client| {
            let timeline = &mut *lock(&self.sequence(client).timeline);
            let rebuild = timeline.last_rebuild.as_mut()?;
            claim(rebuild, (rebuild.cost.micros() / 10).clamp(BURST_US, MAX_BURST_US))
        });
        related.or(own)
    }

    /// Records a write to an existing key that has this cost, and returns the key's cost afterwards.
    ///
    /// The write may complete the key's rebuild, or refresh the key before it expires. Unless it is part of a rebuild, the key
    /// may now hold data that the origin lacks.
    #[inline(never)]
    pub fn note_change(&self, write: &Write<'_>, cost: MissCost) -> MissCost {
        let replaces = write.kind != WriteKind::Update;
        let reader =
            write.client.filter(|_| replaces && cost.is_measured()).map(|client| self.sequence(client));
        let hit_at = reader.and_then(|reader| reader.take_hit(write.hash));
        if !cost.is_unmodified() && hit_at.is_none() {
            return cost;
        }
        match self.pending.get(write.hash) {
            Some(pending) if pending.is_settling(write.now_us) && hit_at.is_none() => return cost,
            Some(pending) if pending.stage == Stage::Placeholder && pending.is_waiting(write.now_us) => {
                if replaces {
                    return self.finish_rebuild(write, &pending);
                }
                self.pending.mark_written(write.hash, 0, write.now_us);
                if pending.first_at.elapsed_us(write.now_us) <= LOCK_US {
                    return cost;
                }
            }
            _ => {}
        }
        let totals = &mut *lock(&self.totals);
        let shape = totals.shape_of(write.key);
        // A page is written again when its index key was missed.
        if totals.related(shape).is_some_and(|rebuild| {
            write.now_us <= rebuild.ended_us + MAX_BURST_US && rebuild.unassigned_us.is_some()
        }) {
            return cost;
        }
        let is_locked = reader.zip(hit_at).is_some_and(|(reader, hit_at)| reader.has_locked_after(hit_at));
        if cost.is_unmodified() && !is_locked {
            totals.patterns.get(shape).note_modification();
        }
        // An index key is written again when its page was missed, and that miss is measured.
        let plausible_us =
            (cost.micros() / REFRESH_FACTOR).max(ROUND_TRIP_US)..=cost.micros() * REFRESH_FACTOR;
        let refresh_us = hit_at.map(|hit_at| hit_at.elapsed_us(write.now_us));
        match refresh_us
            .filter(|time_us| plausible_us.contains(time_us) && !totals.patterns.get(shape).is_index())
        {
            Some(time_us) => self
                .measure(totals, write, shape, Wait { time_us, is_guess: false }, Batch::None, 1)
                .modified(),
            None => cost.modified(),
        }
    }

    /// Returns what has been measured so far.
    pub fn origin_time(&self) -> OriginTime {
        let totals = lock(&self.totals);
        OriginTime {
            misses: totals.misses,
            spent_us: totals.spent_us,
            patterns: totals.patterns.most_expensive(REPORTED_PATTERNS),
        }
    }
}
