//! The admin API's `Models` service: the models of the `learned` policy, their experiments, and the data to train them.

mod judge;
mod reports;
mod sample;

use super::{change::Admin, guard::Permit, tenants};
use predis_access::Service;
use predis_cluster::agent::is_trusted;
use predis_meta::{
    Action, ActiveTrainer, ClusterState, EXTERNAL_TRAINER_ROLE, MISS_COST_VERSION, MODEL_SOURCE_VERSION,
    limits::{MAX_SHARE, MAX_SOURCE_CHARS},
};
use predis_model::{Document, document::version_of};
use predis_policy::{PolicyKind, Settings, TrainingStats};
use predis_proto::admin::{
    self, AccessEvent, AddModelReply, AddModelRequest, CollectReply, CollectRequest, JudgeModelsReply,
    JudgeModelsRequest, LessonReply, LessonRequest, ListExperimentsReply, ListExperimentsRequest,
    ListModelsReply, ListModelsRequest, ModelTrial, PromoteModelReply, PromoteModelRequest, RefuseModelReply,
    RefuseModelRequest, ReportExperimentsReply, ReportExperimentsRequest, RollBackModelReply,
    RollBackModelRequest, TrafficSampleReply, TrafficSampleRequest, TrainReply, TrainRequest, TryModelReply,
    TryModelRequest, models_server,
};
use predis_settings::MODEL_SIGNERS;
use predis_types::{TenantId, lock};
use reports::Reports;
use std::sync::Mutex;
use tonic::{Request, Response, Status};

/// The defaults for an A/B test of a model: how many of every 10,000 keys use the model, and the maximum duration.
const DEFAULT_SHARE: u32 = 1_000;
const DEFAULT_MAX_DURATION_MS: u64 = 24 * 60 * 60 * 1000;

/// The maximum number of sampled key accesses in one reply, which keeps the reply below gRPC's message limit.
const MAX_EVENTS_PER_REPLY: usize = 16_384;

/// The first metadata version at which every member can read a model that has settings.
const MODEL_SETTINGS_VERSION: u32 = 7;

pub(super) struct Models {
    admin: Admin,
    reports: Mutex<Reports>,
}

impl Models {
    pub(super) fn new(admin: Admin) -> Models {
        Models { admin, reports: Mutex::default() }
    }

    /// Commits a model change. `token` is 0 for an operator. For a trainer, it must be the fencing token of the latest lease.
    async fn commit(
        &self,
        permit: &Permit,
        token: u64,
        decide: impl Fn(&ClusterState, u64) -> Result<Action, Status> + Sync,
    ) -> Result<(), Status> {
        let fenced = self.admin.change(permit, |state, at_ms| {
            if token != 0 {
                ensure_trainer(state, token, at_ms)?;
            }
            decide(state, at_ms).map(Some)
        });
        fenced.await.map(drop)
    }

    /// Returns the fencing token of this node's built-in trainer. The node acquires that lease itself, and need not renew it.
    async fn built_in_token(&self, permit: &Permit) -> Result<u64, Status> {
        let state = self.admin.read_for(permit).await?.state;
        match state.active_trainer(self.admin.shared.clock.wall_ms()) {
            Some(ActiveTrainer::BuiltIn(lease)) if lease.holder.node == self.admin.shared.node => {
                Ok(lease.token)
            }
            _ => Err(Status::failed_precondition("another trainer has taken over")),
        }
    }
}

/// Rejects the token of a trainer from which another has taken over.
fn ensure_trainer(state: &ClusterState, token: u64, now_ms: u64) -> Result<(), Status> {
    if !state.accepts_trainer(token, now_ms) {
        return Err(Status::failed_precondition(format!("token {token}: another trainer has taken over")));
    }
    Ok(())
}

/// Rejects an A/B test or a promotion of model `id` if its tenant's eviction policy does not use models.
fn ensure_control(state: &ClusterState, id: &str) -> Result<(), Status> {
    let tenant = state.models().get(id).and_then(|model| state.tenants().get(&model.tenant));
    match tenant.filter(|tenant| tenant.settings.policy != PolicyKind::Learned.name()) {
        None => Ok(()),
        Some(tenant) => Err(Status::failed_precondition(format!(
            "the experiment would have no control: the policy of tenant {} must be learned, but is {}",
            tenant.name, tenant.settings.policy
        ))),
    }
}

/// Rejects a model that a member of an older release could not read.
fn ensure_readable(metadata_version: u32, settings: Settings) -> Result<(), Status> {
    let (what, required) = match version_of(settings) {
        1 => return Ok(()),
        2 => ("its own settings", MODEL_SETTINGS_VERSION),
        _ => ("a cost exponent", MISS_COST_VERSION),
    };
    if metadata_version < required {
        return Err(Status::failed_precondition(format!(
            "a model with {what} needs metadata version {required}, but the cluster has version {metadata_version}: \
             upgrade all nodes first"
        )));
    }
    Ok(())
}

