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
//! A [`Part`] is one partition's share of a replication message. Several may be in flight to a replica, so an acknowledgement
//! says nothing about later parts, and never causes a resend. The caller reports the outcome of each part in order, including
//! every one that was lost or ignored. Parts may also be duplicated or delayed. Whenever the primary is unsure whether a part arrived, or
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
pub use primary::{PrimaryStream, RemoteStatus, ResponsiveLag, SetChange};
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
    /// How long a replica may make no progress before the primary removes it from the in-sync set, in microseconds.
    pub ack_timeout_us: u64,
    /// The delay before a change of the in-sync set with an unknown outcome is proposed again, in microseconds.
    pub retry_us: u64,
    /// The approximate initial size of a page, which is one batch of keys in a full sync. A single large key may exceed it.
    pub page_bytes: u64,
}

/// The number of pages (batches of keys) after which a full sync doubles its page size.
const PAGES_PER_DOUBLING: u64 = 32;

/// The limit to which a full sync's batches of keys grow. It is small because the partition is locked while a batch is read.
const MAX_GROWN_PAGE_BYTES: u64 = 256 << 10;

impl StreamConfig {
    /// Returns the approximate size of a full sync's batch number `index`. Each costs a round trip, so later batches are larger.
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
    /// Whether, after last losing all in-sync replicas, the partition continued from the data that its new primary still had,
    /// instead of restarting empty. All other replicas must discard their data in either case.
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
/// It is invalid if the receiving node has restarted since it was sent. The receiver must first have applied as much cluster
/// metadata as the sender had, or it might acknowledge entries for a replica that it is about to drop.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Part<R> {
    /// The sending primary's epoch.
    pub epoch: Epoch,
    /// A number that the primary raises whenever a message may have been lost. Replicas ignore messages with an outdated one.
    pub session: u64,
    /// The sequence number of the first of `entries`, or 0 in a heartbeat or a request for the replica's position.
    pub first: Sequence,
    /// Entries in order, without gaps.
    pub entries: Entries<R>,
    /// The primary's commit position.
    pub committed: Sequence,
    /// The last entry that the primary has.
    pub last: Sequence,
    /// The batch of full-sync keys to send after the entries. The caller must read those keys before the shard changes again.
    pub page: Option<PageHead>,
    /// Where each epoch ends in the primary's log. Sent only while the primary does not know what the replica has.
    pub history: Vec<EpochEnd>,
}

/// The end of an epoch in the current primary's log. Up to `last`, that log equals the log of the primary of `epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochEnd {
    /// The epoch whose end this record describes.
    pub epoch: Epoch,
    /// The last entry that the current primary shares with the primary of `epoch`.
    pub last: Sequence,
}

/// The header of a page, which is one batch of keys in a full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PageHead {
    /// The ID of the full sync. The primary numbers them from 1 in each epoch.
    pub sync_id: u64,
    /// The number of this batch of keys within the full sync. Batch 0 makes the replica discard its data.
    pub index: u64,
    /// The last log entry whose effects this batch of keys includes.
    pub at: Sequence,
    /// The scan position at which this batch of keys begins.
    pub from: Cursor,
}

/// A replica's reply to a [`Part`], which reports its progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ack {
    /// The highest [`Part::session`] that the replica has seen, which lets the primary ignore outdated acknowledgements.
    pub session: u64,
    /// The last entry that is known to match the primary's log.
    pub matched: Sequence,
    /// The ID of the full sync in progress and the number of pages received. `None` if the replica is complete up to `matched`,
    /// which includes a new, empty replica.
    pub full_sync: Option<(u64, u64)>,
}
