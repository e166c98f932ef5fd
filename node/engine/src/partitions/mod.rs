//! The node's partitions, each behind its own lock, and the node state that decides whether a partition may be served:
//! the node's identity, clock and lease.
//!
//! No thread ever holds the locks of two partitions. This module does not manage tenants or execute commands.

mod buffer_limits;
mod caller;
mod capture;
mod checkout;
mod flushes;
mod freshness;
mod kept_lock;
mod local_replica;
mod lock_order;
mod lock_targets;
mod locks;
mod log_usage;
mod partition;
mod prefetch;
mod queue;
mod table;
mod throttle;
mod timestamp;
mod waiters;

pub use caller::Caller;
pub use flushes::{Flush, Flushes};
pub use kept_lock::KeptLock;
pub use lock_order::LockBan;
pub use partition::LongScript;
pub use queue::{Batcher, Marks, ReplicationQueue};
pub use table::Partitions;

pub(super) use capture::{ChangeCapture, ReaderKind};
pub(super) use checkout::Checkout;
pub(super) use freshness::KeepaliveTime;
pub(super) use local_replica::{
    Admission, LocalReplica, PageId, Pools, PrimaryState, ReplicaRole, ReplicaState,
};
pub(super) use lock_targets::LockScope;
pub use lock_targets::{LockSet, LockTarget};
pub use locks::Locking;
pub(super) use locks::{LockLease, LockTable};
pub(super) use log_usage::LogTotals;
pub(super) use partition::{LockedPartition, MAX_SHARED_WAIT_US, Partition, PartitionGuard};
pub(super) use table::NodeEnvironment;
pub(super) use throttle::WriteThrottle;
pub(super) use timestamp::Timestamp;
pub use waiters::BlockingKeys;
pub(super) use waiters::{WaitQueue, Waiter, Waiters};
