//! Reports the results of a rollout's health gate, which compares the new nodes with the old. Only the Raft leader has them.

use super::Shared;
use predis_proto::{
    admin::{GateCheck, GateEvaluation, GateReply},
    node::{self, node_client::NodeClient},
};
use predis_rollout::{Check, Evaluation, Measure, Period, STRIKES_TO_FAIL, WINDOWS};
use predis_types::lock;
use prost::Message;
use tonic::Status;

/// Fetches the rollout health comparisons of new and old nodes that the Raft leader made after the time `after_ms`.
pub(super) async fn from_leader(shared: &Shared, after_ms: u64) -> Result<GateReply, Status> {
    let leadership = shared.meta.leadership();
    if leadership.is_me {
        return Ok(local(shared, after_ms));
    }
    let addr = leadership.leader.and_then(|leader| shared.meta.address(leader));
    let addr =
        addr.ok_or_else(|| Status::unavailable("there is no Raft leader to report the gate's figures"))?;
    let call = |channel| async move { NodeClient::new(channel).gate(node::GateRequest { after_ms }).await };
    let reply = shared.meta.channels().call(&addr, shared.timeout / 2, call).await.map_err(|error| {
        Status::unavailable(format!("the Raft leader did not report the gate's figures: {error}"))
    })?;
    GateReply::decode(reply.encoded)
        .map_err(|error| Status::internal(format!("the Raft leader sent invalid figures: {error}")))
}

/// Returns the rollout health comparisons of new and old nodes that this node made as Raft leader after the time `after_ms`.
pub(super) fn local(shared: &Shared, after_ms: u64) -> GateReply {
    let log = lock(&shared.status.gate_log);
    GateReply {
        number: log.number(),
        evaluations: log.evaluations().filter(|entry| entry.at_ms > after_ms).map(evaluation).collect(),
        strikes_to_fail: STRIKES_TO_FAIL as u32,
        windows: WINDOWS as u32,
    }
}

fn evaluation(evaluation: &Evaluation) -> GateEvaluation {
    GateEvaluation {
        at_ms: evaluation.at_ms,
        is_step: evaluation.period == Period::Step,
        share: evaluation.share,
        verdict: evaluation.verdict.name().to_owned(),
        reason: evaluation.reason.clone(),
        strikes: evaluation.strikes as u32,
        checks: evaluation.checks.iter().map(check).collect(),
    }
}

fn check(check: &Check) -> GateCheck {
    let (name, threshold_us) = match check.measure {
        Measure::Errors => ("errors", 0),
        Measure::Outages => ("outages", 0),
        Measure::Latency { threshold_us } => ("latency", threshold_us),
        Measure::Misses => ("misses", 0),
        Measure::Traffic => ("traffic", 0),
        Measure::Probes { threshold_us } => ("probes", threshold_us),
    };
    GateCheck {
        name: name.to_owned(),
        new_ratio: check.new.ratio(),
        new_count: check.new.total as u64,
        old_ratio: check.old.ratio(),
        old_count: check.old.total as u64,
        limit: check.limit,
        is_exceeded: check.is_exceeded,
        threshold_us,
        node_id: check.node.map_or(0, |node| node.0),
    }
}
