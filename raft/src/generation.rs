//! Cluster generations, which keep the lost members out after an operator has recovered a cluster that lost its Raft majority.
//!
//! Each recovery starts a new generation. The excluded members may still be a majority of the old voters, so they could elect a
//! leader, grant leases and overwrite the survivors' logs. Therefore every call between members carries the caller's generation,
//! and is rejected if the receiver's differs. The first generation sends no header, like releases that predate generations.

use predis_io::{
    Disk, Pending,
    disk::{Change, Space},
};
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

/// The gRPC header that carries the sender's [`Generation`], in requests and in error replies.
const HEADER: &str = "predis-generation";

/// The key in [`Space::Vote`] for this member's [`Generation`], the id of its latest recovery from a lost majority.
const DISK_KEY: &[u8] = b"generation";

/// The number of random low bits in a [`Generation`]. They differ if two parts of a cluster recover independently.
const NONCE_BITS: u32 = 48;

/// Identifies a cluster's latest recovery from a lost Raft majority, by the number of recoveries so far and a random nonce. The
/// nonce is needed because two parts of a cluster may recover independently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generation(pub u64);

impl Generation {
    /// Returns the number of majority recoveries that led to this generation.
    pub fn number(self) -> u64 {
        self.0 >> NONCE_BITS
    }

    /// Returns true for the generation of a cluster that has had no majority recovery.
    pub fn is_first(&self) -> bool {
        self.0 == 0
    }

    /// Returns the generation for a new recovery: the count of recoveries plus one, with a nonce derived from `random`.
    pub(crate) fn next(self, random: u64) -> Generation {
        Generation((self.number() + 1) << NONCE_BITS | mix64(random) >> (u64::BITS - NONCE_BITS))
    }

    /// Reads the id of a member's latest majority recovery from its disk. Returns 0, which means no recovery, if none is stored.
    pub(crate) fn load(disk: &dyn Disk) -> io::Result<Generation> {
        let Some(bytes) = disk.get(Space::Vote, DISK_KEY)? else { return Ok(Generation::default()) };
        serde_json::from_slice(&bytes).map_err(io::Error::from)
    }

    /// Stores this generation durably on a member's disk.
    ///
    /// # Errors
    /// Fails if the disk does.
    pub fn save(self, disk: &dyn Disk) -> Pending<'_, io::Result<()>> {
        Box::pin(async move {
            if Generation::load(disk)? == self {
                return Ok(());
            }
            disk.write(Space::Vote, vec![Change::Put(DISK_KEY.to_vec(), serde_json::to_vec(&self)?)])?;
            disk.sync().await
        })
    }

    /// Returns the gRPC headers that carry this generation.
    pub fn to_headers(self) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert(HEADER, MetadataValue::from(self.0));
        metadata
    }

    /// Reads the generation from the headers of a request or an error reply.
    pub fn from_headers(metadata: &MetadataMap) -> Generation {
        let text = metadata.get(HEADER).and_then(|value| value.to_str().ok());
        Generation(text.and_then(|text| text.parse().ok()).unwrap_or_default())
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_first() {
            return f.write_str("0");
        }
        write!(f, "{}-{:012x}", self.number(), self.0 & ((1 << NONCE_BITS) - 1))
    }
}

/// Rejects calls from members with a different [`Generation`], so that those excluded by a recovery cannot affect this member.
#[derive(Debug, Default)]
pub(crate) struct Fence {
    own: AtomicU64,
    /// Held for reading while a message that changes the log or the vote is handled, and for writing by recovery steps.
    in_flight: RwLock<()>,
    /// The id of the majority recovery that excluded this member from the cluster, once a peer has reported one.
    excluded_by: watch::Sender<Option<Generation>>,
}

impl Fence {
    pub(crate) fn new(own: Generation) -> Fence {
        Fence { own: AtomicU64::new(own.0), ..Fence::default() }
    }

    pub(crate) fn own(&self) -> Generation {
        Generation(self.own.load(Ordering::Acquire))
    }

    /// Adds this member's generation to an outgoing call. A cluster that has never had a majority recovery sends no header.
    pub(crate) fn add_header(&self, headers: &mut http::HeaderMap) {
        let own = self.own();
        if !own.is_first() {
            headers.insert(HEADER, own.0.into());
        }
    }

