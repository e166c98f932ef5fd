//! The Raft status of the reachable members, and the checks that decide whether a majority recovery may start. Pure.

use crate::{error::RecoverError, generation::Generation, types::LogId};
use predis_types::NodeId;
use serde::{Deserialize, Serialize};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// One member's Raft status. The field names are part of the wire format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The identifier of the latest majority recovery that the member has joined, or 0 if there was none.
    pub generation: Generation,
    /// Whether the member knows that Raft committed its latest majority recovery. If so, members that missed it are excluded.
    pub(crate) settled: bool,
    pub(crate) term: u64,
    pub(crate) last: Option<LogId>,
    /// The member's applied index. It knows that the log is committed up to there.
    pub applied: u64,
    /// The leader, according to this member.
    pub leader: Option<NodeId>,
    /// The time since the member last heard from a leader or, if it is the leader, from a majority.
    pub quiet_ms: u64,
    /// The sets of voters: two during joint consensus, otherwise one. An election needs a majority of each.
    pub(crate) voters: Vec<BTreeSet<NodeId>>,
    /// The gRPC address of each member in this member's metadata.
    pub(crate) members: BTreeMap<NodeId, String>,
    /// The nodes that this member could reach, among those that the recovery's coordinator asked it to probe.
    pub(crate) reaches: BTreeSet<NodeId>,
}

impl MemberStatus {
    /// Returns the index of the member's last log entry.
    pub fn last_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index)
    }

    /// Returns true if `node`, whose status this is, heard from a leader within `quiet_period`. If the leader is another
    /// survivor, only the leader's own status counts, because it keeps sending heartbeats even without a majority.
    pub(super) fn has_recent_leader(
        &self,
        node: NodeId,
        survivors: &BTreeSet<NodeId>,
        quiet_period: Duration,
    ) -> bool {
        let follows_survivor =
            self.leader.is_some_and(|leader| leader != node && survivors.contains(&leader));
        !follows_survivor && u128::from(self.quiet_ms) < quiet_period.as_millis()
    }
}

/// The result of asking every member for its Raft status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSurvey {
    /// The status of each member that replied.
    pub statuses: BTreeMap<NodeId, MemberStatus>,
    /// The gRPC address of each member that replied to the status request.
    pub(super) addresses: BTreeMap<NodeId, String>,
    /// The members that did not reply to the status request.
    pub unreachable: BTreeSet<NodeId>,
}

impl MemberSurvey {
    /// Returns the members that replied to the status request.
    pub fn survivors(&self) -> BTreeSet<NodeId> {
        self.statuses.keys().copied().collect()
    }

    /// Returns the survivor with the most up-to-date log. By Raft's Leader Completeness and Log Matching properties, it has every
    /// committed entry that any survivor has.
    pub fn most_advanced(&self) -> Option<NodeId> {
        let longest = self.statuses.iter().max_by_key(|(node, status)| (status.last, Reverse(**node)));
        longest.map(|(node, _)| *node)
    }

    /// Checks that a recovery may start: `lost` names exactly the unreachable members, no survivor has heard from a leader for
    /// `quiet_period`, and the survivors cannot elect one.
    ///
    /// # Errors
    /// Returns the first obstacle that it finds.
    pub fn check(&self, lost: &BTreeSet<NodeId>, quiet_period: Duration) -> Result<(), RecoverError> {
        let survivors = self.survivors();
        let with_leader = |(node, status): &(&NodeId, &MemberStatus)| {
            status.has_recent_leader(**node, &survivors, quiet_period)
        };
        let in_unfinished_recovery = self.in_unfinished_recovery();
        if let Some((&node, status)) = self.statuses.iter().find(with_leader) {
            if in_unfinished_recovery.is_empty() || in_unfinished_recovery.contains(&node) {
                return Err(RecoverError::LeaderActive { node, quiet_ms: status.quiet_ms });
            }
            return Err(RecoverError::Unfinished(in_unfinished_recovery));
        }
        for (&by, status) in &self.statuses {
            if let Some(&node) = status.reaches.first() {
                return Err(RecoverError::Reachable { node, by });
            }
        }
        if let Some(node) = self.excluded_member() {
            return Err(RecoverError::Excluded { node });
        }
        if *lost != self.unreachable {
            return Err(RecoverError::LostMismatch(self.unreachable.clone()));
        }
        let same = |a: &MemberStatus, b: &MemberStatus| a.generation == b.generation;
        if let Some(node) = self.electable(same) {
            return Err(RecoverError::Electable { node });
        }
        // An unfinished recovery may have split survivors that together are a majority. Starting another would be unsafe: it
        // would reunite them, so they could elect a leader while the recovery forces entries into another member's log.
        match self.electable(|_, _| true) {
            Some(_) => Err(RecoverError::Unfinished(in_unfinished_recovery)),
            None => Ok(()),
        }
    }

