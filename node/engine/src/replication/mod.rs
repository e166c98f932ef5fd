//! The primary's side of replication. Each change to a partition goes to the partition's replicas, to a backup in
//! progress, and to the sink that serves client-side caching and keyspace notifications.
//!
//! ```text
//! effects.rs        an operation records its effects in an EffectBuffer
//! primary.rs        Replication::deliver appends them to the log as one change, and marks each replica's queue
//! flow_control.rs   the writer waits if a backup, a snapshot or a replica is far behind
//! messages.rs       a sender task builds the next message for its replica, and passes the replica's reply back
//! heartbeats.rs     while nothing changes, one keepalive replaces the heartbeats of all partitions
//! remote.rs         messages to another region carry changes first, and pages in the space that is left
//! in_sync.rs        replies and timeouts determine which replicas should be in the in-sync set
//! durability.rs     under `appendfsync always`, commits also wait for the append-only log
//! ```
//! This module drives the state machines of `predis_replica` under the partitions' locks. The node provides the transport,
//! and the `replicas` module is the receiving side.

mod backlog;
mod durability;
mod effects;
mod flow_control;
mod heartbeats;
mod in_sync;
mod messages;
mod primary;
mod rate_limit;
mod remote;
mod tentative;

pub use durability::SyncCount;
pub use effects::{EffectCounts, EffectSink};
pub use heartbeats::{HeartbeatRound, Heartbeats};
pub use in_sync::InSyncAction;
pub use messages::{Message, Page, PartitionUpdate, ReplicaReply};
pub use primary::{
    AckCount, ChangePosition, FullSyncProgress, Replication, ReplicationCounts, ReplicationProgress,
};
pub use tentative::Outbox;
pub(crate) use tentative::Tentative;

pub(super) use effects::{ChangeOrigin, EffectBuffer, EffectForms};
pub(super) use flow_control::WriteDelay;
pub(super) use messages::page_size_bytes;
