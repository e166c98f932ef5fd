//! Replication of one partition: the primary streams a log of changes to its replicas.
//!
//! ```text
//! append -> PrimaryStream --Part{entries, committed}--> ReplicaStream -> committed entries to apply
//!            |  ^                                          |
//!            |  '----------------Ack{matched}--------------'
//!            '-> the commit position, and changes of the in-sync set to propose
//! ```
//! The protocol is PacificA (Lin et al., MSR-TR-2008-25). An entry is committed once every in-sync replica has it, so any of
//! them may be promoted. A new primary keeps its whole log, applies the uncommitted tail, and replicates that tail in the new
//! epoch. Replicas overwrite conflicting entries only once they have received the replacements. Commits wait for a joining
//! replica from the moment that its admission to the in-sync set is proposed.
//!
//! A [`Part`] is one partition's share of a replication message. At most one is in flight to each replica, and the caller
//! reports its outcome. Parts may be lost, duplicated or delayed. Whenever the primary is unsure whether a part arrived, or
//! whether the replica still has its data, it starts a new *session*. Both sides then ignore messages of earlier sessions.
//!
//! The caller provides the transport, and the storage for the entries' payloads ([`EntryStore`]).

mod entries;
mod freshness;
mod log;
mod peer;
mod primary;
mod replica;
mod store;
#[cfg(test)]
mod tests;

pub use entries::{Entries, Run};
pub use freshness::Freshness;
pub use primary::{PrimaryStream, ResponsiveLag, SetChange};
pub use replica::{Received, ReplicaStream};
pub use store::EntryStore;

use predis_types::{Epoch, Replica, Sequence, TenantId};
use std::collections::BTreeSet;

/// The timeouts and memory limits of a replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StreamConfig {
    /// How many bytes of fully replicated entries are kept, so that a returning replica can catch up.
    pub keep_bytes: usize,
    /// How many bytes of entries are kept for a lagging replica. One very large entry may exceed the limit, so that it has time
    /// to be transferred.
    pub max_bytes: usize,
    /// The factor by which the log may exceed `max_bytes` for entries whose commit clients are waiting for.
    pub awaited_factor: usize,
    /// How long the primary waits for an acknowledgement before it removes a replica from the in-sync set, in microseconds.
    pub ack_timeout_us: u64,
    /// The delay before a change of the in-sync set with an unknown outcome is proposed again, in microseconds.
    pub retry_us: u64,
    /// The approximate size of the first pages of a full sync. A single large key may exceed it.
    pub page_bytes: u64,
}

/// The number of pages after which a full sync doubles its page size.
const PAGES_PER_DOUBLING: u64 = 32;

/// Pages stop growing here, because their partition is locked while they are read.
const MAX_GROWN_PAGE_BYTES: u64 = 256 << 10;

impl StreamConfig {
    /// Returns the approximate size of page `index`. Each page costs a round trip, so the pages of a long full sync grow.
    pub fn bytes_of_page(&self, index: u64) -> u64 {
        let grown = self.page_bytes.saturating_mul(1 << (index / PAGES_PER_DOUBLING).min(32));
        grown.min(MAX_GROWN_PAGE_BYTES).max(self.page_bytes)
    }
}

impl Default for StreamConfig {
    /// Returns the limits that a node uses on a local network.
    fn default() -> Self {
        StreamConfig {
            keep_bytes: 256 << 10,
            max_bytes: 64 << 20,
            awaited_factor: 8,
            ack_timeout_us: 1_000_000,
            retry_us: 300_000,
            page_bytes: 64 << 10,
        }
    }
}

/// The replicas of a partition, according to the applied cluster metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Members {
    /// A counter that increases with every change of the assigned replicas or the in-sync set.
    pub version: u64,
    /// How many times the partition has lost its data. Replicas with different counts have unrelated histories.
    pub lost: u64,
    /// Whether the partition resumed from its new primary's replica after the latest loss, instead of restarting empty. Only
    /// that replica keeps its data across the loss.
    pub recovered: bool,
    /// The in-sync set: the replicas that have every committed entry.
    pub in_sync: BTreeSet<Replica>,
    /// The assigned replicas whose nodes are up, including the primary and the rest of the in-sync set.
    pub assigned: BTreeSet<Replica>,
    /// The assigned replicas that never join the in-sync set. One that is already in the set leaves it once all the other,
    /// synchronous replicas have joined.
    pub asynchronous: BTreeSet<Replica>,
}

/// A position in the scan of a full sync, which is ordered by tenant and then by hash position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cursor {
    /// The tenant whose keys are being scanned.
    pub tenant: TenantId,
    /// The first hash position that has not been transferred yet.
    pub position: u64,
}

/// One partition's share of a replication message, comparable to Raft's AppendEntries.
///
/// It is valid only for the incarnation to which it is addressed. The receiver must first have applied as much cluster metadata
/// as the sender had, or it might acknowledge entries for a replica that it is about to drop.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Part<R> {
    /// The sending primary's epoch.
    pub epoch: Epoch,
    /// The session number. A replica that has seen a later session ignores this part.
    pub session: u64,
    /// The sequence number of the first of `entries`, or 0 in a probe or heartbeat.
    pub first: Sequence,
    /// Entries in order, without gaps.
    pub entries: Entries<R>,
    /// The primary's commit position.
    pub committed: Sequence,
    /// The last entry that the primary has.
    pub last: Sequence,
    /// The page of a full sync that follows the entries. The caller must read its keys before the shard changes again.
    pub page: Option<PageHead>,
    /// Where each epoch ends in the primary's log. Sent only while the primary does not know what the replica has.
    pub history: Vec<EpochEnd>,
}

/// States that the primary's entries up to `last` are those that the primary of `epoch` had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochEnd {
    /// The epoch.
    pub epoch: Epoch,
    /// The last entry that both primaries share.
    pub last: Sequence,
}

/// The header of a page, which is one batch of keys in a full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PageHead {
    /// The ID of the full sync. The primary numbers them from 1 in each epoch.
    pub sync_id: u64,
    /// The index of the page. Page 0 makes the replica discard its data.
    pub index: u64,
    /// The last entry whose effects the page includes.
    pub at: Sequence,
    /// The scan position at which the page begins.
    pub from: Cursor,
}

/// A replica's reply to a [`Part`], which reports its progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ack {
    /// The latest session that the replica has seen.
    pub session: u64,
    /// The last entry that is known to match the primary's log.
    pub matched: Sequence,
    /// The ID of the full sync in progress and the number of pages received. `None` if the replica is complete up to `matched`,
    /// which includes a new, empty replica.
    pub full_sync: Option<(u64, u64)>,
}
