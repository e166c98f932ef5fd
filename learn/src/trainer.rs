//! The trainer's loop: polls the nodes' shadow caches, and executes the steps that the plan derives from them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use predis_model::document::{Draft, sign};
use predis_model::search::HistorySource;
use predis_proto::admin::{
    AddModelRequest, JudgeModelsRequest, ListModelsRequest, PromoteModelRequest, RefuseModelRequest,
    RollBackModelRequest, TrainRequest, TryModelRequest,
};
use predis_types::Clock;
use tonic::Code;

use crate::error::{LearnError, Warnings};
use crate::members::{Members, Nodes, reply_to};
use crate::metrics::TrainerMetrics;
use crate::plan::{Occasion, Plan, Snapshot, Step, TrainerSettings};
use crate::publisher::Publisher;
use crate::retraining::{AccessLogs, Searches};
use crate::throttle::Throttle;
use crate::time::Time;

/// How long the cluster honours the trainer lease after a renewal.
const LEASE_MS: u64 = 30_000;

/// How often the trainer lease is renewed.
const RENEW_MS: u64 = 10_000;

/// The trainer of one cluster.
pub struct Trainer {
    members: Members,
    key: Vec<u8>,
    time: Time,
    plan: Plan,
    searches: Searches,
    publisher: Publisher,
    metrics: TrainerMetrics,
    token: u64,
    renewed_ms: Option<u64>,
}

impl Trainer {
    /// Creates a trainer that signs its models with a PKCS#8 private key.
    pub fn new(members: Members, key: Vec<u8>, clock: Arc<dyn Clock>, settings: TrainerSettings) -> Trainer {
        Trainer {
            members,
            key,
            metrics: TrainerMetrics::new(clock.clone()),
            time: Time::new(clock),
            plan: Plan::new(settings),
            searches: Searches::default(),
            publisher: Publisher::default(),
            token: 0,
            renewed_ms: None,
        }
    }

    /// Takes the historical share of the training data from these access logs, if there are any.
    #[must_use]
    pub fn with_access_logs(mut self, logs: Option<Arc<dyn HistorySource>>) -> Trainer {
        self.searches.access_logs = logs.map(AccessLogs::new);
        self
    }

    /// Makes the step that starts a search also wait for its result, so that a run does not depend on the machine's speed.
    #[must_use]
    pub fn with_synchronous_searches(mut self) -> Trainer {
        self.searches.is_synchronous = true;
        self
    }

    /// Limits the searches, for a trainer that shares its process with a server.
    #[must_use]
    pub fn with_throttle(mut self, throttle: Throttle) -> Trainer {
        self.searches.throttle = Some(throttle);
        self
    }

    /// Returns this trainer's metrics, which stay current while it runs.
    pub fn metrics(&self) -> TrainerMetrics {
        self.metrics.clone()
    }

