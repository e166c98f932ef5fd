//! Measures the cost of a tenant's misses on one node.
//!
//! The unit is a *rebuild*: the time from a miss to the burst of writes that follows it. A write is matched with its miss by the
//! key, because a pool may move a request to another connection. The connection only groups the keys of one request.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use predis_types::lock;

use super::clients::{Cause, Clients, MissPosition};
use super::context::{Announcements, EarlierRead, Role, Share, WriteContext};
use super::patterns::PatternTime;
use super::pending::{MAX_WAIT_US, Pending, PendingKeys, Stage};
use super::totals::Totals;
use super::{ClientId, LOCK_US, MAX_BURST_US, MissCost, ROUND_TRIP_US};

/// The maximum number of patterns in a report.
const REPORTED_PATTERNS: usize = 10;

/// A key that is missed again within this time is probably still being rebuilt.
const REPEAT_US: u64 = 1_000_000;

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
    /// The part of that time which is a guess, or which may have been counted twice.
    pub uncertain_us: u64,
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
    /// It builds on the value, like HSET or EXPIRE.
    Update,
    /// It counts something, like INCR. A counter does not come from the origin, even if it was missed before.
    Count,
}

impl WriteKind {
    pub(super) fn replaces(self) -> bool {
        matches!(self, WriteKind::Replace | WriteKind::IfAbsent)
    }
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

impl Write<'_> {
    /// Returns true if this write, `wait_us` after a miss of its key, may store a lock or a placeholder instead of a value.
    fn may_be_lock(&self, wait_us: u64) -> bool {
        self.kind == WriteKind::IfAbsent && wait_us <= LOCK_US
    }
}

/// What the creation of a key means.
pub(super) enum Creation {
    /// It follows this miss of the key.
    Rebuild(Pending),
    /// The key is a counter or a lock.
    State,
    /// The key was not missed, but may be written in the burst of another key's rebuild.
    Unsolicited,
}

/// The measurement of one tenant's misses on one node. All of its partitions share it.
#[derive(Debug, Default)]
pub struct CostMeter {
    pub(super) pending: PendingKeys,
    pub(super) clients: Clients,
    announcements: Announcements,
    /// After this time no key is waiting for its value, so a write needs no lookup.
    active_until_us: AtomicU64,
    /// Whether any rebuild has taken longer than a round trip.
    has_origin: AtomicBool,
    /// It may be held while another lock of the meter is taken, but not the other way round.
    pub(super) totals: Mutex<Totals>,
}

impl CostMeter {
    /// A write that comes later than this after a miss is not taken for its result.
    pub const MAX_WAIT_US: u64 = MAX_WAIT_US;

    /// Returns true if a key may be waiting for its value.
    #[inline]
    pub(super) fn is_active(&self, now_us: u64) -> bool {
        now_us < self.active_until_us.load(Relaxed)
    }

    fn activate(&self, now_us: u64) {
        if self.active_until_us.load(Relaxed) <= now_us + MAX_WAIT_US {
            self.active_until_us.store(now_us + MAX_WAIT_US + ACTIVITY_STEP_US, Relaxed);
        }
    }

    /// Records that a client has found the key with this hash missing. Returns false if the key is being rebuilt already.
    #[inline(never)]
    pub fn note_miss(&self, hash: u64, client: Option<ClientId>, now_us: u64) -> bool {
        self.activate(now_us);
        let position =
            client.map_or_else(MissPosition::default, |client| self.clients.note_miss(hash, client, now_us));
        self.pending.insert(hash, client, position, now_us).is_none_or(|miss| {
            let is_repeat = self.has_origin.load(Relaxed) && miss.first_at.elapsed_us(now_us) <= REPEAT_US;
            miss.stage != Stage::Locked && !is_repeat
        })
    }

    /// Records that a client has read a key that has this cost. The client may go on to refresh it.
    #[inline(never)]
    pub fn note_hit(&self, hash: u64, cost: MissCost, client: Option<ClientId>, now_us: u64) {
        if let Some(client) = client.filter(|_| cost.is_measured()) {
            self.clients.note_hit(hash, client, now_us);
        }
    }

