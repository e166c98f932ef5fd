//! Which generation of its cluster a member is of, and who is refused by it.
//!
//! A cluster that went on without its majority is of a new generation. Those whom it gave up may be a majority of the
//! voters that they know of: they would elect a leader, grant leases and write the log anew. So every call between members
//! says of which generation its caller is, and one of another is refused. Nothing is said in the first generation, as by
//! programs that know of none.

use crate::disk::{Change, Disk, Space};
use predis_types::mix64;
use serde::{Deserialize, Serialize};
use std::{
    fmt, io,
    sync::atomic::{AtomicU64, Ordering},
};
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, watch};
use tonic::{
    Status,
    metadata::{MetadataMap, MetadataValue},
};

/// Under which name calls, and refusals, carry it.
const KEY: &str = "predis-generation";

/// Where it is noted, beside the vote.
const NOTE: &[u8] = b"generation";

/// The bits that tell two generations of the same number apart.
const MARK_BITS: u32 = 48;

/// A generation of a cluster: how often it went on without its majority, and a mark, since two parts of a cluster may
/// have done so without knowing of each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generation(pub u64);

impl Generation {
    /// How often the cluster had gone on without its majority.
    pub fn number(self) -> u64 {
        self.0 >> MARK_BITS
    }

    /// Whether it is the first one: the cluster never lost its majority.
    pub fn is_first(&self) -> bool {
        self.0 == 0
    }

    /// The one that begins now, with a mark drawn from a random word.
    pub(crate) fn next(self, random: u64) -> Generation {
        Generation((self.number() + 1) << MARK_BITS | mix64(random) >> (u64::BITS - MARK_BITS))
    }

    /// What a member's disk says.
    pub(crate) fn noted(disk: &dyn Disk) -> io::Result<Generation> {
        let Some(bytes) = disk.get(Space::Vote, NOTE)? else { return Ok(Generation::default()) };
        serde_json::from_slice(&bytes).map_err(io::Error::from)
    }

    /// Notes, durably, that the member with this disk is of it.
    ///
    /// # Errors
    /// When that fails.
    pub async fn note(self, disk: &dyn Disk) -> io::Result<()> {
        if Generation::noted(disk)? == self {
            return Ok(());
        }
        disk.write(Space::Vote, vec![Change::Put(NOTE.to_vec(), serde_json::to_vec(&self)?)])?;
        disk.sync().await
    }

    fn of(metadata: &MetadataMap) -> Generation {
        let text = metadata.get(KEY).and_then(|value| value.to_str().ok());
        Generation(text.and_then(|text| text.parse().ok()).unwrap_or_default())
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_first() {
            return f.write_str("0");
        }
        write!(f, "{}-{:012x}", self.number(), self.0 & ((1 << MARK_BITS) - 1))
    }
}

/// Keeps one member apart from those of other generations.
#[derive(Debug, Default)]
pub(crate) struct Fence {
    own: AtomicU64,
    /// Held by messages that change the log or the vote while they are dealt with.
    passing: RwLock<()>,
    /// The generation in which the cluster is known to have gone on without this member.
    passed_by: watch::Sender<Option<Generation>>,
}

impl Fence {
    pub(crate) fn new(own: Generation) -> Fence {
        Fence { own: AtomicU64::new(own.0), ..Fence::default() }
    }

    pub(crate) fn own(&self) -> Generation {
        Generation(self.own.load(Ordering::Acquire))
    }

    /// What this member's calls carry; nothing in the first generation.
    pub(crate) fn mark(&self, headers: &mut http::HeaderMap) {
        let own = self.own();
        if !own.is_first() {
            headers.insert(KEY, own.0.into());
        }
    }

