//! What a keyspace counts. Does not know how it is reported.

use crate::effect::DeleteReason;

/// Counts of the events in a keyspace. Replicated changes are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Keys that a reading command found.
    pub hits: u64,
    /// Those of them whose string lay on the device.
    pub device_hits: u64,
    /// Keys that a reading command did not find.
    pub misses: u64,
    /// Keys removed because their time had come.
    pub expired: u64,
    /// Keys removed because their memory was needed.
    pub evicted: u64,
    /// The hits on keys that have a miss cost.
    pub hits_with_cost: u64,
    /// The sum of those costs, in microseconds.
    pub saved_us: u64,
}

impl std::ops::AddAssign for Counters {
    fn add_assign(&mut self, more: Counters) {
        self.hits += more.hits;
        self.device_hits += more.device_hits;
        self.misses += more.misses;
        self.expired += more.expired;
        self.evicted += more.evicted;
        self.hits_with_cost += more.hits_with_cost;
        self.saved_us = self.saved_us.saturating_add(more.saved_us);
    }
}

impl Counters {
    pub(crate) fn count_read(&mut self, found: bool) {
        if found {
            self.hits += 1;
        } else {
            self.misses += 1;
        }
    }

    pub(crate) fn count_delete(&mut self, reason: DeleteReason) {
        match reason {
            DeleteReason::Deleted => {}
            DeleteReason::Expired => self.expired += 1,
            DeleteReason::Evicted => self.evicted += 1,
        }
    }
}

/// One tenant's keys in one partition, in numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Keys stored, expired ones that nobody has met yet included.
    pub keys: u64,
    /// Keys that expire at some time.
    pub expiring: u64,
    /// The mean of their times, in milliseconds since the Unix epoch; `None` when nothing expires.
    pub mean_expire_at_ms: Option<u64>,
    /// What all of it takes, in the unit of the shard's [`crate::Cost`].
    pub cost: u64,
    /// Events.
    pub counters: Counters,
}

/// The keys of one numbered database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseStats {
    /// The number of keys, including expired keys that have not been removed yet.
    pub keys: u64,
    /// The number of keys that have an expiry time.
    pub expiring: u64,
    /// The sum of those expiry times, in milliseconds since the Unix epoch.
    pub expire_at_sum_ms: u128,
}

impl std::ops::AddAssign for DatabaseStats {
    fn add_assign(&mut self, more: DatabaseStats) {
        self.keys += more.keys;
        self.expiring += more.expiring;
        self.expire_at_sum_ms += more.expire_at_sum_ms;
    }
}