fn model(state: &ClusterState, id: &str, model: &predis_meta::Model) -> admin::Model {
    admin::Model {
        id: id.to_owned(),
        tenant: state.tenants().get(&model.tenant).map(|tenant| tenant.name.clone()).unwrap_or_default(),
        status: model.status.to_string(),
        reason: model.reason.clone(),
        trial: model.trial.as_ref().map(|trial| ModelTrial {
            share: trial.share.into(),
            began_at_ms: trial.began_at_ms,
            ends_at_ms: trial.ends_at_ms,
        }),
        added_at_ms: model.added_at_ms,
        changed_at_ms: model.changed_at_ms,
        document: model.document.clone().unwrap_or_default(),
        source: model.source.clone(),
    }
}

/// Returns the reason that the caller gave for a model change, or a default if it gave none.
fn reason(text: &str) -> String {
    if text.is_empty() { "requested by an operator" } else { text }.to_owned()
}

#[tonic::async_trait]
impl models_server::Models for Models {
    async fn list(&self, request: Request<ListModelsRequest>) -> Result<Response<ListModelsReply>, Status> {
        let state = self.admin.read_for(&Permit::of(&request)?).await?.state;
        let mut models: Vec<admin::Model> =
            state.models().iter().map(|(id, stored)| model(&state, id, stored)).collect();
        models.sort_by(|one, other| (one.added_at_ms, &one.id).cmp(&(other.added_at_ms, &other.id)));
        Ok(Response::new(ListModelsReply { models }))
    }

    async fn judge(
        &self,
        request: Request<JudgeModelsRequest>,
    ) -> Result<Response<JudgeModelsReply>, Status> {
        Permit::of(&request)?;
        Ok(Response::new(judge::reply(&*self.admin.running()?)))
    }

    async fn lesson(&self, request: Request<LessonRequest>) -> Result<Response<LessonReply>, Status> {
        Permit::of(&request)?;
        let running = self.admin.running()?;
        let state = self.admin.shared.meta.published().state;
        let tenant = tenants::find(&state, &request.get_ref().tenant)?.id;
        let TrainingStats { model, intervals, since_change } =
            running.serving.engine.memory.training_stats(tenant);
        let table = model.map(|model| model.to_bytes()).unwrap_or_default().into();
        Ok(Response::new(LessonReply { table, intervals: intervals.into(), since_change }))
    }

    async fn sample(
        &self,
        request: Request<TrafficSampleRequest>,
    ) -> Result<Response<TrafficSampleReply>, Status> {
        Permit::of(&request)?;
        let state = self.admin.shared.meta.published().state;
        Ok(Response::new(sample::reply(&*self.admin.running()?, &state, request.get_ref())?))
    }

    async fn add(&self, request: Request<AddModelRequest>) -> Result<Response<AddModelReply>, Status> {
        let permit = Permit::of(&request)?;
        let AddModelRequest { tenant, document, token } = request.into_inner();
        let document = document.trim().to_owned();
        let parsed =
            Document::read(&document).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let added = self.commit(&permit, token, |state, _| {
            if !is_trusted(MODEL_SIGNERS.stored(state), &parsed.signer) {
                let message =
                    format!("the signer of this model is not listed in {MODEL_SIGNERS}: {}", parsed.signer);
                return Err(Status::permission_denied(message));
            }
            ensure_readable(state.metadata_version(), parsed.model.settings())?;
            let tenant =
                if tenant.is_empty() { TenantId::default() } else { tenants::find(state, &tenant)?.id };
            let source = if state.metadata_version() >= MODEL_SOURCE_VERSION {
                parsed.draft.source.chars().take(MAX_SOURCE_CHARS).collect()
            } else {
                String::new()
            };
            Ok(Action::AddModel { id: parsed.id.clone(), tenant, document: document.clone(), source })
        });
        added.await?;
        Ok(Response::new(AddModelReply { id: parsed.id }))
    }