    /// Refuses callers of another generation. `settled` says whether this member's own has agreed on something: then who
    /// is not of it was given up, and is told so.
    pub(crate) fn admit(&self, metadata: &MetadataMap, settled: bool) -> Result<(), Status> {
        let (own, theirs) = (self.own(), Generation::of(metadata));
        if own == theirs {
            return Ok(());
        }
        let words = if own.number() > theirs.number() {
            "a majority recovery excluded the caller from the cluster"
        } else if own.number() < theirs.number() {
            "a majority recovery excluded this member from the cluster"
        } else {
            "two parts of the cluster ran separate majority recoveries"
        };
        let mut refusal = Status::failed_precondition(format!(
            "{words}: this member is in generation {own}, the caller in generation {theirs}"
        ));
        if settled {
            refusal.metadata_mut().insert(KEY, MetadataValue::from(own.0));
        }
        Err(refusal)
    }

    /// As [`Fence::admit`], for messages that no change of generation may overtake: none is while the guard lives.
    pub(crate) async fn pass(
        &self,
        metadata: &MetadataMap,
        settled: bool,
    ) -> Result<RwLockReadGuard<'_, ()>, Status> {
        let guard = self.passing.read().await;
        self.admit(metadata, settled)?;
        Ok(guard)
    }

    /// Keeps this member in a generation, and messages that change the log or the vote away, while the guard lives; `None`
    /// if it is of another one.
    pub(crate) async fn hold(&self, generation: Generation) -> Option<RwLockWriteGuard<'_, ()>> {
        let guard = self.passing.write().await;
        (self.own() == generation).then_some(guard)
    }

    /// Begins another generation, once what is under way is dealt with and `store` has made it durable.
    pub(crate) async fn begin<E>(
        &self,
        generation: Generation,
        store: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let _alone = self.passing.write().await;
        store.await?;
        self.own.store(generation.0, Ordering::Release);
        Ok(())
    }

    /// Takes note of what a refusal says.
    pub(crate) fn learn(&self, refusal: &Status) {
        let theirs = Generation::of(refusal.metadata());
        if theirs.number() > self.own().number() {
            self.passed_by.send_if_modified(|known| known.replace(theirs) != Some(theirs));
        }
    }

    /// Resolves once it is known that the cluster went on without this member.
    pub(crate) async fn passed_by(&self) -> Generation {
        let mut known = self.passed_by.subscribe();
        loop {
            if let Some(theirs) = *known.borrow_and_update() {
                return theirs;
            }
            if known.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn carried(fence: &Fence) -> MetadataMap {
        let mut headers = http::HeaderMap::new();
        fence.mark(&mut headers);
        MetadataMap::from_headers(headers)
    }

    #[test]
    fn generations_are_counted_and_told_apart() {
        let first = Generation::default();
        let (one, other) = (first.next(1), first.next(2));
        assert!(first.is_first() && !one.is_first() && one != other);
        assert_eq!((one.number(), other.number(), one.next(1).number()), (1, 1, 2));
        assert!(one.to_string().starts_with("1-") && first.to_string() == "0");
    }

    #[test]
    fn only_callers_of_the_same_generation_are_admitted() {
        let (old, new) = (Fence::default(), Fence::new(Generation::default().next(1)));
        let apart = Fence::new(Generation::default().next(2));
        assert!(carried(&old).is_empty(), "nothing is said in the first generation");
        for fence in [&old, &new, &apart] {
            fence.admit(&carried(fence), true).unwrap();
        }
        for (own, caller) in [(&old, &new), (&new, &old), (&new, &apart)] {
            own.admit(&carried(caller), true).unwrap_err();
        }
    }

    #[tokio::test]
    async fn who_was_given_up_learns_it_from_those_who_agreed_on_something() {
        let (old, new) = (Fence::default(), Fence::new(Generation::default().next(1)));
        old.learn(&new.admit(&carried(&old), false).unwrap_err());
        assert_eq!(*old.passed_by.borrow(), None, "it may yet be asked to take part");
        new.learn(&old.admit(&carried(&new), true).unwrap_err());
        assert_eq!(*new.passed_by.borrow(), None, "the earlier one gives nobody up");
        old.learn(&new.admit(&carried(&old), true).unwrap_err());
        assert_eq!(old.passed_by().await, new.own());
    }
}
