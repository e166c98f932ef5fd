//! The policies by name: parses a name, builds the policy, and selects the queue to evict from.

use std::fmt;
use std::str::FromStr;

use crate::arc::{self, Arc};
use crate::fifo::Fifo;
use crate::gdsf::Gdsf;
use crate::history::{History, PolicyClock};
use crate::learned::Learned;
use crate::lfu::Lfu;
use crate::lirs::{self, Lirs};
use crate::lru::Lru;
use crate::noeviction::Noeviction;
use crate::policy::Policy;
use crate::pool::{Pool, Usage};
use crate::random::Random;
use crate::rank::Rank;
use crate::redis_lfu::RedisLfu;
use crate::s3fifo::{self, S3fifo};
use crate::sieve::{self, Sieve};
use crate::ttl::Ttl;
use crate::two_queues::{self, TwoQueues};
use crate::volatile::{KEPT, Volatile};
use crate::wtinylfu::{self, Wtinylfu};

/// A `volatile-` policy evicts like its counterpart for all keys while those without an expiry time take at most one part in this
/// many of the budget.
const MAX_KEPT_PARTS: u64 = 20;

/// An eviction policy. Names are written in lower case, such as `s3fifo` or `volatile-ttl`. Parsing ignores case, and
/// accepts underscores and Redis's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PolicyKind {
    /// Least recently used.
    Lru,
    /// First in, first out.
    Fifo,
    /// S3-FIFO (Yang et al., SOSP 2023).
    S3fifo,
    /// SIEVE (Zhang et al., NSDI 2024).
    Sieve,
    /// 2Q (Johnson and Shasha, VLDB 1994).
    TwoQueues,
    /// ARC (Megiddo and Modha, FAST 2003).
    Arc,
    /// Least frequently used, by exact counts that never decay.
    Lfu,
    /// Greedy-dual-size-frequency (Cherkasova, 1998).
    Gdsf,
    /// LIRS (Jiang and Zhang, SIGMETRICS 2002).
    Lirs,
    /// W-TinyLFU (Einziger, Friedman and Manes, TOS 2017).
    Wtinylfu,
    /// The fewest expected hits per byte, as learned from the traffic.
    Learned,
    /// Redis's LFU: the lowest logarithmic, decaying counter among a few random entries.
    AllkeysLfu,
    /// A random entry.
    Random,
    /// The least recently used entry that has an expiry time.
    VolatileLru,
    /// Redis's LFU among the entries that have an expiry time.
    VolatileLfu,
    /// A random entry that has an expiry time.
    VolatileRandom,
    /// The entry that expires next.
    VolatileTtl,
    /// Nothing is evicted, and writes beyond the budget are rejected.
    Noeviction,
}

/// No policy has this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown policy '{0}': expected one of {names}", names = PolicyKind::names())]
pub struct UnknownPolicy(pub String);

impl PolicyKind {
    /// The policies that exist for compatibility with Redis.
    pub const REDIS: [PolicyKind; 7] = [
        PolicyKind::AllkeysLfu,
        PolicyKind::Random,
        PolicyKind::VolatileLru,
        PolicyKind::VolatileLfu,
        PolicyKind::VolatileRandom,
        PolicyKind::VolatileTtl,
        PolicyKind::Noeviction,
    ];

    /// The policies of Predis's own that choose among all entries by their accesses, in the order of the documentation.
    pub const ALL: [PolicyKind; 11] = [
        PolicyKind::Lru,
        PolicyKind::Fifo,
        PolicyKind::S3fifo,
        PolicyKind::Sieve,
        PolicyKind::TwoQueues,
        PolicyKind::Arc,
        PolicyKind::Lfu,
        PolicyKind::Gdsf,
        PolicyKind::Lirs,
        PolicyKind::Wtinylfu,
        PolicyKind::Learned,
    ];

