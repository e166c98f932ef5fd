//! Going on without the majority, as an operator asks for it: who is lost is named, and held against who answers.
//!
//! What the members then do among themselves is Raft's part.

use super::{Shared, guard::Permit};
use predis_meta::ClusterState;
use predis_proto::admin::{Left, RecoverMajorityReply, RecoverMajorityRequest};
use predis_raft::{Decision, RecoverError, RollCall};
use predis_types::NodeId;
use std::collections::BTreeSet;
use tonic::Status;

/// Has those who answer go on, or says what they would do.
pub(super) async fn recover(
    shared: &Shared,
    permit: &Permit,
    request: &RecoverMajorityRequest,
) -> Result<RecoverMajorityReply, Status> {
    let lost: BTreeSet<NodeId> = request.lost.iter().copied().map(NodeId).collect();
    let refused = |error: RecoverError| refused(&error, &shared.meta.published().state);
    let roll = shared.meta.call_roll(shared.limit).await.map_err(refused)?;
    if !request.confirm {
        roll.check(&lost, shared.patience).map_err(refused)?;
        return Ok(reply(&roll, None));
    }
    let at_ms = shared.clock.wall_ms();
    let decision = Decision { actor: permit.actor(), at_ms, patience: shared.patience };
    tracing::warn!(?lost, actor = decision.actor, "an operator requested majority recovery");
    let leader = shared.meta.go_on_without(&roll, &lost, &decision, shared.limit).await.map_err(refused)?;
    Ok(reply(&roll, Some(leader)))
}

fn reply(roll: &RollCall, leader: Option<NodeId>) -> RecoverMajorityReply {
    let left = roll.standings.iter().map(|(node, standing)| Left {
        node_id: node.0,
        last_index: standing.last_index(),
        agreed_index: standing.applied,
    });
    RecoverMajorityReply {
        left: left.collect(),
        most_advanced: roll.most_advanced().map_or(0, |node| node.0),
        leader: leader.map_or(0, |node| node.0),
    }
}

fn refused(error: &RecoverError, state: &ClusterState) -> Status {
    match error {
        RecoverError::Silent(silent) => {
            let name = |node: &NodeId| state.node(*node).map_or("", |member| member.name.as_str());
            let listed: Vec<String> = silent.iter().map(|node| format!("{node} {}", name(node))).collect();
            let listed = if listed.is_empty() { "none".to_owned() } else { listed.join(", ") };
            Status::invalid_argument(format!("lost: must name the unreachable members: {listed}"))
        }
        RecoverError::CutShort { .. } => Status::aborted(error.to_string()),
        _ => Status::failed_precondition(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::tests::founded_state;
    use tonic::Code;

    #[test]
    fn who_does_not_answer_is_said_by_name() {
        let said = |silent: &[u64]| {
            let silent = silent.iter().copied().map(NodeId).collect();
            let status = refused(&RecoverError::Silent(silent), &founded_state());
            assert_eq!(status.code(), Code::InvalidArgument);
            status.message().to_owned()
        };
        assert_eq!(said(&[1]), "lost: must name the unreachable members: 1 node-1");
        assert_eq!(said(&[]), "lost: must name the unreachable members: none");
        let led = RecoverError::Led { node: NodeId(1), quiet_ms: 20 };
        assert_eq!(refused(&led, &founded_state()).code(), Code::FailedPrecondition);
    }
}
