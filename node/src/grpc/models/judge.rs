//! What one node tells a trainer: which models decide there, what its shadows say, and how well it serves.

use crate::node::Running;
use predis_engine::{ActiveModels, NamedModel, ShadowReport};
use predis_proto::admin::{JudgeModelsReply, Judgement, ModelsInForce, ShadowScore};
use predis_resp::CommandId;
use predis_shard::Shard;

/// The errors that eviction can cause: it frees too little, or keeps a node from its lease and its replicas.
const FAULTS: [&str; 4] = ["OOM", "AMBIGUOUS", "CLUSTERDOWN", "NOREPLICAS"];

pub(super) fn reply(running: &Running) -> JudgeModelsReply {
    let (serving, stats) = (&running.serving, running.server.stats());
    let (memory, state) = (&serving.engine.memory, serving.meta.published().state);
    let tenants = || state.tenants().values();
    let on_keys = CommandId::ALL.iter().filter(|id| Shard::executes(**id)).map(|id| stats.latency(*id));
    let (commands, command_ns) =
        on_keys.fold((0, 0), |(count, ns), more| (count + more.count, ns + more.sum_ns));
    JudgeModelsReply {
        node_id: serving.node().0,
        judgements: tenants()
            .filter_map(|tenant| Some(judgement(&tenant.name, memory.shadow_report(tenant.id)?)))
            .collect(),
        in_force: tenants()
            .filter_map(|tenant| Some(in_force(&tenant.name, &memory.active_models(tenant.id)?)))
            .collect(),
        commands,
        command_ns,
        errors: stats.errors().iter().filter(|(code, _)| FAULTS.contains(code)).map(|(_, count)| count).sum(),
    }
}

fn judgement(tenant: &str, judged: ShadowReport) -> Judgement {
    let scores = judged.scores.iter().map(|(score, ratio)| ShadowScore {
        name: score.who.name().to_owned(),
        requests: score.requests,
        hits: score.hits,
        gain: ratio - judged.hit_ratio,
        recent_gain: score.recent_gain,
    });
    Judgement {
        tenant: tenant.to_owned(),
        scores: scores.collect(),
        stand_in: judged.fallback.map_or("", |kind| kind.name()).to_owned(),
        share: judged.share,
        drifts: judged.drift.1,
        candidate: judged.candidate.unwrap_or_default(),
        hit_ratio: judged.hit_ratio,
        entries: judged.entries as u64,
    }
}

fn in_force(tenant: &str, ActiveModels { models, split, policy }: &ActiveModels) -> ModelsInForce {
    let id = |known: Option<&NamedModel>| known.map(|known| known.id.clone()).unwrap_or_default();
    ModelsInForce {
        tenant: tenant.to_owned(),
        production: id(models.production.as_ref()),
        trial: id(models.experiment.as_ref().map(|tried| &tried.treatment)),
        share: split.map_or(0, |(share, _)| share.into()),
        candidate: id(models.candidate.as_ref()),
        policy: policy.name().to_owned(),
    }
}