    /// Returns the name that is used in configuration, on the command line and in reports.
    pub const fn name(self) -> &'static str {
        match self {
            PolicyKind::Lru => "lru",
            PolicyKind::Fifo => "fifo",
            PolicyKind::S3fifo => "s3fifo",
            PolicyKind::Sieve => "sieve",
            PolicyKind::TwoQueues => "2q",
            PolicyKind::Arc => "arc",
            PolicyKind::Lfu => "lfu",
            PolicyKind::Gdsf => "gdsf",
            PolicyKind::Lirs => "lirs",
            PolicyKind::Wtinylfu => "wtinylfu",
            PolicyKind::Learned => "learned",
            PolicyKind::AllkeysLfu => "allkeys-lfu",
            PolicyKind::Random => "random",
            PolicyKind::VolatileLru => "volatile-lru",
            PolicyKind::VolatileLfu => "volatile-lfu",
            PolicyKind::VolatileRandom => "volatile-random",
            PolicyKind::VolatileTtl => "volatile-ttl",
            PolicyKind::Noeviction => "noeviction",
        }
    }

    /// Returns the name that Redis uses, or [`PolicyKind::name`] if Redis has no other.
    pub const fn redis_name(self) -> &'static str {
        match self {
            PolicyKind::Lru => "allkeys-lru",
            PolicyKind::Random => "allkeys-random",
            other => other.name(),
        }
    }

    /// Returns all policies.
    pub fn every() -> impl Iterator<Item = PolicyKind> + Clone {
        PolicyKind::ALL.into_iter().chain(PolicyKind::REDIS)
    }

    /// Returns all names that can be parsed: the policies' own, and then Redis's.
    pub fn known_names() -> impl Iterator<Item = &'static str> {
        let others = PolicyKind::every().filter(|kind| kind.redis_name() != kind.name());
        PolicyKind::every().map(PolicyKind::name).chain(others.map(PolicyKind::redis_name))
    }

    /// Returns [`PolicyKind::known_names`], separated by commas.
    pub fn names() -> String {
        PolicyKind::known_names().collect::<Vec<_>>().join(", ")
    }

    /// Returns true if [`crate::Evictor::on_expiry_change`] must be called.
    pub fn depends_on_expiry(self) -> bool {
        use PolicyKind::{VolatileLfu, VolatileLru, VolatileRandom, VolatileTtl};
        matches!(self, VolatileLru | VolatileLfu | VolatileRandom | VolatileTtl)
    }

    /// Returns true if ranks do not depend on a pool's state, so that entries keep their order in another pool.
    pub(crate) fn has_portable_ranks(self) -> bool {
        use PolicyKind::{Gdsf, Learned, Lirs, Random, Sieve, VolatileRandom, Wtinylfu};
        !matches!(self, Learned | Sieve | Gdsf | Lirs | Wtinylfu | Random | VolatileRandom)
    }

    /// Returns true if entries of `class` may be evicted.
    pub(crate) fn evicts(self, class: usize) -> bool {
        class != KEPT || !(self.depends_on_expiry() || self == PolicyKind::Noeviction)
    }

    /// Returns true if the policy chooses among all entries by their accesses.
    pub fn ranks_all_entries(self) -> bool {
        self == PolicyKind::AllkeysLfu || PolicyKind::ALL.contains(&self)
    }

    /// Returns a policy that ignores expiry times, and evicts about as this one does at this usage. A simulated cache needs one,
    /// because it does not learn every key's expiry time.
    pub fn simulated_as(self, usage: &Usage) -> Option<PolicyKind> {
        let do_most_expire = usage.used[KEPT] <= usage.budget / MAX_KEPT_PARTS;
        match self {
            PolicyKind::VolatileLru => do_most_expire.then_some(PolicyKind::Lru),
            PolicyKind::VolatileLfu => do_most_expire.then_some(PolicyKind::AllkeysLfu),
            PolicyKind::VolatileRandom => do_most_expire.then_some(PolicyKind::Random),
            PolicyKind::VolatileTtl | PolicyKind::Noeviction => None,
            other => Some(other),
        }
    }

    /// Returns true for `allkeys-lfu` and `volatile-lfu`.
    pub fn is_redis_lfu(self) -> bool {
        matches!(self, PolicyKind::AllkeysLfu | PolicyKind::VolatileLfu)
    }

    /// Returns what a rank of this policy says about its entry's accesses.
    pub(crate) fn history(self, rank: Rank, clock: &PolicyClock) -> History {
        match self {
            PolicyKind::Lru | PolicyKind::VolatileLru | PolicyKind::Noeviction => Lru::history(rank, clock),
            PolicyKind::Fifo => Fifo::history(rank, clock),
            PolicyKind::S3fifo => S3fifo::history(rank, clock),
            PolicyKind::Sieve => Sieve::history(rank, clock),
            PolicyKind::TwoQueues => TwoQueues::history(rank, clock),
            PolicyKind::Arc => Arc::history(rank, clock),
            PolicyKind::Lfu => Lfu::history(rank, clock),
            PolicyKind::Gdsf => Gdsf::history(rank, clock),
            PolicyKind::Lirs => Lirs::history(rank, clock),
            PolicyKind::Wtinylfu => Wtinylfu::history(rank, clock),
            PolicyKind::Learned => Learned::history(rank, clock),
            PolicyKind::AllkeysLfu | PolicyKind::VolatileLfu => RedisLfu::history(rank, clock),
            PolicyKind::Random | PolicyKind::VolatileRandom | PolicyKind::VolatileTtl => History::default(),
        }
    }

    /// Creates the state of an empty partition.
    pub(crate) fn build(self) -> Box<dyn Policy> {
        match self {
            PolicyKind::Lru => Box::new(Lru::default()),
            PolicyKind::Fifo => Box::new(Fifo::default()),
            PolicyKind::S3fifo => Box::new(S3fifo::default()),
            PolicyKind::Sieve => Box::new(Sieve::default()),
            PolicyKind::TwoQueues => Box::new(TwoQueues::default()),
            PolicyKind::Arc => Box::new(Arc::default()),
            PolicyKind::Lfu => Box::new(Lfu::default()),
            PolicyKind::Gdsf => Box::new(Gdsf),
            PolicyKind::Lirs => Box::new(Lirs::default()),
            PolicyKind::Wtinylfu => Box::new(Wtinylfu::default()),
            PolicyKind::Learned => Box::new(Learned::default()),
            PolicyKind::AllkeysLfu => Box::new(RedisLfu::default()),
            PolicyKind::Random => Box::new(Random),
            PolicyKind::VolatileLru => Box::new(Volatile::<Lru>::default()),
            PolicyKind::VolatileLfu => Box::new(Volatile::<RedisLfu>::default()),
            PolicyKind::VolatileRandom => Box::new(Volatile::<Random>::default()),
            PolicyKind::VolatileTtl => Box::new(Volatile::<Ttl>::default()),
            PolicyKind::Noeviction => Box::new(Noeviction::default()),
        }
    }

    /// Returns the class to evict from, given the usage of all partitions.
    pub(crate) fn class(self, pool: &Pool, usage: &Usage) -> usize {
        match self {
            PolicyKind::S3fifo => s3fifo::class(usage),
            PolicyKind::Sieve => sieve::ahead(pool, usage),
            PolicyKind::TwoQueues => two_queues::class(usage),
            PolicyKind::Arc => arc::class(pool, usage),
            PolicyKind::Lirs => lirs::class(pool, usage),
            PolicyKind::Wtinylfu => wtinylfu::class(pool, usage),
            // The other policies have one queue.
            _ => 0,
        }
    }
}

