//! The node's partitions, each behind its own lock, and the node state that decides whether a partition may be served:
//! the node's identity, clock and lease.
//!
//! No thread ever holds the locks of two partitions. This module does not manage tenants or execute commands.

mod caller;
mod capture;
mod checkout;
mod local_replica;
mod partition;
mod queue;
mod table;
mod timestamp;
mod waiters;

pub use caller::Caller;
pub use partition::LongScript;
pub use queue::Queue;
pub use table::Partitions;

pub(super) use capture::{TAP_BYTES, Tap};
pub(super) use checkout::Checkout;
pub(super) use local_replica::{Admission, Following, LocalReplica, PageId, Pools, PrimaryState, Stream};
pub(super) use partition::{LockedPartition, Partition};
pub(super) use table::Circumstances;
pub(super) use timestamp::Moment;
pub(super) use waiters::{Waiter, Waiters};
