//! Builds the reply to `Models.Judge`: a node's active eviction models, the hit ratios that it simulates, its latency and errors.

use predis_cluster::Running;
use predis_engine::{ActiveModels, NamedModel, ShadowReport};
use predis_model::protected::ProtectedReads;
use predis_proto::admin::{self, JudgeModelsReply, Judgement, ModelsInForce, ProbationScore, ShadowScore};
use predis_resp::CommandId;
use predis_shard::Shard;

/// The errors that eviction can cause, by freeing too little memory or by delaying lease renewal and replication.
const EVICTION_ERRORS: [&str; 4] = ["OOM", "AMBIGUOUS", "CLUSTERDOWN", "NOREPLICAS"];

pub(super) fn reply(running: &Running) -> JudgeModelsReply {
    let serving = &running.serving;
    let stats = running.server.stats();
    let memory = &serving.engine.memory;
    let state = serving.meta.published().state;
    let tenants = || state.tenants().values();
    let key_latencies = CommandId::ALL.iter().filter(|id| Shard::executes(**id)).map(|id| stats.latency(*id));
    let (commands, command_ns) =
        key_latencies.fold((0, 0), |(count, ns), latency| (count + latency.count, ns + latency.sum_ns));
    JudgeModelsReply {
        node_id: serving.node().0,
        judgements: tenants()
            .filter_map(|tenant| Some(shadow_results(&tenant.name, memory.shadow_report(tenant.id)?)))
            .collect(),
        in_force: tenants()
            .filter_map(|tenant| Some(active_models(&tenant.name, &memory.active_models(tenant.id)?)))
            .collect(),
        commands,
        command_ns,
        errors: stats
            .errors()
            .iter()
            .filter(|(code, _)| EVICTION_ERRORS.contains(code))
            .map(|(_, count)| count)
            .sum(),
    }
}

fn shadow_results(tenant: &str, report: ShadowReport) -> Judgement {
    let scores = report.scores.iter().map(|(score, ratio)| ShadowScore {
        name: score.kind.name().to_owned(),
        requests: score.requests,
        hits: score.hits,
        gain: ratio - report.hit_ratio,
        recent_gain: score.recent_gain,
        cost_us: score.cost_us,
        saved_us: score.saved_us,
        protected_reads: Some(protected_reads(score.protected)),
    });
    Judgement {
        tenant: tenant.to_owned(),
        scores: scores.collect(),
        stand_in: report.fallback.map_or("", |kind| kind.name()).to_owned(),
        share: report.share,
        drifts: report.drift.1,
        candidate: report.candidate.unwrap_or_default(),
        hit_ratio: report.hit_ratio,
        entries: report.entries as u64,
        probation: report.probation.map(|(model_id, score)| ProbationScore {
            model_id,
            reads: score.reads.count,
            hits: score.hits.count,
            previous_hits: score.previous_hits.count,
            cost_us: score.reads.cost_us,
            saved_us: score.hits.cost_us,
            previous_saved_us: score.previous_hits.cost_us,
            rms_cost_us: score.rms_cost_us(),
            protected_reads: Some(protected_reads(score.protected)),
        }),
        objective: report.objective.name().to_owned(),
    }
}

fn protected_reads(ProtectedReads { lru_hits, lost, gained }: ProtectedReads) -> admin::ProtectedReads {
    admin::ProtectedReads { lru_hits, lost, gained }
}

fn active_models(tenant: &str, ActiveModels { models, split, policy }: &ActiveModels) -> ModelsInForce {
    let id = |named: Option<&NamedModel>| named.map(|named| named.id.clone()).unwrap_or_default();
    ModelsInForce {
        tenant: tenant.to_owned(),
        production: id(models.production.as_ref()),
        trial: id(models.experiment.as_ref().map(|running| &running.treatment)),
        share: split.map_or(0, |(share, _)| share.into()),
        candidate: id(models.candidate.as_ref()),
        policy: policy.name().to_owned(),
    }
}
