//! The admin API's `Rollouts` service. It records rollouts in the cluster metadata, and the Raft leader executes them.

use super::{change::Admin, gate, guard::Permit};
use futures_util::future::join_all;
use predis_cluster::vitals;
use predis_proto::admin::{
    self, Event, GateReply, GateRequest, GetRolloutReply, GetRolloutRequest, RolloutTerms, StartRolloutReply,
    StartRolloutRequest, SteerRolloutReply, SteerRolloutRequest, rollouts_server,
};
use predis_rollout::{Order, Rollout, Terms, serving_group};
use tonic::{Request, Response, Status};

pub(super) struct Rollouts(pub(super) Admin);

#[tonic::async_trait]
impl rollouts_server::Rollouts for Rollouts {
    async fn get(&self, request: Request<GetRolloutRequest>) -> Result<Response<GetRolloutReply>, Status> {
        let state = self.0.read_for(&Permit::of(&request)?).await?.state;
        let last = Rollout::of(&state).map(|last| {
            let moved = last.moved(&state) as u32;
            let partitions = state.partitions().len() as u32;
            let advice = last.advice(&state);
            let Rollout { number, terms, phase, share, reason, is_stuck, history, .. } = last;
            let Terms { from, to, step, until, every_ms, patience_ms, health } = terms;
            let terms = Some(RolloutTerms { from, to, step, until, every_ms, patience_ms, health });
            let history = history
                .into_iter()
                .map(|(at_ms, subject)| Event { at_ms, subject, ..Event::default() })
                .collect();
            admin::Rollout {
                number,
                terms,
                phase: phase.to_string(),
                share,
                moved,
                partitions,
                reason,
                is_stuck,
                history,
                advice,
            }
        });
        Ok(Response::new(GetRolloutReply { serving_group: serving_group(&state), last }))
    }

    async fn gate(&self, request: Request<GateRequest>) -> Result<Response<GateReply>, Status> {
        gate::from_leader(&self.0.shared, request.get_ref().after_ms).await.map(Response::new)
    }

    async fn start(
        &self,
        request: Request<StartRolloutRequest>,
    ) -> Result<Response<StartRolloutReply>, Status> {
        let permit = Permit::of(&request)?;
        let shared = &self.0.shared;
        let RolloutTerms { from, to, step, until, every_ms, patience_ms, health } =
            request.into_inner().terms.unwrap_or_default();
        let terms = Terms { from, to, step, until, every_ms, patience_ms, health };
        if let Some(rule) = terms.broken_rule() {
            return Err(Status::invalid_argument(rule));
        }
        // Every live member must support rollouts, because a leader that does not would place partitions on both groups alike.
        let state = self.0.read_for(&permit).await?.state;
        let unresponsive = state.nodes().values().filter(|member| member.is_up()).map(|member| async move {
            // Try twice, because an idle connection between followers may have broken unnoticed.
            let probe = || vitals::fetch(&shared.meta, member.id, true, shared.timeout / 2);
            (probe().await.is_none() && probe().await.is_none()).then_some(member.id)
        });
        if let Some(node) = join_all(unresponsive).await.into_iter().flatten().next() {
            return Err(Status::failed_precondition(format!(
                "node {node} did not report its health: upgrade it, or try again in a moment"
            )));
        }
        self.0
            .change(&permit, |state, at_ms| {
                Rollout::start(state, terms.clone(), at_ms).map(Some).map_err(Status::failed_precondition)
            })
            .await?;
        Ok(Response::new(StartRolloutReply {}))
    }

    async fn steer(
        &self,
        request: Request<SteerRolloutRequest>,
    ) -> Result<Response<SteerRolloutReply>, Status> {
        let order = match request.get_ref().order.as_str() {
            "pause" => Order::Pause,
            "resume" => Order::Resume,
            "back" => Order::Back,
            "finish" => Order::Finish,
            other => {
                return Err(Status::invalid_argument(format!(
                    "order: must be pause, resume, back or finish, got \"{other:.80}\""
                )));
            }
        };
        self.0
            .change(&Permit::of(&request)?, |state, at_ms| {
                Rollout::order(state, order, at_ms).map_err(Status::failed_precondition)
            })
            .await?;
        Ok(Response::new(SteerRolloutReply {}))
    }
}