    /// Records what a proxy's [`super::Forwarding`] has found out about the writes that follow. Returns false if `records` is
    /// malformed.
    pub fn announce(&self, records: &[u8], now_us: u64) -> bool {
        self.activate(now_us);
        self.announcements.add(records, now_us)
    }

    /// Records that one command reads or writes these keys. Those that are being missed divide their time between them.
    pub fn note_batch(&self, hashes: impl Iterator<Item = u64> + Clone, now_us: u64) {
        if !self.is_active(now_us) {
            return;
        }
        let missed = hashes.filter(|hash| self.pending.get(*hash).is_some_and(|key| key.is_waiting(now_us)));
        let count = u8::try_from(missed.clone().count()).unwrap_or(u8::MAX);
        if count > 1 {
            for hash in missed {
                self.pending.update(hash, now_us, |pending| pending.sharers = pending.sharers.max(count));
            }
        }
    }

    /// Records that a key is being created, and returns its cost.
    #[inline]
    pub fn note_creation(&self, write: &Write<'_>) -> MissCost {
        if self.is_active(write.now_us) { self.price_creation(write) } else { MissCost::UNKNOWN }
    }

    #[inline(never)]
    fn price_creation(&self, write: &Write<'_>) -> MissCost {
        let announced = self.announcements.take(write.hash, write.now_us).unwrap_or_default();
        match self.classify(write) {
            Creation::Rebuild(miss) => self.finish_rebuild(write, &miss, announced),
            Creation::Unsolicited
                if announced.burst().is_some() || self.clients.may_be_in_burst(write.now_us) =>
            {
                self.inherit(write, announced)
            }
            Creation::Unsolicited | Creation::State => MissCost::UNKNOWN,
        }
    }

    /// Finds out what a write means if it creates its key. A counter ends the wait for its key, and a lock is noted.
    pub(super) fn classify(&self, write: &Write<'_>) -> Creation {
        let miss = self.pending.get(write.hash).filter(|pending| pending.is_waiting(write.now_us));
        match (write.kind, miss) {
            (WriteKind::Count, _) => {
                if miss.is_some() {
                    self.pending.mark_written(write.hash, 0, write.now_us);
                }
                Creation::State
            }
            (_, Some(miss)) => Creation::Rebuild(miss),
            (WriteKind::IfAbsent, None) => {
                self.note_lock(write);
                Creation::State
            }
            (WriteKind::Replace | WriteKind::Update, None) => Creation::Unsolicited,
        }
    }

    fn note_lock(&self, write: &Write<'_>) {
        let Some(client) = write.client else { return };
        self.pending.update(self.clients.note_lock(client, write.now_us), write.now_us, |pending| {
            if pending.stage == Stage::Missed && pending.first_at.elapsed_us(write.now_us) <= LOCK_US {
                pending.stage = Stage::Locked;
            }
        });
    }

    /// Records that a missed key has been written, with its value or with a placeholder.
    pub(super) fn mark_written(&self, write: &Write<'_>, miss: &Pending, share: Share) {
        if write.may_be_lock(share.wait.time_us) {
            self.pending.update(write.hash, write.now_us, |pending| pending.stage = Stage::Placeholder);
        } else {
            self.pending.mark_rebuilt(write.hash, miss, share, write.now_us);
        }
    }

    /// Measures a key that is written after it was missed.
    fn finish_rebuild(&self, write: &Write<'_>, miss: &Pending, announced: WriteContext) -> MissCost {
        let totals = &mut *lock(&self.totals);
        let shape = totals.shape_of(write.key);
        let share = announced.own_share(miss.first_at.elapsed_us(write.now_us));
        let share = share.unwrap_or_else(|| self.clients.finish(totals, write, shape, Cause::Miss(miss)));
        totals.patterns.get(shape).note_creation(true);
        let is_from_origin =
            totals.is_from_origin(shape, share.wait.time_us) && !write.may_be_lock(share.wait.time_us);
        self.mark_written(write, miss, share);
        if share.wait.time_us >= ROUND_TRIP_US && !self.has_origin.load(Relaxed) {
            self.has_origin.store(true, Relaxed);
        }
        // Without any time in between, one script or pipeline has read and written the key.
        let cost = if share.wait.time_us == 0 {
            MissCost::UNKNOWN.measured()
        } else {
            totals.add(write.hash, shape, share, write.now_us)
        };
        cost.created(is_from_origin)
    }

