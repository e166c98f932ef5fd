//! Decides what a node may do with one partition: whether to serve a request, and whether to keep, create or drop its
//! replica.
//!
//! A node's local data for a partition (its shard) is valid for one epoch, and each change of primary starts a new epoch.
//! [`replica_transition`] decides whether the data carries over into it.
//!
//! These functions read no clock and no stored data. The validity of the lease is an argument.

use crate::{stream::Members, switchover::Hold};
use predis_types::{
    Epoch, NodeId, Replica,
    planted::{self, Bug},
};

/// A partition's primary and epoch, according to the applied cluster metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ownership {
    /// The primary, if the partition has one.
    pub primary: Option<Replica>,
    /// The epoch, which numbers the partition's successive primaries.
    pub epoch: Epoch,
}

/// The local node's state at the moment of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Local {
    /// The node's ID and boot counter.
    pub identity: Replica,
    /// Whether the node's lease is currently valid.
    pub lease_valid: bool,
    /// How a switchover of this partition affects requests. `Open` if no switchover is in progress.
    pub hold: Hold,
    /// The epoch in which the local replica is the primary, or `None` if the node has no primary replica.
    pub shard: Option<Epoch>,
}

/// How to handle a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Decision {
    /// Execute the request on the local shard, and check [`may_reply`] before queueing the reply.
    Serve {
        /// The epoch in which the shard is served.
        epoch: Epoch,
    },
    /// Reply with a MOVED redirection to the given node.
    Moved(NodeId),
    /// Reply with CLUSTERDOWN: the partition has no live primary, or the local node is the primary but has no lease.
    ClusterDown,
    /// Delay the request until a planned change of primary (a switchover) has succeeded, failed or timed out.
    Wait,
    /// Reply with TRYAGAIN.
    TryAgain,
}

/// How to handle a read-only request from a client that accepts reads from replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReadDecision {
    /// Execute the request on the local replica, although this node does not serve the partition as its primary.
    FromReplica,
    /// Reply that the local replica is too stale and that no primary is available.
    TooStale,
    /// Handle the request like any other request.
    Regular(Decision),
}

/// A summary of the node's replica of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaSummary {
    /// The last epoch in which the replica was known to be valid.
    pub epoch: Epoch,
    /// How many times the partition had lost its data as of `epoch`. See [`Members::lost`].
    pub lost: u64,
    /// Whether the replica is complete. It is incomplete during a full sync.
    pub is_complete: bool,
    /// Whether the replica is complete and has applied only committed writes. Such data stays a valid prefix of the primary's
    /// history in `epoch` and in all later epochs, until the partition loses its data.
    pub clean: bool,
    /// Whether the node holds the data as the primary or as a replica.
    pub role: Role,
}

/// The role in which a node holds a partition's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// The node is the primary.
    Primary {
        /// Whether the primary has stopped for a switchover and every in-sync replica has all of its writes.
        drained: bool,
    },
    /// The node is a replica.
    Replica,
}

/// What a node must do with its replica after the cluster metadata has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplicaTransition {
    /// Do nothing: the node has no replica and is not assigned one.
    None,
    /// Keep the replica unchanged.
    Keep,
    /// Become or remain the primary, in the metadata's epoch.
    Primary {
        /// Whether to discard any existing data and start empty.
        empty: bool,
    },
    /// Become or remain a replica, in the metadata's epoch.
    Replica {
        /// Whether to discard any existing data and start empty.
        empty: bool,
    },
    /// Drop the replica.
    Discard,
}

