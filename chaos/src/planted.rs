//! Planted bugs: which scenario shows each, which invariant must notice, and a seed under which it does.

use crate::scenario::{self, Scenario};
use predis_types::planted::Bug;

/// How a planted bug is caught.
pub struct Case {
    /// The bug.
    pub bug: Bug,
    /// The scenario's name.
    pub scenario: &'static str,
    /// The invariants to check. One of them must catch the bug.
    pub invariants: &'static [&'static str],
    /// A seed under which it does.
    pub seed: u64,
}

/// At least one case for every invariant, and for every bug but those that are found by exploration.
pub const CASES: &[Case] = &[
    case(Bug::VoteNotPersisted, "power-loss", &["votes-never-regress"], 1),
    // Entries that were acknowledged and lost show as another entry at the same index, or as a read that misses them.
    case(Bug::AckBeforeSync, "power-loss", &["converged", "metadata-linearizable"], 7),
    case(Bug::SyncErrorIgnored, "disk-faults", &["fail-stop"], 2),
    case(Bug::ReadWithoutQuorum, "partition-and-heal", &["metadata-linearizable"], 2),
    case(Bug::DivergentApply, "leader-crash", &["converged"], 1),
    case(Bug::LeaseIgnored, "partition-and-heal", &["one-lease-holder"], 7),
    case(Bug::LeaseFromReceipt, "slow-then-cut", &["one-lease-holder"], 3),
    case(Bug::LeaseFromReceipt, "slow-then-cut", &["no-lease-after-verdict"], 3),
    case(Bug::IncarnationReused, "back-within-lease", &["no-lost-data"], 1),
    case(Bug::IncarnationReused, "back-within-lease", &["linearizable"], 2),
    case(Bug::IncarnationReused, "back-within-lease", &["durable"], 1),
    case(Bug::ExpiryLate, "leader-crash", &["expiry"], 1),
    case(Bug::ExpiryOnWallClock, "clocks-far-off", &["expiry"], 1),
    case(Bug::LeaseIgnored, "pause-primary", &["one-acknowledger"], 1),
    case(Bug::LeaseOnWallClock, "clocks-far-off", &["one-lease-holder"], 1),
    case(Bug::AckBeforeInSync, "slow-then-cut", &["linearizable", "durable"], 2),
    case(Bug::EvictionUntold, "full-memory", &["durable"], 3),
    case(Bug::ShrinkWithoutCommit, "one-way-partition", &["linearizable", "durable"], 22),
    case(Bug::SnapshotWithoutTail, "drain-under-faults", &["no-lost-data"], 3),
    case(Bug::MoveDropsLateWrites, "drain-over-slow-link", &["no-lost-data"], 1),
    case(Bug::ExpiryRebased, "late-replica-promoted", &["expiry"], 31),
    case(Bug::AgeForgotten, "region-cut-off", &["staleness"], 1),
    case(Bug::StaleReadsAnswered, "region-cut-off", &["staleness"], 1),
    case(Bug::UncommittedShown, "home-torn", &["committed-copies"], 4),
    case(Bug::RecoveryForgotten, "region-lost", &["recovered"], 1),
    case(Bug::ChangeTorn, "leader-crash", &["transactions"], 1),
    case(Bug::ChangeTorn, "leader-crash", &["queue"], 1),
    case(Bug::WatchIgnored, "leader-crash", &["transactions"], 3),
    case(Bug::LeaseIgnored, "home-cut-off", &["isolated-is-silent"], 1),
    case(Bug::ShareNotFollowed, "models-under-faults", &["one-split"], 1),
    case(Bug::ModelUnchecked, "models-under-faults", &["only-checked-models"], 1),
    case(Bug::ModelOutlivesLease, "models-under-faults", &["no-model-without-lease"], 1),
    case(Bug::ModelRevived, "models-under-faults", &["models-move-on"], 1),
    case(Bug::SecondRollout, "rollouts-under-faults", &["rollouts"], 1),
    case(Bug::RolloutAbandoned, "rollouts-under-faults", &["rollouts"], 3),
    case(Bug::StaleSlot, "device-faults", &["no-lost-data", "linearizable", "durable"], 3),
    case(Bug::LeaseWaitsForData, "blocked-threads", &["busy-stays-up"], 1),
    case(Bug::ReplicasDiscarded, "staggered-pauses", &["no-needless-loss"], 2),
    case(Bug::HolderNotAwaited, "staggered-pauses", &["no-needless-loss"], 3),
    case(Bug::HolderNotAwaited, "async-last-holder", &["no-needless-loss"], 4),
    case(Bug::StopWithoutSave, "all-stop", &["no-needless-loss"], 1),
    case(Bug::SaveErasedAtStart, "killed-after-start", &["no-needless-loss"], 2),
    case(Bug::BudgetByCount, "skewed-sizes", &["no-needless-eviction"], 1),
    case(Bug::ScriptRejectedMidway, "no-eviction", &["queue"], 1),
    case(Bug::SlotLocksIgnored, "transfers", &["isolation"], 1),
    case(Bug::SwitchoverBreaksLocks, "transfers", &["isolation"], 4),
    case(Bug::MoveBeforeReplication, "scripts-and-moves-under-faults", &["moves"], 8),
    case(Bug::ScriptReleasesLocks, "scripts-and-moves", &["isolation"], 1),
    case(Bug::KeysShareLocks, "scripts-through-restarts", &["scripts-finish"], 1),
    case(Bug::UndoSkipped, "scripts-and-moves", &["isolation"], 1),
    case(Bug::StopCutsScripts, "scripts-through-restarts", &["scripts-finish"], 2),
    case(Bug::PopFromEveryKey, "scripts-and-moves", &["moves"], 1),
    case(Bug::SilenceIsDeath, "short-pauses", &["no-failover-in-stall"], 2),
    case(Bug::LapsedLeaseRejects, "short-pauses", &["no-error-in-stall"], 1),
    case(Bug::LinkProgressIgnored, "write-burst", &["replicas-stay-in-sync"], 1),
    case(Bug::ElectionsIgnoreDisks, "election-on-slow-disks", &["no-error-in-stall"], 1),
    case(Bug::ReplyBeforeLogSync, "log-always-unreplicated", &["log-durable"], 2),
    case(Bug::ReplicaAckBeforeLogSync, "log-always-after-failover", &["log-durable"], 3),
    case(Bug::LogNeverSynced, "log-everysec-one-node", &["log-durable"], 5),
    case(Bug::SegmentsDeletedEarly, "log-always-unreplicated", &["log-durable"], 17),
    case(Bug::LostTailIgnored, "log-everysec", &["durable"], 1),
    case(Bug::LogDropsQuorumKeys, "log-everysec", &["log-durable"], 2),
    case(Bug::LogDamageIgnored, "log-damaged-unreplicated", &["log-durable"], 1),
    case(Bug::ChangeTorn, "log-everysec-one-node", &["transactions"], 1),
    case(Bug::ChangeTorn, "log-always", &["replicas-equal"], 1),
    case(Bug::ExpiryRebased, "log-everysec-one-node", &["expiry"], 1),
    case(Bug::DamagedSaveIgnored, "save-damaged-unreplicated", &["damaged-files-kept"], 2),
    case(Bug::QueuedWriteAcknowledged, "log-unwritable", &["no-queued-ack"], 1),
    case(Bug::BadDiskKeepsPartitions, "log-one-full-disk", &["bad-disk-steps-aside"], 1),
    case(Bug::ResyncDiscardsLog, "log-resync", &["log-keeps-replicas"], 1),
    case(Bug::LostTailIgnored, "log-everysec-node-late", &["replica-resumes"], 1),
    case(Bug::PanicIgnored, "panics", &["transactions"], 1),
    case(Bug::PanicIgnored, "log-panics", &["replicas-equal"], 5),
    case(Bug::StandbyPromoted, "region-stale-standby", &["primaries-stay-home"], 2),
    case(Bug::LeaderStaysRemote, "region-one-link-back", &["home-serves"], 3),
    case(Bug::LeaderStaysRemote, "home-cut-off", &["voters-spread"], 1),
    case(Bug::ProgressIgnored, "region-bandwidth", &["remote-catches-up"], 1),
    case(Bug::StreamIdNotPinned, "smart-client", &["stream-skips-nothing"], 1),
    case(Bug::NearTrustIgnored, "smart-client", &["near-cache-bounded"], 1),
    case(Bug::GapNotReported, "smart-client", &["gaps-reported"], 1),
    case(Bug::LateMessageRepeated, "smart-client", &["gaps-reported"], 962171),
    case(Bug::RollbackWithoutOldGroup, "rollout-old-group-lost", &["rollouts"], 3),
    case(Bug::SearchIgnoresBacklog, "search-under-faults", &["search-agrees"], 1),
    case(Bug::RestoreIgnoresFailover, "restore-under-faults", &["restore-complete"], 3),
    case(Bug::RenameNotFollowed, "large-lists", &["replicas-equal"], 2),
];

