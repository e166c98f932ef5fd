//! `Cluster.RecoverMajority`: continues with the surviving members after a majority of the voters is lost.
//!
//! The operator must name exactly the unreachable members. `predis-raft` implements the recovery protocol.

use super::{Shared, guard::Permit};
use predis_meta::ClusterState;
use predis_proto::admin::{Left, RecoverMajorityReply, RecoverMajorityRequest};
use predis_raft::{MemberSurvey, RecoverError, RecoveryDecision};
use predis_types::NodeId;
use std::collections::BTreeSet;
use tonic::Status;

/// Runs a majority recovery on the reachable members. Without `confirm`, only validates the request and returns a preview.
pub(super) async fn recover(
    shared: &Shared,
    permit: &Permit,
    request: &RecoverMajorityRequest,
) -> Result<RecoverMajorityReply, Status> {
    let lost: BTreeSet<NodeId> = request.lost.iter().copied().map(NodeId).collect();
    let to_status = |error: RecoverError| error_status(&error, &shared.meta.published().state);
    let survey = shared.meta.survey_members(shared.timeout).await.map_err(to_status)?;
    if !request.confirm {
        survey.check(&lost, shared.quiet_period).map_err(to_status)?;
        return Ok(reply(&survey, None));
    }
    let at_ms = shared.clock.wall_ms();
    let decision = RecoveryDecision { actor: permit.actor(), at_ms, quiet_period: shared.quiet_period };
    tracing::warn!(?lost, actor = decision.actor, "an operator requested majority recovery");
    let leader =
        shared.meta.recover_majority(&survey, &lost, &decision, shared.timeout).await.map_err(to_status)?;
    Ok(reply(&survey, Some(leader)))
}

fn reply(survey: &MemberSurvey, leader: Option<NodeId>) -> RecoverMajorityReply {
    let survivors = survey.statuses.iter().map(|(node, status)| Left {
        node_id: node.0,
        last_index: status.last_index(),
        agreed_index: status.applied,
    });
    RecoverMajorityReply {
        left: survivors.collect(),
        most_advanced: survey.most_advanced().map_or(0, |node| node.0),
        leader: leader.map_or(0, |node| node.0),
    }
}

fn error_status(error: &RecoverError, state: &ClusterState) -> Status {
    match error {
        RecoverError::LostMismatch(unreachable) => {
            let name = |node: &NodeId| state.node(*node).map_or("", |member| member.name.as_str());
            let listed: Vec<String> =
                unreachable.iter().map(|node| format!("{node} {}", name(node))).collect();
            let listed = if listed.is_empty() { "none".to_owned() } else { listed.join(", ") };
            Status::invalid_argument(format!("lost: must name the unreachable members: {listed}"))
        }
        RecoverError::Interrupted { .. } => Status::aborted(error.to_string()),
        _ => Status::failed_precondition(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::bootstrapped_state;
    use tonic::Code;

    #[test]
    fn the_error_names_the_unreachable_members() {
        let message_for = |unreachable: &[u64]| {
            let unreachable = unreachable.iter().copied().map(NodeId).collect();
            let status = error_status(&RecoverError::LostMismatch(unreachable), &bootstrapped_state());
            assert_eq!(status.code(), Code::InvalidArgument);
            status.message().to_owned()
        };
        assert_eq!(message_for(&[1]), "lost: must name the unreachable members: 1 node-1");
        assert_eq!(message_for(&[]), "lost: must name the unreachable members: none");
        let leader_active = RecoverError::LeaderActive { node: NodeId(1), quiet_ms: 20 };
        assert_eq!(error_status(&leader_active, &bootstrapped_state()).code(), Code::FailedPrecondition);
    }
}