impl fmt::Display for PolicyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for PolicyKind {
    type Err = UnknownPolicy;

    fn from_str(name: &str) -> Result<Self, UnknownPolicy> {
        let plain = name.to_ascii_lowercase().replace('_', "-");
        let found = PolicyKind::every().find(|kind| [kind.name(), kind.redis_name()].contains(&&*plain));
        found.ok_or_else(|| UnknownPolicy(name.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_parse_back_and_others_are_rejected() {
        for kind in PolicyKind::every() {
            assert_eq!((kind.to_string().parse(), kind.redis_name().parse()), (Ok(kind), Ok(kind)));
        }
        for (written, kind) in [
            ("LRU", PolicyKind::Lru),
            ("AllKeys-LFU", PolicyKind::AllkeysLfu),
            ("allkeys_random", PolicyKind::Random),
            ("VOLATILE_TTL", PolicyKind::VolatileTtl),
        ] {
            assert_eq!(written.parse(), Ok(kind));
        }
        let refused = "MRU".parse::<PolicyKind>().unwrap_err();
        let names = "lru, fifo, s3fifo, sieve, 2q, arc, lfu, gdsf, lirs, wtinylfu, learned, allkeys-lfu, random, \
                     volatile-lru, volatile-lfu, volatile-random, volatile-ttl, noeviction, allkeys-lru, allkeys-random";
        assert_eq!(refused.to_string(), format!("unknown policy 'MRU': expected one of {names}"));
    }
}
