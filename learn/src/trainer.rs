//! Asks all nodes what their shadows say, and carries out what follows. Does not know how that is decided.

use std::sync::Arc;
use std::time::Duration;

use predis_model::document::{Draft, sign};
use predis_proto::admin::{
    AddModelRequest, JudgeModelsRequest, ListModelsRequest, PromoteModelRequest, RefuseModelRequest,
    RollBackModelRequest, TrainRequest, TryModelRequest,
};
use predis_types::Clock;

use crate::error::{LearnError, Warnings};
use crate::lessons::lessons;
use crate::members::{Members, Nodes, answer};
use crate::plan::{Look, Plan, Step, Terms};
use crate::publisher::Publisher;
use crate::time::Time;

/// How often the right to train is renewed: well within the 30 seconds that it lasts.
const RENEW_MS: u64 = 10_000;

/// A trainer at work on one cluster.
pub struct Trainer {
    members: Members,
    key: Vec<u8>,
    time: Time,
    plan: Plan,
    publisher: Publisher,
    token: u64,
    renewed_ms: Option<u64>,
}

impl Trainer {
    /// One that signs its models with a private key, as PKCS#8.
    pub fn new(members: Members, key: Vec<u8>, clock: Arc<dyn Clock>, terms: Terms) -> Trainer {
        Trainer {
            members,
            key,
            time: Time::new(clock),
            plan: Plan::new(terms),
            publisher: Publisher::default(),
            token: 0,
            renewed_ms: None,
        }
    }

    /// Looks again and again, for ever. What goes wrong is logged and tried again.
    pub async fn run(mut self, every: Duration) {
        let mut warnings = Warnings::default();
        loop {
            warnings.note(self.step().await);
            tokio::time::sleep(every).await;
        }
    }

    /// Looks once, and does what is to be done; tells what that was.
    ///
    /// # Errors
    /// See [`LearnError`].
    pub async fn step(&mut self) -> Result<Vec<Step>, LearnError> {
        self.time.check()?;
        let mut nodes = self.members.find().await?;
        let at_ms = self.time.steady_ms();
        if self.renewed_ms.is_none_or(|renewed_ms| at_ms >= renewed_ms + RENEW_MS) {
            let token = answer(nodes.first.train(TrainRequest { token: self.token })).await?.token;
            if token != self.token {
                // Another trainer may have published reports in the meantime.
                self.publisher = Publisher::default();
                self.token = token;
            }
            self.renewed_ms = Some(at_ms);
        }
        let models = answer(nodes.first.list(ListModelsRequest {})).await?.models;
        let judged = nodes.ask(|mut node| async move { node.judge(JudgeModelsRequest {}).await }).await;
        let look =
            Look { at_ms, models, nodes: judged.into_iter().map(|(id, said)| (id, said.ok())).collect() };
        let (mut done, mut failed) = (Vec::new(), None);
        for step in self.plan.next(&look) {
            match self.carry_out(&nodes, step.clone()).await {
                Ok(()) => {
                    tracing::info!("{}", step.words());
                    self.plan.done(&step, at_ms);
                    done.push(step);
                }
                Err(LearnError::TooLittle(_)) => {}
                // One tenant's trouble does not hold up the others.
                Err(error) => failed = Some(error),
            }
        }
        self.publisher.publish(&nodes, &look, self.token, &mut self.plan.reports).await;
        failed.filter(|_| done.is_empty()).map_or(Ok(done), Err)
    }

    async fn carry_out(&self, nodes: &Nodes, step: Step) -> Result<(), LearnError> {
        let (mut client, token) = (nodes.first.clone(), self.token);
        match step {
            Step::Learn { tenant, .. } => {
                let (model, draft) = lessons(nodes, &tenant).await?;
                let document = sign(&Draft { made_at_ms: self.time.wall_ms(), ..draft }, &model, &self.key)?;
                answer(client.add(AddModelRequest { tenant, document, token })).await.map(drop)
            }
            Step::Try { id, share, longest_ms, .. } => {
                answer(client.r#try(TryModelRequest { id, share, longest_ms, token })).await.map(drop)
            }
            Step::Promote { id, reason } => {
                answer(client.promote(PromoteModelRequest { id, reason, token })).await.map(drop)
            }
            Step::Refuse { id, reason } => {
                answer(client.refuse(RefuseModelRequest { id, reason, token })).await.map(drop)
            }
            Step::RollBack { id, reason } => {
                answer(client.roll_back(RollBackModelRequest { id, reason, token })).await.map(drop)
            }
        }
    }
}