/// Decides how to handle a request for a partition.
///
/// A request for another node's partition gets MOVED even without a lease, because a redirection promises nothing about data. If
/// the recorded primary is this node before a restart, no node serves the partition until the cluster metadata changes.
pub fn decide(local: &Local, owner: &Ownership) -> Decision {
    let Some(primary) = owner.primary else { return Decision::ClusterDown };
    if primary.node != local.identity.node {
        return Decision::Moved(primary.node);
    }
    if primary.incarnation != local.identity.incarnation {
        return Decision::ClusterDown;
    }
    match local.hold {
        Hold::Moved(target) => Decision::Moved(target),
        _ if !local.lease_valid => Decision::ClusterDown,
        Hold::Wait => Decision::Wait,
        Hold::TryAgain => Decision::TryAgain,
        Hold::Open if local.shard == Some(owner.epoch) => Decision::Serve { epoch: owner.epoch },
        // The metadata names this node as the primary, but the shard for that epoch is not ready yet.
        Hold::Open => Decision::TryAgain,
    }
}

/// Returns true if the reply to a command that ran in epoch `executed` may be queued.
///
/// Call this after execution, with freshly read arguments, so that a primary that was paused and deposed in between
/// cannot acknowledge the command. A switchover that has started in the meantime does not prevent the reply, because a
/// switchover waits for running commands before it requests the promotion.
pub fn may_reply(local: &Local, owner: &Ownership, executed: Epoch) -> bool {
    owner.primary == Some(local.identity)
        && owner.epoch == executed
        && local.lease_valid
        && !matches!(local.hold, Hold::Moved(_))
}

/// Returns true if a replica should accept a replication message that `from` sent as the primary of `epoch`. Both must
/// match the primary and epoch in the replica's own cluster metadata.
pub fn may_replicate(owner: &Ownership, from: Replica, epoch: Epoch) -> bool {
    *owner == Ownership { primary: Some(from), epoch } || planted::active(Bug::EpochIgnored)
}

/// Decides how to handle a read-only request that a replica may serve. `decision` is the result of [`decide`]. The
/// local replica is used if it lags by at most `bound_us`. `stale_us` is its lag, or `None` if the node has no readable
/// replica.
pub fn decide_read(decision: Decision, stale_us: Option<u64>, bound_us: u64) -> ReadDecision {
    let bound_us = if planted::active(Bug::StaleReadsAnswered) { u64::MAX } else { bound_us };
    match (decision, stale_us) {
        (Decision::Moved(_) | Decision::ClusterDown, Some(stale_us)) if stale_us <= bound_us => {
            ReadDecision::FromReplica
        }
        (Decision::ClusterDown, Some(_)) => ReadDecision::TooStale,
        _ => ReadDecision::Regular(decision),
    }
}