    /// Rejects a caller whose latest majority recovery differs from this member's. If `is_committed` says that Raft has committed
    /// this member's recovery, the error carries its id, from which the caller can learn that the cluster continued without it.
    pub(crate) fn check(&self, metadata: &MetadataMap, is_committed: bool) -> Result<(), Status> {
        let own = self.own();
        let theirs = Generation::from_headers(metadata);
        if own == theirs {
            return Ok(());
        }
        let reason = if own.number() > theirs.number() {
            "a majority recovery excluded the caller from the cluster"
        } else if own.number() < theirs.number() {
            "a majority recovery excluded this member from the cluster"
        } else {
            "two parts of the cluster ran separate majority recoveries"
        };
        let mut rejection = Status::failed_precondition(format!(
            "{reason}: this member is in generation {own}, the caller in generation {theirs}"
        ));
        if is_committed {
            *rejection.metadata_mut() = own.to_headers();
        }
        Err(rejection)
    }

    /// Like [`Fence::check`], but also keeps this member from joining a majority recovery while the guard is held.
    pub(crate) async fn check_and_pin(
        &self,
        metadata: &MetadataMap,
        is_committed: bool,
    ) -> Result<RwLockReadGuard<'_, ()>, Status> {
        let guard = self.in_flight.read().await;
        self.check(metadata, is_committed)?;
        Ok(guard)
    }

    /// While the guard is held, this member cannot join or leave a majority recovery, or handle messages that change the log or
    /// the vote. Returns `None` if `generation` is not the id of its latest recovery.
    pub(crate) async fn lock_exclusive(&self, generation: Generation) -> Option<RwLockWriteGuard<'_, ()>> {
        let guard = self.in_flight.write().await;
        (self.own() == generation).then_some(guard)
    }

    /// Sets the id of this member's latest majority recovery, once messages in progress are handled and `store` has saved the id.
    pub(crate) async fn switch_to<E>(
        &self,
        generation: Generation,
        store: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let _exclusive = self.in_flight.write().await;
        store.await?;
        self.own.store(generation.0, Ordering::Release);
        Ok(())
    }

    /// Checks a peer's error reply for a later generation, which means that the cluster has recovered without this member.
    pub(crate) fn observe_rejection(&self, rejection: &Status) {
        let theirs = Generation::from_headers(rejection.metadata());
        if theirs.number() > self.own().number() {
            self.excluded_by.send_if_modified(|known| known.replace(theirs) != Some(theirs));
        }
    }

    /// Waits until this member learns that the cluster recovered from a lost majority without it. Returns that recovery's id.
    pub(crate) async fn wait_until_excluded(&self) -> Generation {
        let mut known = self.excluded_by.subscribe();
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

    fn headers_of(fence: &Fence) -> MetadataMap {
        let mut headers = http::HeaderMap::new();
        fence.add_header(&mut headers);
        MetadataMap::from_headers(headers)
    }

    #[test]
    fn generations_are_numbered_and_distinct() {
        let first = Generation::default();
        let one = first.next(1);
        let other = first.next(2);
        assert!(first.is_first() && !one.is_first() && one != other);
        assert_eq!((one.number(), other.number(), one.next(1).number()), (1, 1, 2));
        assert!(one.to_string().starts_with("1-") && first.to_string() == "0");
    }

    #[test]
    fn only_callers_of_the_same_generation_are_admitted() {
        let old = Fence::default();
        let new = Fence::new(Generation::default().next(1));
        let separate = Fence::new(Generation::default().next(2));
        assert!(headers_of(&old).is_empty(), "the first generation sends no header");
        for fence in [&old, &new, &separate] {
            fence.check(&headers_of(fence), true).unwrap();
        }
        for (own, caller) in [(&old, &new), (&new, &old), (&new, &separate)] {
            own.check(&headers_of(caller), true).unwrap_err();
        }
    }

    #[tokio::test]
    async fn a_member_learns_of_its_exclusion_only_from_a_committed_generation() {
        let old = Fence::default();
        let new = Fence::new(Generation::default().next(1));
        old.observe_rejection(&new.check(&headers_of(&old), false).unwrap_err());
        assert_eq!(*old.excluded_by.borrow(), None, "it may yet be asked to take part");
        new.observe_rejection(&old.check(&headers_of(&new), true).unwrap_err());
        assert_eq!(*new.excluded_by.borrow(), None, "an earlier generation cannot exclude a member");
        old.observe_rejection(&new.check(&headers_of(&old), true).unwrap_err());
        assert_eq!(old.wait_until_excluded().await, new.own());
    }
}