    /// Calls [`Trainer::step`] at the given interval, without end. Errors are logged, and the work is retried.
    pub fn run(self, every: Duration) -> BoxFuture<'static, ()> {
        self.run_when(every, Box::new(|| true))
    }

    /// Like [`Trainer::run`], but skips a step unless `has_news` returns true. The trainer's lease must not need renewals.
    pub fn run_when(
        mut self,
        every: Duration,
        mut has_news: Box<dyn FnMut() -> bool + Send>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut warnings = Warnings::default();
            loop {
                if has_news() {
                    warnings.note(self.step().await);
                }
                tokio::time::sleep(every).await;
            }
        })
    }

    /// Polls the cluster once and executes the steps that are due. Returns those that were completed.
    ///
    /// # Errors
    /// See [`LearnError`].
    pub fn step(&mut self) -> BoxFuture<'_, Result<Vec<Step>, LearnError>> {
        Box::pin(async move {
            let started_us = self.time.mono_us();
            let result = self.poll().await;
            self.metrics.count_poll(started_us, result.as_ref().err(), self.holds_lease());
            result
        })
    }

    fn holds_lease(&self) -> bool {
        self.renewed_ms.is_some_and(|renewed_ms| self.time.steady_ms() < renewed_ms + LEASE_MS)
    }

    /// Acquires the trainer lease, or renews it if that is due.
    async fn hold_lease(&mut self, nodes: &mut Nodes, at_ms: u64) -> Result<(), LearnError> {
        if self.renewed_ms.is_some_and(|renewed_ms| at_ms < renewed_ms + RENEW_MS) {
            return Ok(());
        }
        let token = match reply_to(nodes.first.train(TrainRequest { token: self.token })).await {
            Err(LearnError::Refused(status)) if status.code() == Code::FailedPrecondition => {
                self.renewed_ms = None;
                return Err(LearnError::Standby(status.message().to_owned()));
            }
            reply => reply?.token,
        };
        if token != self.token {
            // Another trainer may have published reports in the meantime.
            self.publisher = Publisher::default();
            self.token = token;
        }
        self.renewed_ms = Some(at_ms);
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<Step>, LearnError> {
        self.time.check()?;
        let mut nodes = self.members.find().await?;
        let at_ms = self.time.steady_ms();
        self.hold_lease(&mut nodes, at_ms).await?;
        let models = reply_to(nodes.first.list(ListModelsRequest {})).await?.models;
        let replies = nodes.call_all(|mut node| async move { node.judge(JudgeModelsRequest {}).await }).await;
        let snapshot = Snapshot {
            at_ms,
            models,
            nodes: replies.into_iter().map(|(id, reply)| (id, reply.ok())).collect(),
        };
        let mut steps = self.plan.next(&snapshot);
        self.searches.update(&snapshot, &steps);
        // A rollback must not wait for another tenant's retraining.
        steps.sort_by_key(|step| matches!(step, Step::Train { .. }));
        let mut done = Vec::new();
        let mut errors = Vec::new();
        for step in steps {
            match self.execute(&nodes, &snapshot, step).await {
                Ok(Some(step)) => {
                    tracing::info!("{}", step.describe());
                    self.plan.done(&step, at_ms);
                    self.metrics.count_step(&step);
                    done.push(step);
                }
                Ok(None) => {}
                // An error for one tenant does not hold up the others.
                Err(error) => errors.push(error),
            }
        }
        self.publisher.publish(&nodes, &snapshot, self.token, &mut self.plan.reports).await;
        let failed = errors.pop_if(|_| done.is_empty());
        for error in &errors {
            self.metrics.count_failure(error);
        }
        failed.map_or(Ok(done), Err)
    }

    /// Returns the step as it was completed, or `None` if it is pending. The plan then asks for it again.
    async fn execute(
        &mut self,
        nodes: &Nodes,
        snapshot: &Snapshot,
        step: Step,
    ) -> Result<Option<Step>, LearnError> {
        let mut client = nodes.first.clone();
        let token = self.token;
        match step.clone() {
            Step::Train { tenant, occasion } => {
                return self.retrain(nodes, snapshot, tenant, occasion).await;
            }
            Step::KeepModel { .. } => {}
            Step::StartExperiment { id, share, max_duration_ms, .. } => {
                reply_to(client.r#try(TryModelRequest { id, share, longest_ms: max_duration_ms, token }))
                    .await?;
            }
            Step::Promote { id, reason } => {
                reply_to(client.promote(PromoteModelRequest { id, reason, token })).await?;
            }
            Step::Reject { id, reason } => {
                reply_to(client.refuse(RefuseModelRequest { id, reason, token })).await?;
            }
            Step::RollBack { id, reason } => {
                reply_to(client.roll_back(RollBackModelRequest { id, reason, token })).await?;
            }
        }
        Ok(Some(step))
    }

    /// Advances a tenant's search, and submits its candidate if that is better.
    async fn retrain(
        &mut self,
        nodes: &Nodes,
        snapshot: &Snapshot,
        tenant: String,
        occasion: Occasion,
    ) -> Result<Option<Step>, LearnError> {
        let min_gain = self.plan.settings().min_gain;
        let Some(finding) =
            self.searches.poll(nodes, snapshot, &tenant, occasion, min_gain, &self.metrics).await?
        else {
            return Ok(None);
        };
        let now_ms = self.time.wall_ms();
        let (model_id, step) = match finding.better_model() {
            Some(trained) => {
                let draft = Draft { made_at_ms: now_ms, ..trained.draft.clone() };
                let document = sign(&draft, &trained.model, &self.key)?;
                let request = AddModelRequest { tenant: tenant.clone(), document, token: self.token };
                let id = reply_to(nodes.first.clone().add(request)).await?.id;
                (id, Step::Train { tenant: tenant.clone(), occasion })
            }
            None => (String::new(), Step::KeepModel { tenant: tenant.clone(), reason: finding.summary() }),
        };
        self.searches.finish(&tenant);
        finding.log(&tenant);
        self.publisher.add_search(finding.report(&tenant, model_id, now_ms));
        Ok(Some(step))
    }
}