    async fn r#try(&self, request: Request<TryModelRequest>) -> Result<Response<TryModelReply>, Status> {
        let permit = Permit::of(&request)?;
        let TryModelRequest { id, share, longest_ms, token } = request.into_inner();
        let share = if share == 0 { DEFAULT_SHARE } else { share };
        if share > u32::from(MAX_SHARE) {
            return Err(Status::invalid_argument(format!(
                "share: must be 1 to {MAX_SHARE} of 10000 keys, so that the other keys form the control, \
                 got {share}"
            )));
        }
        let longest_ms = if longest_ms == 0 { DEFAULT_MAX_DURATION_MS } else { longest_ms };
        // The salt selects the keys that test the model. It comes from the id, so it differs by model but not by node.
        let salt = id.get(..16).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or_default();
        let started = self.commit(&permit, token, |state, at_ms| {
            ensure_control(state, &id)?;
            let ends_at_ms = at_ms.saturating_add(longest_ms);
            Ok(Action::TryModel { id: id.clone(), share: share as u16, salt, ends_at_ms })
        });
        started.await?;
        Ok(Response::new(TryModelReply {}))
    }

    async fn promote(
        &self,
        request: Request<PromoteModelRequest>,
    ) -> Result<Response<PromoteModelReply>, Status> {
        let permit = Permit::of(&request)?;
        let PromoteModelRequest { id, reason: why, token } = request.into_inner();
        self.commit(&permit, token, |state, _| {
            ensure_control(state, &id)?;
            Ok(Action::PromoteModel { id: id.clone(), reason: reason(&why) })
        })
        .await?;
        Ok(Response::new(PromoteModelReply {}))
    }

    async fn refuse(
        &self,
        request: Request<RefuseModelRequest>,
    ) -> Result<Response<RefuseModelReply>, Status> {
        let permit = Permit::of(&request)?;
        let RefuseModelRequest { id, reason: why, token } = request.into_inner();
        self.commit(&permit, token, |_, _| Ok(Action::RefuseModel { id: id.clone(), reason: reason(&why) }))
            .await?;
        Ok(Response::new(RefuseModelReply {}))
    }

    async fn roll_back(
        &self,
        request: Request<RollBackModelRequest>,
    ) -> Result<Response<RollBackModelReply>, Status> {
        let permit = Permit::of(&request)?;
        let RollBackModelRequest { id, reason: why, token } = request.into_inner();
        self.commit(&permit, token, |_, _| {
            Ok(Action::RollBackModel { id: id.clone(), reason: reason(&why) })
        })
        .await?;
        Ok(Response::new(RollBackModelReply {}))
    }

    async fn collect(&self, request: Request<CollectRequest>) -> Result<Response<CollectReply>, Status> {
        Permit::of(&request)?;
        let running = self.admin.running()?;
        let one_in = request.get_ref().one_in;
        if !(1..=1_000_000).contains(&one_in) {
            return Err(Status::invalid_argument(format!("one_in: must be 1 to 1000000, got {one_in}")));
        }
        let collector = &running.server.collector;
        let events = collector.drain(one_in, MAX_EVENTS_PER_REPLY, running.serving.clock.mono_us());
        let more = events.len() == MAX_EVENTS_PER_REPLY;
        let counts = collector.counts();
        let events = events.into_iter().map(|event| AccessEvent {
            at_us: event.at_us,
            tenant_id: event.tenant.0,
            command: event.command.name().to_owned(),
            key_hash: event.key_hash,
            hit: event.hit,
            size_bytes: event.size_bytes,
            latency_ns: event.latency_ns,
            on_trial: event.in_treatment_arm,
        });
        let incarnation = running.serving.identity.incarnation.0;
        Ok(Response::new(CollectReply {
            events: events.collect(),
            more,
            total: counts.drained + counts.dropped,
            incarnation,
        }))
    }

    async fn experiments(
        &self,
        request: Request<ListExperimentsRequest>,
    ) -> Result<Response<ListExperimentsReply>, Status> {
        Permit::of(&request)?;
        let state = self.admin.shared.meta.published().state;
        let now_ms = self.admin.shared.clock.wall_ms();
        let trainer_until_ms = state.roles().get(EXTERNAL_TRAINER_ROLE).map_or(0, |lease| lease.until_ms);
        let has_trainer = state.active_trainer(now_ms).is_some();
        let mut stored = lock(&self.reports);
        stored.retain(|id| state.models().contains_key(id));
        let reports = stored.changed_since(&request.get_ref().known);
        let searches = stored.searches(|tenant| state.tenant_named(tenant).is_some());
        Ok(Response::new(ListExperimentsReply { reports, has_trainer, trainer_until_ms, searches }))
    }

    async fn report(
        &self,
        request: Request<ReportExperimentsRequest>,
    ) -> Result<Response<ReportExperimentsReply>, Status> {
        Permit::of(&request)?;
        let ReportExperimentsRequest { reports, token, searches } = request.into_inner();
        // A report on a model that this node does not know yet is dropped. The reply omits it, so the trainer sends it again.
        let state = self.admin.shared.meta.published().state;
        ensure_trainer(&state, token, self.admin.shared.clock.wall_ms())?;
        let mut stored = lock(&self.reports);
        stored.store(reports, |id| state.models().contains_key(id))?;
        stored.store_searches(searches, |tenant| state.tenant_named(tenant).is_some())?;
        Ok(Response::new(ReportExperimentsReply { held: stored.versions() }))
    }

    async fn train(&self, request: Request<TrainRequest>) -> Result<Response<TrainReply>, Status> {
        let permit = Permit::of(&request)?;
        let token = if permit.identity.service == Some(Service::Trainer) {
            self.built_in_token(&permit).await?
        } else {
            self.admin.acquire_role(&permit, EXTERNAL_TRAINER_ROLE, request.into_inner().token).await?
        };
        Ok(Response::new(TrainReply { token }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_with_settings_waits_for_the_upgrade_of_all_nodes() {
        let frozen = Settings { is_frozen: true, ..Settings::DEFAULT };
        assert!(ensure_readable(6, Settings::DEFAULT).is_ok());
        assert!(ensure_readable(6, frozen).unwrap_err().message().contains("upgrade all nodes"));
        assert!(ensure_readable(7, frozen).is_ok());
        let weighted = Settings { cost_exponent_percent: 100, ..Settings::DEFAULT };
        assert!(ensure_readable(7, weighted).unwrap_err().message().contains("a cost exponent"));
        assert!(ensure_readable(8, weighted).is_ok());
    }
}
