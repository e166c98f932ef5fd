//! Sans-io state machines that decide which node may serve a partition, and keep its replicas equal: leases, ownership,
//! switchovers and replication.
//!
//! ```text
//! node:   Holder  --renewal(seq)-->  Grantor :leader        every call is given the local monotonic time
//!           |     <--grant(seq)----     |
//!        is_valid(now)          declare_dead(now) -> the leader commits a new epoch with another primary
//!           v
//! decide(identity, owner, lease, switchover) -> Serve | Moved | ClusterDown | Wait | TryAgain
//! ```
//! Messages and the time are arguments, and the actions to take are return values. The crate uses no sockets, Raft library,
//! clock or stored data. All times are microseconds on the calling machine's monotonic clock, and times from two machines are
//! never compared.

mod lease;
mod partition;
mod stream;
mod switchover;

pub use lease::{
    Grant, Grantor, Holder, LeaseConfig, LeaseDenial, MemberLease, Renewal, RenewalOutcome, Ticket,
};
pub use partition::{
    Decision, Local, Ownership, ReadDecision, ReplicaSummary, ReplicaTransition, Role, decide, decide_read,
    may_replicate, may_reply, replica_transition,
};
pub use stream::{
    Ack, Cursor, Entries, EntryStore, EpochEnd, Freshness, Members, PageHead, Part, PrimaryStream, Received,
    RemoteStatus, ReplicaStream, ResponsiveLag, Run, SetChange, StreamConfig,
};
pub use switchover::{
    Hold, Phase, Promotion, PromotionOutcome, Switchover, SwitchoverConfig, SwitchoverStep,
};
