//! Planted bugs: test-only switches at the decision points that keep a promise.
//!
//! The chaos suite turns one on, and the invariant that guards the promise must notice. The switches exist only in
//! builds with debug assertions. In a release build [`active`] is a constant `false`, and they compile to nothing.

/// A bug that can be planted, each named after the rule it breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Bug {
    /// The Raft store answers that a vote is saved without writing it.
    VoteNotPersisted,
    /// The Raft store acknowledges appended entries before they are synced.
    AckBeforeSync,
    /// The Raft store goes on after a sync that failed.
    SyncErrorIgnored,
    /// A metadata read is answered from local state without asking a majority who leads.
    ReadWithoutQuorum,
    /// One node applies a command differently from the others.
    DivergentApply,
    /// A node goes on serving after its lease ran out.
    LeaseIgnored,
    /// A lease is counted from the answer's arrival instead of the request's sending.
    LeaseFromReceipt,
    /// A node that boots keeps the incarnation it had, and so its primaryships.
    IncarnationReused,
    /// A write under quorum is acknowledged before the in-sync set has it.
    AckBeforeInSync,
    /// A replica takes in what a primary of an earlier epoch tells.
    EpochIgnored,
    /// Replicas are not told of what is evicted.
    EvictionUntold,
    /// A replica takes in an entry though the ones before it are missing.
    LogGapIgnored,
    /// A primary counts a smaller in-sync set before that is agreed on.
    ShrinkWithoutCommit,
    /// A copy is taken to be whole without the changes that happened while it was made.
    SnapshotWithoutTail,
    /// A primary gives its partition away without waiting for what it did last to be at the other one.
    MoveDropsLateWrites,
    /// A lease is held against the wall clock, which may be set back.
    LeaseOnWallClock,
    /// A key is served for two seconds after its time has come.
    ExpiryLate,
    /// Keys expire by the wall clock, wherever it jumps.
    ExpiryOnWallClock,
    /// A replica counts a time to live anew from when it hears of it.
    ExpiryRebased,
    /// A copy says that it is as fresh as when it last heard of its primary.
    AgeForgotten,
    /// A copy shows what is not committed, and is read.
    UncommittedShown,
    /// A copy is read however old it is, whatever is allowed.
    StaleReadsAnswered,
    /// A partition that is to go on from an asynchronous copy begins empty.
    RecoveryForgotten,
    /// A replica takes in the first effect of a change and leaves out the others.
    ChangeTorn,
    /// A transaction is carried out whatever became of the keys that it watches.
    WatchIgnored,
    /// A node goes on with the first share of a trial when another one is agreed on.
    ShareNotFollowed,
    /// A model decides although it fails its check.
    ModelUnchecked,
    /// A model decides on a node that has no lease.
    ModelOutlivesLease,
    /// A model that was done with can be tried again.
    ModelRevived,
    /// A string that is moved within a device is looked for in its new slot, and was never copied there.
    StaleSlot,
    /// A rollout starts while another is under way.
    SecondRollout,
    /// A new leader leaves a rollout where it is.
    RolloutAbandoned,
    /// A node renews its lease on the data plane, where a command may block the thread.
    LeaseWaitsForData,
    /// A node discards its replicas when its incarnation ends.
    ReplicasDiscarded,
    /// A partition restarts without waiting for its last holder.
    HolderNotAwaited,
    /// A node that stops does not save the partitions that only it has.
    StopWithoutSave,
    /// Saved keys are erased when a node starts.
    SaveErasedAtStart,
    /// A budget is divided between primaries and replicas by the number of partitions.
    BudgetByCount,
    /// A script's write is rejected for lack of memory after the script has already written.
    ScriptRejectedMidway,
    /// Commands and transactions do not wait for the slots that a transaction across slots has locked.
    SlotLocksIgnored,
    /// A switchover does not wait for the transactions that have locked slots of its partition.
    SwitchoverBreaksLocks,
    /// A move across slots removes an element from its source before the destination's replicas have it.
    MoveBeforeReplication,
    /// A script across slots releases its locks after each call.
    ScriptReleasesLocks,
    /// A script across slots locks the whole slot of each key.
    KeysShareLocks,
    /// A script that gives way to an older one runs again without being undone.
    UndoSkipped,
    /// A node stops without waiting for the scripts that hold locks on it.
    StopCutsScripts,
    /// A blocked pop across slots takes an element from every key that has one, and returns only the first.
    PopFromEveryKey,
    /// The leader declares a silent node dead as soon as its lease has expired.
    SilenceIsDeath,
    /// A node rejects requests as soon as its lease has expired.
    LapsedLeaseRejects,
    /// A replica times out on a partition whose changes are only waiting for their turn on a busy link.
    LinkProgressIgnored,
    /// Election timeouts neither allow for slow disks nor back off.
    ElectionsIgnoreDisks,
    /// Under `appendfsync always`, a primary commits changes that its own log has not synced.
    ReplyBeforeLogSync,
    /// Under `appendfsync always`, a replica acknowledges changes that its log has not synced.
    ReplicaAckBeforeLogSync,
    /// Under `appendfsync everysec`, the periodic sync never runs.
    LogNeverSynced,
    /// A compaction deletes the old segments before it has written the snapshots.
    SegmentsDeletedEarly,
    /// A log that may have lost its last writes counts as complete.
    LostTailIgnored,
    /// A partition that restarts from its last holder's log drops the keys of quorum tenants.
    LogDropsQuorumKeys,
    /// Damage in the middle of a log is cut off like a torn write.
    LogDamageIgnored,
    /// Damaged saved keys are dropped and later overwritten, and the node counts as having nothing.
    DamagedSaveIgnored,
    /// A write is acknowledged although it only sits in the queue of an unwritable log.
    QueuedWriteAcknowledged,
    /// A node whose disk is failing remains the primary of its partitions.
    BadDiskKeepsPartitions,
    /// A replica discards its old data on disk when a full sync begins.
    ResyncDiscardsLog,
    /// A panic only ends its task, and the node keeps serving the partially modified partition.
    PanicIgnored,
    /// A partition restarts from an asynchronous replica without an operator.
    StandbyPromoted,
    /// A Raft leader outside the home region keeps its leadership.
    LeaderStaysRemote,
    /// A transfer to another region times out although it makes progress, and starts over.
    ProgressIgnored,
    /// The smart client sends a blocked XREAD again with `$`, which skips the entries that were added in between.
    StreamIdNotPinned,
    /// The smart client's near cache serves a value although the key's node has not replied for too long.
    NearTrustIgnored,
    /// The smart client's subscriber reconnects without reporting that it may have missed messages.
    GapNotReported,
    /// A subscriber that has moved to another node receives the messages that were still on their way there.
    LateMessageRepeated,
    /// The health gate expects the same errors of every partition, whatever its own past.
    GateIgnoresOwnPast,
    /// A rollout keeps waiting for an old group whose nodes have all been forgotten.
    RollbackWithoutOldGroup,
    /// A restore trusts the writes that a partition acknowledged before it failed over.
    RestoreIgnoresFailover,
    /// A search does not wait for its index to take in earlier writes.
    SearchIgnoresBacklog,
    /// A full sync forgets a key that has been renamed to where its cursor has passed.
    RenameNotFollowed,
}

