//! This node's partitions, each behind its lock, and what it takes to decide about them: who the node is, its clock and its
//! lease.
//!
//! Nobody holds the locks of two partitions. Knows neither tenants nor commands.

mod caller;
mod checkout;
mod copy;
mod here;
mod moment;
mod partition;
mod queue;
mod tap;
mod waiters;

pub use here::Partitions;
pub use queue::Queue;

pub use caller::Caller;
pub(super) use checkout::Checkout;
pub(super) use copy::{Admission, Following, LocalReplica, Pools, PrimaryState, Stream};
pub(super) use here::Circumstances;
pub(super) use moment::Moment;
pub use partition::LongScript;
pub(super) use partition::{LockedPartition, Partition};
pub(super) use tap::{TAP_BYTES, Tap};
pub(super) use waiters::{Waiter, Waiters};
