//! Decides when a leader steps down because its followers cannot reach it.
//!
//! Heartbeats use connections that the leader opens, and lease renewals use connections that the members open. So a leader that
//! accepts no connections can stay in office while all leases expire. It would declare every other node dead, and its
//! heartbeats would prevent the election of a reachable leader.

use predis_types::NodeId;
use std::collections::BTreeSet;

/// Returns true if the leader and the voters that still renew their leases are not a majority. Call it right after a majority
/// has confirmed `leader`: some of the other voters must then be alive, and unable to reach it. A sole voter has no successor,
/// so it never counts as unreachable.
pub(crate) fn is_unreachable(
    leader: NodeId,
    voters: &BTreeSet<NodeId>,
    up: &BTreeSet<NodeId>,
    expired: &BTreeSet<NodeId>,
) -> bool {
    let renewing =
        voters.iter().filter(|node| **node == leader || (up.contains(node) && !expired.contains(node)));
    voters.len() > 1 && 2 * renewing.count() <= voters.len()
}

/// How often a leader tries to step down before it declares nodes dead anyway. If no other member can be elected, an
/// unreachable leader is better than none.
const MAX_ATTEMPTS: u8 = 2;

/// Counts a leader's attempts to step down. The count outlasts its term, because voters without an alternative re-elect it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StepDownAttempts(u8);

impl StepDownAttempts {
    /// Counts another attempt and returns true, unless the limit has been reached.
    pub(crate) fn try_again(&mut self) -> bool {
        let is_allowed = self.0 < MAX_ATTEMPTS;
        self.0 += u8::from(is_allowed);
        is_allowed
    }

    /// Resets the count. Call it when another member leads, or when all members renew their leases again.
    pub(crate) fn reset(&mut self) {
        self.0 = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_cut_off(voters: &[u64], up: &[u64], expired: &[u64]) -> bool {
        let set = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        is_unreachable(NodeId(1), &set(voters), &set(up), &set(expired))
    }

    #[test]
    fn a_leader_is_unreachable_if_no_majority_renews() {
        assert!(is_cut_off(&[1, 2, 3], &[1, 2, 3], &[2, 3]));
        assert!(is_cut_off(&[1, 2, 3], &[1, 3], &[3]), "2 is known to be down, so 3 confirmed");
        assert!(is_cut_off(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5, 6], &[3, 4, 5]));
        assert!(is_cut_off(&[1, 2, 3], &[1, 2, 3], &[1, 2, 3]), "its own lease does not count");
    }

    #[test]
    fn a_leader_is_reachable_if_a_majority_renews() {
        assert!(!is_cut_off(&[1, 2, 3], &[1, 2, 3], &[3]));
        assert!(!is_cut_off(&[1, 2, 3], &[1, 2, 3, 4, 5], &[3, 4, 5]), "learners do not confirm a leader");
        assert!(!is_cut_off(&[1, 2, 3], &[1, 2, 3], &[1]), "its own process may have restarted");
        assert!(!is_cut_off(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5], &[4, 5]));
    }

    #[test]
    fn a_sole_voter_never_steps_down() {
        assert!(!is_cut_off(&[1], &[1, 2], &[1, 2]));
        assert!(!is_cut_off(&[1], &[1, 2], &[2]));
    }

    #[test]
    fn a_leader_tries_to_step_down_only_twice() {
        let mut attempts = StepDownAttempts::default();
        for _ in 0..2 {
            assert_eq!([(); 4].map(|()| attempts.try_again()), [true, true, false, false]);
            attempts.reset();
        }
    }
}