const fn case(bug: Bug, scenario: &'static str, invariants: &'static [&'static str], seed: u64) -> Case {
    Case { bug, scenario, invariants, seed }
}

impl Case {
    /// The scenario.
    pub fn scenario(&self) -> Scenario {
        scenario::named(self.scenario).expect("cases name scenarios that are")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant;

    /// The replication bugs need message orders that the simulated network hardly ever produces, so they are caught by
    /// exploring the state machines (`node/replica/tests/integration/stream`). The health gate needs far more traffic
    /// than a simulation has, so its bug is caught with modelled nodes (`node/rollout/tests/gate`).
    const EXPLORED: [Bug; 3] = [Bug::EpochIgnored, Bug::LogGapIgnored, Bug::GateIgnoresOwnPast];

    #[test]
    fn every_bug_and_every_invariant_has_a_case() {
        for bug in Bug::ALL.into_iter().filter(|bug| !EXPLORED.contains(bug)) {
            assert!(CASES.iter().any(|case| case.bug == bug), "{bug:?}");
        }
        for invariant in invariant::all() {
            assert!(CASES.iter().any(|case| case.invariants == [invariant.name()]), "{}", invariant.name());
        }
        CASES.iter().for_each(|case| assert_eq!(case.scenario().name, case.scenario));
    }
}