    /// Gives a key that was not missed the cost of the rebuild in whose burst it is created. Losing it may cause that again.
    fn inherit(&self, write: &Write<'_>, announced: WriteContext) -> MissCost {
        let totals = &mut *lock(&self.totals);
        let shape = totals.shape_of(write.key);
        let Some((role, share)) =
            announced.burst().or_else(|| self.clients.join_burst(totals, write, shape, true))
        else {
            return MissCost::UNKNOWN;
        };
        self.pending.mark_written(write.hash, MAX_BURST_US, write.now_us);
        let cost = totals.cost_of(share, f32::INFINITY, write.now_us);
        let pattern = totals.patterns.get(shape);
        pattern.note_creation(false);
        // A session may be saved in a page's burst, so only similar keys can show that this one can be rebuilt.
        let cost = cost.created(pattern.is_rebuilt_on_demand());
        if role != Role::Result {
            return cost.without_own_part();
        }
        pattern.has_index = true;
        pattern.count(write.hash, share.spent_us, share.time_us);
        share.attribute(cost).behind_index(true)
    }

    /// Records a write to an existing key that has this cost, and returns the key's cost afterwards.
    ///
    /// The write may complete the key's rebuild, or refresh the key before it expires. Unless it is part of a rebuild, the key
    /// may now hold data that the origin lacks.
    #[inline(never)]
    pub fn note_change(&self, write: &Write<'_>, cost: MissCost) -> MissCost {
        let announced = self.announcements.take(write.hash, write.now_us).unwrap_or_default();
        let replaces = write.kind.replaces();
        let may_refresh = replaces && cost.is_measured();
        let read = may_refresh.then(|| announced.read.or_else(|| self.clients.take_read(write))).flatten();
        if !cost.is_unmodified() && read.is_none() {
            return cost;
        }
        match self.pending.get(write.hash) {
            Some(pending) if pending.is_settling(write.now_us) && read.is_none() => {
                if replaces {
                    self.count_duplicate(write, announced);
                }
                return cost;
            }
            Some(pending) if pending.stage == Stage::Placeholder && pending.is_waiting(write.now_us) => {
                if replaces {
                    return self.finish_rebuild(write, &pending, announced);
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
        let burst = announced.burst().or_else(|| self.clients.join_burst(totals, write, shape, false));
        if let Some((Role::Result, share)) = burst {
            totals.patterns.get(shape).count(write.hash, share.spent_us, share.time_us);
            return cost;
        }
        if cost.is_unmodified() && !read.is_some_and(|read| read.is_locked) {
            totals.patterns.get(shape).note_modification();
        }
        // An index key is written again when its page was missed, and that miss is measured.
        let is_index = cost.is_index() || totals.patterns.get(shape).is_index();
        let plausible_us =
            (cost.micros() / REFRESH_FACTOR).max(ROUND_TRIP_US)..=cost.micros() * REFRESH_FACTOR;
        match read.filter(|read| plausible_us.contains(&read.elapsed_us) && !is_index) {
            Some(EarlierRead { elapsed_us, .. }) => {
                let share = self.clients.finish(totals, write, shape, Cause::Refresh { elapsed_us });
                totals.add(write.hash, shape, share, write.now_us).modified()
            }
            None => cost.modified(),
        }
    }

    /// Counts the time of a client that has computed a key although another has written it meanwhile.
    fn count_duplicate(&self, write: &Write<'_>, announced: WriteContext) {
        let Some(duplicate) = self.pending.take_duplicate(write.hash, write.now_us) else { return };
        let totals = &mut *lock(&self.totals);
        let shape = totals.shape_of(write.key);
        let share = announced.own_share(duplicate.time_us);
        let share =
            share.unwrap_or_else(|| self.clients.finish(totals, write, shape, Cause::Duplicate(duplicate)));
        totals.add(write.hash, shape, share, write.now_us);
    }

    /// Returns what has been measured so far.
    pub fn origin_time(&self) -> OriginTime {
        let totals = lock(&self.totals);
        OriginTime {
            misses: totals.misses,
            spent_us: totals.spent_us,
            uncertain_us: totals.uncertain_us,
            patterns: totals.patterns.most_expensive(REPORTED_PATTERNS),
        }
    }
}