    /// Returns the members that joined a recovery that is not known to be committed, and that some other survivor did not join.
    fn in_unfinished_recovery(&self) -> BTreeSet<NodeId> {
        let least = self.statuses.values().map(|status| status.generation.number()).min();
        let ahead = |status: &MemberStatus| !status.settled && Some(status.generation.number()) > least;
        self.statuses.iter().filter(|(_, status)| ahead(status)).map(|(node, _)| *node).collect()
    }

    /// Returns a member that an earlier recovery excluded, or that belongs to a separately recovered part of the cluster.
    fn excluded_member(&self) -> Option<NodeId> {
        let supersedes = |other: &MemberStatus, own: Generation| {
            other.settled && other.generation != own && other.generation.number() >= own.number()
        };
        let is_superseded =
            |status: &MemberStatus| self.statuses.values().any(|other| supersedes(other, status.generation));
        self.statuses.iter().find(|(_, status)| is_superseded(status)).map(|(node, _)| *node)
    }

    /// Returns a member that the survivors could elect. A voter grants its vote if `can_communicate` holds for the two, and the
    /// candidate's log is at least as up to date as its own.
    fn electable(&self, can_communicate: impl Fn(&MemberStatus, &MemberStatus) -> bool) -> Option<NodeId> {
        let grants_vote = |candidate: &MemberStatus, node: &NodeId| {
            let voter = self.statuses.get(node);
            voter.is_some_and(|voter| can_communicate(voter, candidate) && voter.last <= candidate.last)
        };
        let has_majority = |candidate: &MemberStatus, voters: &BTreeSet<NodeId>| {
            2 * voters.iter().filter(|node| grants_vote(candidate, node)).count() > voters.len()
        };
        let electable = |(node, status): &(&NodeId, &MemberStatus)| {
            let is_voter = status.voters.iter().any(|voters| voters.contains(node));
            is_voter && status.voters.iter().all(|voters| has_majority(status, voters))
        };
        self.statuses.iter().find(electable).map(|(node, _)| *node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    const QUIET_PERIOD: Duration = Duration::from_secs(3);

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns the status of a member that has long been without a leader, and whose log ends at `index` in `term`.
    fn status(voters: &[u64], term: u64, index: u64) -> MemberStatus {
        let last = Some(log_id(term, 1, index));
        MemberStatus {
            last,
            term,
            settled: true,
            quiet_ms: 60_000,
            voters: vec![ids(voters)],
            ..MemberStatus::default()
        }
    }

    fn survey(statuses: Vec<(u64, MemberStatus)>, unreachable: &[u64]) -> MemberSurvey {
        let statuses = statuses.into_iter().map(|(node, status)| (NodeId(node), status)).collect();
        MemberSurvey { statuses, addresses: BTreeMap::new(), unreachable: ids(unreachable) }
    }

    #[test]
    fn a_minority_recovers_only_without_exactly_the_unreachable_members() {
        let voters = [1, 2, 3, 4, 5];
        let survey = survey(vec![(4, status(&voters, 2, 9)), (5, status(&voters, 3, 7))], &[1, 2, 3]);
        survey.check(&ids(&[1, 2, 3]), QUIET_PERIOD).unwrap();
        assert_eq!(
            survey.most_advanced(),
            Some(NodeId(5)),
            "the later leader's entry counts, not the longer log"
        );
        for named in [&[][..], &[1, 2], &[1, 2, 3, 4]] {
            let error = survey.check(&ids(named), QUIET_PERIOD).unwrap_err();
            assert_eq!(error, RecoverError::LostMismatch(ids(&[1, 2, 3])));
        }
    }

    #[test]
    fn recent_leader_contact_prevents_recovery() {
        let voters = [1, 2, 3];
        let fresh = MemberStatus { quiet_ms: 2_999, leader: Some(NodeId(1)), ..status(&voters, 2, 9) };
        let with_leader = survey(vec![(3, fresh.clone())], &[1, 2]);
        let error = with_leader.check(&ids(&[1, 2]), QUIET_PERIOD).unwrap_err();
        assert_eq!(error, RecoverError::LeaderActive { node: NodeId(3), quiet_ms: 2_999 });

        // A leader that has lost its majority keeps sending heartbeats to its remaining followers.
        let voters = [1, 2, 3, 4, 5];
        let leader = MemberStatus { leader: Some(NodeId(1)), ..status(&voters, 2, 9) };
        let follower = MemberStatus { quiet_ms: 20, leader: Some(NodeId(1)), ..status(&voters, 2, 9) };
        let minority = survey(vec![(1, leader), (2, follower)], &[3, 4, 5]);
        minority.check(&ids(&[3, 4, 5]), QUIET_PERIOD).unwrap();
    }

    #[test]
    fn survivors_that_can_elect_a_leader_need_no_recovery() {
        let voters = [1, 2, 3];
        let two = survey(vec![(1, status(&voters, 2, 9)), (2, status(&voters, 2, 8))], &[3]);
        assert_eq!(
            two.check(&ids(&[3]), QUIET_PERIOD).unwrap_err(),
            RecoverError::Electable { node: NodeId(1) }
        );

        // Node 2 has an outdated set of voters, and node 1 denies it its vote because node 1's log is longer.
        let moved = survey(vec![(1, status(&[1, 4, 5], 2, 9)), (2, status(&voters, 2, 8))], &[3, 4, 5]);
        moved.check(&ids(&[3, 4, 5]), QUIET_PERIOD).unwrap();

        // During joint consensus, an election needs a majority of both sets.
        let mut joint = status(&[1, 2, 3], 2, 9);
        joint.voters.push(ids(&[3, 4, 5]));
        survey(vec![(1, joint.clone()), (2, joint)], &[3, 4, 5])
            .check(&ids(&[3, 4, 5]), QUIET_PERIOD)
            .unwrap();
    }

    #[test]
    fn a_member_that_another_survivor_reaches_is_not_lost() {
        let mut sees = status(&[1, 2, 3], 2, 9);
        sees.reaches = ids(&[2]);
        let error = survey(vec![(3, sees)], &[1, 2]).check(&ids(&[1, 2]), QUIET_PERIOD).unwrap_err();
        assert_eq!(error, RecoverError::Reachable { node: NodeId(2), by: NodeId(3) });
    }

    #[test]
    fn an_unfinished_recovery_is_reported_when_the_majority_returns() {
        let voters = [1, 2, 3, 4, 5];
        let recovering = |index| {
            let generation = Generation::default().next(1);
            MemberStatus { generation, settled: false, ..status(&voters, 2, index) }
        };
        let two = [(1, recovering(9)), (2, recovering(8))];
        let back =
            survey([&two[..], &[(3, status(&voters, 2, 9)), (4, status(&voters, 2, 9))]].concat(), &[5]);
        let error = back.check(&ids(&[5]), QUIET_PERIOD).unwrap_err();
        assert_eq!(error, RecoverError::Unfinished(ids(&[1, 2])), "3 and 4 lack the votes of these");
        let with_leader = MemberStatus { quiet_ms: 9, leader: Some(NodeId(5)), ..status(&voters, 2, 9) };
        let with_leader = survey([&two[..1], &[(3, with_leader)]].concat(), &[2, 4, 5]);
        let error = with_leader.check(&ids(&[2, 4, 5]), QUIET_PERIOD).unwrap_err();
        assert_eq!(error, RecoverError::Unfinished(ids(&[1])));
        let minority = survey([&two[..1], &[(3, status(&voters, 2, 9))]].concat(), &[2, 4, 5]);
        minority.check(&ids(&[2, 4, 5]), QUIET_PERIOD).expect("they are no majority together either");
    }

    #[test]
    fn a_previously_excluded_member_prevents_recovery() {
        let voters = [1, 2, 3, 4, 5];
        let recovering = Generation::default().next(1);
        let in_generation =
            |generation, settled| MemberStatus { generation, settled, ..status(&voters, 2, 9) };
        let check = |a: MemberStatus, b: MemberStatus| {
            survey(vec![(1, a), (2, b)], &[3, 4, 5]).check(&ids(&[3, 4, 5]), QUIET_PERIOD)
        };
        check(in_generation(recovering, false), in_generation(Generation::default(), true))
            .expect("an interrupted recovery can be run again");
        let error =
            check(in_generation(recovering, true), in_generation(Generation::default(), true)).unwrap_err();
        assert_eq!(error, RecoverError::Excluded { node: NodeId(2) });
        let separate = Generation::default().next(2);
        check(in_generation(recovering, true), in_generation(separate, true))
            .expect_err("two parts that recovered separately");
    }
}