impl Bug {
    /// Every bug that can be planted.
    pub const ALL: [Bug; 75] = [
        Bug::VoteNotPersisted,
        Bug::AckBeforeSync,
        Bug::SyncErrorIgnored,
        Bug::ReadWithoutQuorum,
        Bug::DivergentApply,
        Bug::LeaseIgnored,
        Bug::LeaseFromReceipt,
        Bug::IncarnationReused,
        Bug::AckBeforeInSync,
        Bug::EpochIgnored,
        Bug::EvictionUntold,
        Bug::LogGapIgnored,
        Bug::ShrinkWithoutCommit,
        Bug::SnapshotWithoutTail,
        Bug::MoveDropsLateWrites,
        Bug::LeaseOnWallClock,
        Bug::ExpiryLate,
        Bug::ExpiryOnWallClock,
        Bug::ExpiryRebased,
        Bug::AgeForgotten,
        Bug::UncommittedShown,
        Bug::StaleReadsAnswered,
        Bug::RecoveryForgotten,
        Bug::ChangeTorn,
        Bug::WatchIgnored,
        Bug::ShareNotFollowed,
        Bug::ModelUnchecked,
        Bug::ModelOutlivesLease,
        Bug::ModelRevived,
        Bug::StaleSlot,
        Bug::SecondRollout,
        Bug::RolloutAbandoned,
        Bug::LeaseWaitsForData,
        Bug::ReplicasDiscarded,
        Bug::HolderNotAwaited,
        Bug::StopWithoutSave,
        Bug::SaveErasedAtStart,
        Bug::BudgetByCount,
        Bug::ScriptRejectedMidway,
        Bug::SlotLocksIgnored,
        Bug::SwitchoverBreaksLocks,
        Bug::MoveBeforeReplication,
        Bug::ScriptReleasesLocks,
        Bug::KeysShareLocks,
        Bug::UndoSkipped,
        Bug::StopCutsScripts,
        Bug::PopFromEveryKey,
        Bug::SilenceIsDeath,
        Bug::LapsedLeaseRejects,
        Bug::LinkProgressIgnored,
        Bug::ElectionsIgnoreDisks,
        Bug::ReplyBeforeLogSync,
        Bug::ReplicaAckBeforeLogSync,
        Bug::LogNeverSynced,
        Bug::SegmentsDeletedEarly,
        Bug::LostTailIgnored,
        Bug::LogDropsQuorumKeys,
        Bug::LogDamageIgnored,
        Bug::DamagedSaveIgnored,
        Bug::QueuedWriteAcknowledged,
        Bug::BadDiskKeepsPartitions,
        Bug::ResyncDiscardsLog,
        Bug::PanicIgnored,
        Bug::StandbyPromoted,
        Bug::LeaderStaysRemote,
        Bug::ProgressIgnored,
        Bug::StreamIdNotPinned,
        Bug::NearTrustIgnored,
        Bug::GapNotReported,
        Bug::LateMessageRepeated,
        Bug::GateIgnoresOwnPast,
        Bug::RollbackWithoutOldGroup,
        Bug::RestoreIgnoresFailover,
        Bug::SearchIgnoresBacklog,
        Bug::RenameNotFollowed,
    ];
}

#[cfg(debug_assertions)]
mod switch {
    use super::Bug;
    use std::cell::Cell;

    thread_local! {
        static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
    }

    /// Plants one bug, or none, on this thread. A simulation runs on one thread.
    pub fn plant(bug: Option<Bug>) {
        PLANTED.with(|planted| planted.set(bug));
    }

    /// Whether the bug is planted on this thread.
    pub fn active(bug: Bug) -> bool {
        PLANTED.with(|planted| planted.get() == Some(bug))
    }
}

#[cfg(debug_assertions)]
pub use switch::{active, plant};

/// Whether the bug is planted on this thread: never, in a build without debug assertions.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn active(_bug: Bug) -> bool {
    false
}

/// Does nothing, because a build without debug assertions has no switches.
///
/// # Panics
/// If a bug is to be planted.
#[cfg(not(debug_assertions))]
pub fn plant(bug: Option<Bug>) {
    assert!(
        bug.is_none(),
        "bugs can only be planted in a build with debug assertions, such as the profile `sim`"
    );
}