/// Decides what the node `me` must do with its replica. Call this whenever the applied cluster metadata changes. No
/// lease is needed, because holding a replica is harmless as long as the replica is not served.
///
/// Data carries over into a new epoch if the replica is in that epoch's in-sync set and the partition has not lost its data in
/// between. This is safe even if the node skipped some epochs. A replica can join the in-sync set only by replicating from the
/// current primary, so one that is already listed in an epoch that is new to it never left the set, and has every committed
/// write. A deposed primary may have writes that no other node has, so its data carries over only if it was drained: it had
/// stopped serving, and every in-sync replica had caught up.
///
/// A replica that is not in sync also keeps its data if it exposes only committed writes. Any new primary was in sync,
/// and so has all of those writes in the same order. The replica catches up on later writes if the backlog still has
/// them.
///
/// While the partition has no primary, a complete replica stays unchanged, including the writes that it received but
/// never saw committed, because it may be the most complete data left. The replica is evaluated once there is a primary
/// again, as if the metadata in between had not existed.
///
/// If a lost partition is recovered from one chosen replica, that replica keeps its data and becomes the primary. Every
/// other replica must start empty, however much data it has, because it may have writes that the chosen replica lacks.
pub fn replica_transition(
    me: Replica,
    held: Option<&ReplicaSummary>,
    owner: &Ownership,
    members: &Members,
) -> ReplicaTransition {
    let is_primary = owner.primary == Some(me);
    if !is_primary && !members.assigned.contains(&me) {
        return if held.is_some() { ReplicaTransition::Discard } else { ReplicaTransition::None };
    }
    let is_intact_replica =
        |held: &ReplicaSummary| held.is_complete && held.role == Role::Replica && held.lost == members.lost;
    if owner.primary.is_none() && held.is_some_and(is_intact_replica) {
        return ReplicaTransition::Keep;
    }
    let keeps_data = held.is_some_and(|held| {
        // A complete replica in the in-sync set has every committed write.
        let stayed_in_sync = held.is_complete && members.in_sync.contains(&me);
        // A former primary may have writes that the new one lacks, unless it stopped and let its replicas catch up first.
        let has_no_divergent_writes = is_primary || held.role != Role::Primary { drained: false };
        // A replica with only committed writes can catch up, even if it is not in sync.
        let can_catch_up = held.clean && held.role == Role::Replica && !is_primary;
        // The partition lost all its in-sync replicas, and this replica's data was chosen to restart it from.
        let recovered = is_primary && members.recovered && held.is_complete && held.lost + 1 == members.lost;
        let is_continuous = held.lost == members.lost
            && (held.epoch == owner.epoch || stayed_in_sync && has_no_divergent_writes || can_catch_up);
        let recovered = recovered && !planted::active(Bug::RecoveryForgotten);
        is_continuous || recovered && held.role == Role::Replica
    });
    if keeps_data && held.is_some_and(|held| held.epoch == owner.epoch) {
        return ReplicaTransition::Keep;
    }
    if is_primary {
        ReplicaTransition::Primary { empty: !keeps_data }
    } else {
        ReplicaTransition::Replica { empty: !keeps_data }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::Incarnation;

    const ME: Replica = Replica { node: NodeId(1), incarnation: Incarnation(5) };
    const BEFORE: Replica = Replica { node: NodeId(1), incarnation: Incarnation(4) };
    const OTHER: Replica = Replica { node: NodeId(2), incarnation: Incarnation(9) };

    fn local() -> Local {
        Local { identity: ME, lease_valid: true, hold: Hold::Open, shard: Some(Epoch(7)) }
    }

    fn owner(primary: Option<Replica>, epoch: u64) -> Ownership {
        Ownership { primary, epoch: Epoch(epoch) }
    }

    #[test]
    fn a_request_is_served_only_with_everything_in_order() {
        let mine = owner(Some(ME), 7);
        assert_eq!(decide(&local(), &mine), Decision::Serve { epoch: Epoch(7) });
        let no_lease = Local { lease_valid: false, ..local() };
        assert_eq!(decide(&no_lease, &mine), Decision::ClusterDown);
        assert_eq!(decide(&local(), &owner(Some(BEFORE), 7)), Decision::ClusterDown);
        assert_eq!(decide(&local(), &owner(None, 7)), Decision::ClusterDown);
        assert_eq!(decide(&local(), &owner(Some(OTHER), 8)), Decision::Moved(NodeId(2)));
        assert_eq!(decide(&no_lease, &owner(Some(OTHER), 8)), Decision::Moved(NodeId(2)));
        assert_eq!(decide(&local(), &owner(Some(ME), 8)), Decision::TryAgain, "shard of another epoch");
        assert_eq!(decide(&Local { shard: None, ..local() }, &mine), Decision::TryAgain);
        for (hold, expected) in [
            (Hold::Wait, Decision::Wait),
            (Hold::TryAgain, Decision::TryAgain),
            (Hold::Moved(NodeId(2)), Decision::Moved(NodeId(2))),
        ] {
            assert_eq!(decide(&Local { hold, ..local() }, &mine), expected);
        }
        let waiting = Local { hold: Hold::Wait, lease_valid: false, ..local() };
        assert_eq!(decide(&waiting, &mine), Decision::ClusterDown, "holding promises an answer");
    }

    #[test]
    fn a_reply_needs_the_same_epoch_and_a_lease_still() {
        let mine = owner(Some(ME), 7);
        assert!(may_reply(&local(), &mine, Epoch(7)));
        assert!(may_reply(&Local { hold: Hold::Wait, ..local() }, &mine, Epoch(7)));
        assert!(!may_reply(&local(), &mine, Epoch(6)));
        assert!(!may_reply(&Local { lease_valid: false, ..local() }, &mine, Epoch(7)));
        assert!(!may_reply(&Local { hold: Hold::Moved(NodeId(2)), ..local() }, &mine, Epoch(7)));
        assert!(!may_reply(&local(), &owner(Some(OTHER), 8), Epoch(7)));
        assert!(!may_reply(&local(), &owner(Some(BEFORE), 7), Epoch(7)));
    }

    fn members(in_sync: &[Replica], assigned: &[Replica], lost: u64) -> Members {
        let set = |replicas: &[Replica]| replicas.iter().copied().collect();
        Members { version: 1, lost, in_sync: set(in_sync), assigned: set(assigned), ..Members::default() }
    }

    #[test]
    fn data_carries_over_only_if_in_sync_and_never_lost() {
        let held =
            ReplicaSummary { epoch: Epoch(7), lost: 2, is_complete: true, clean: false, role: Role::Replica };
        let both = members(&[ME, OTHER], &[ME, OTHER], 2);
        let step = |held: &ReplicaSummary, owner, members: &Members| {
            replica_transition(ME, Some(held), &owner, members)
        };
        assert_eq!(step(&held, owner(Some(OTHER), 7), &both), ReplicaTransition::Keep);
        assert_eq!(step(&held, owner(Some(OTHER), 8), &both), ReplicaTransition::Replica { empty: false });
        assert_eq!(step(&held, owner(Some(ME), 8), &both), ReplicaTransition::Primary { empty: false });
        let restart_empty = ReplicaTransition::Replica { empty: true };
        assert_eq!(
            step(&ReplicaSummary { is_complete: false, ..held }, owner(Some(OTHER), 8), &both),
            restart_empty
        );
        assert_eq!(step(&held, owner(Some(OTHER), 8), &members(&[OTHER], &[ME, OTHER], 2)), restart_empty);
        // The partition lost its data and restarted empty with this node as its primary, so the node must discard its old data.
        let mine = members(&[ME], &[ME], 3);
        assert_eq!(step(&held, owner(Some(ME), 9), &mine), ReplicaTransition::Primary { empty: true });
        // An incomplete replica is kept while the epoch lasts, so that its full sync can continue.
        let late = ReplicaSummary { is_complete: false, ..held };
        assert_eq!(step(&late, owner(Some(OTHER), 7), &both), ReplicaTransition::Keep);
        assert_eq!(
            step(&held, owner(Some(OTHER), 8), &members(&[OTHER], &[OTHER], 2)),
            ReplicaTransition::Discard
        );
        assert_eq!(
            replica_transition(ME, None, &owner(Some(OTHER), 8), &members(&[], &[OTHER], 0)),
            ReplicaTransition::None
        );
        assert_eq!(
            replica_transition(ME, None, &owner(Some(ME), 1), &mine),
            ReplicaTransition::Primary { empty: true }
        );
        assert_eq!(replica_transition(ME, None, &owner(Some(OTHER), 8), &both), restart_empty);
    }

    #[test]
    fn a_lagging_replica_with_only_committed_writes_keeps_its_data() {
        let held =
            ReplicaSummary { epoch: Epoch(7), lost: 2, is_complete: true, clean: true, role: Role::Replica };
        let step = |held: ReplicaSummary, primary, members: &Members| {
            replica_transition(ME, Some(&held), &owner(primary, 9), members)
        };
        let behind = members(&[OTHER], &[ME, OTHER], 2);
        assert_eq!(step(held, Some(OTHER), &behind), ReplicaTransition::Replica { empty: false });
        assert_eq!(
            step(held, Some(OTHER), &members(&[OTHER], &[ME, OTHER], 3)),
            ReplicaTransition::Replica { empty: true }
        );
        assert_eq!(step(held, Some(OTHER), &members(&[OTHER], &[OTHER], 2)), ReplicaTransition::Discard);
        let drained = ReplicaSummary { role: Role::Primary { drained: true }, ..held };
        assert_eq!(step(drained, Some(OTHER), &behind), ReplicaTransition::Replica { empty: true });
        let lost = members(&[ME], &[ME], 3);
        assert_eq!(step(held, Some(ME), &lost), ReplicaTransition::Primary { empty: true });
        let recovered = |members: Members| Members { recovered: true, ..members };
        assert_eq!(
            step(held, Some(ME), &recovered(lost.clone())),
            ReplicaTransition::Primary { empty: false }
        );
        let incomplete = ReplicaSummary { is_complete: false, clean: false, ..held };
        assert_eq!(step(incomplete, Some(ME), &recovered(lost)), ReplicaTransition::Primary { empty: true });
        let twice = members(&[ME], &[ME], 4);
        assert_eq!(step(held, Some(ME), &recovered(twice)), ReplicaTransition::Primary { empty: true });
        let others = members(&[OTHER], &[ME, OTHER], 3);
        assert_eq!(step(held, Some(OTHER), &recovered(others)), ReplicaTransition::Replica { empty: true });
    }

    #[test]
    fn a_complete_replica_is_kept_while_there_is_no_primary() {
        let held =
            ReplicaSummary { epoch: Epoch(7), lost: 2, is_complete: true, clean: false, role: Role::Replica };
        let step = |held: ReplicaSummary, members: &Members| {
            replica_transition(ME, Some(&held), &owner(None, 8), members)
        };
        for in_sync in [&[][..], &[OTHER], &[ME, OTHER]] {
            let mut members = members(in_sync, &[ME, OTHER], 2);
            assert_eq!(step(held, &members), ReplicaTransition::Keep, "with what may not be committed");
            assert_eq!(
                step(ReplicaSummary { is_complete: false, ..held }, &members),
                ReplicaTransition::Replica { empty: true }
            );
            members.lost += 1;
            assert_eq!(step(held, &members), ReplicaTransition::Replica { empty: true });
        }
        let as_primary = ReplicaSummary { role: Role::Primary { drained: false }, ..held };
        assert_eq!(
            step(as_primary, &members(&[OTHER], &[ME, OTHER], 2)),
            ReplicaTransition::Replica { empty: true }
        );
        assert_eq!(step(held, &members(&[], &[OTHER], 2)), ReplicaTransition::Discard);
    }

    #[test]
    fn a_fresh_enough_replica_serves_reads() {
        let moved = Decision::Moved(NodeId(2));
        for elsewhere in [moved, Decision::ClusterDown] {
            assert_eq!(decide_read(elsewhere, Some(5), 5), ReadDecision::FromReplica);
            assert_eq!(decide_read(elsewhere, None, 5), ReadDecision::Regular(elsewhere));
        }
        assert_eq!(
            decide_read(moved, Some(6), 5),
            ReadDecision::Regular(moved),
            "the primary has a better one"
        );
        assert_eq!(decide_read(Decision::ClusterDown, Some(6), 5), ReadDecision::TooStale);
        for here in [Decision::Serve { epoch: Epoch(1) }, Decision::Wait, Decision::TryAgain] {
            assert_eq!(decide_read(here, Some(0), 5), ReadDecision::Regular(here));
        }
    }

    #[test]
    fn a_deposed_primary_keeps_its_data_only_if_drained() {
        let role = |drained| Role::Primary { drained };
        let as_primary = |drained| ReplicaSummary {
            epoch: Epoch(7),
            lost: 0,
            is_complete: true,
            clean: true,
            role: role(drained),
        };
        let both = members(&[ME, OTHER], &[ME, OTHER], 0);
        let step = |held: ReplicaSummary, primary, epoch| {
            replica_transition(ME, Some(&held), &owner(Some(primary), epoch), &both)
        };
        assert_eq!(step(as_primary(true), OTHER, 8), ReplicaTransition::Replica { empty: false });
        assert_eq!(step(as_primary(false), OTHER, 8), ReplicaTransition::Replica { empty: true });
        assert_eq!(step(as_primary(false), ME, 8), ReplicaTransition::Primary { empty: false });
        assert_eq!(step(as_primary(false), ME, 7), ReplicaTransition::Keep);
    }
}
