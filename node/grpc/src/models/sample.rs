//! Builds the reply to `Models.Sample`: the recent traffic of a tenant, which the trainer replays.

use super::MODEL_SETTINGS_VERSION;
use crate::tenants;
use predis_cluster::Running;
use predis_meta::{ClusterState, MISS_COST_VERSION};
use predis_model::{
    comparison::Objective,
    sample::{Sample, kind_number},
    shadows::Shadows,
};
use predis_policy::Model;
use predis_proto::admin::{ModelSettings, SampledTraffic, TrafficSampleReply, TrafficSampleRequest};
use predis_settings::{ANY_SIGNER, MODEL_SIGNERS};
use tonic::Status;

pub(super) fn reply(
    running: &Running,
    state: &ClusterState,
    request: &TrafficSampleRequest,
) -> Result<TrafficSampleReply, Status> {
    let tenant = tenants::find(state, &request.tenant)?.id;
    // This closure runs under the lock of the simulated (shadow) caches, so it only copies the sample. Encoding comes later.
    let copy = |shadows: &Shadows| {
        let sample = if request.summary_only { None } else { shadows.sample().to_sample() };
        (shadows.sample().summary(), sample, shadows.objective())
    };
    let (summary, sample, objective) =
        running.serving.engine.memory.read_shadows(tenant, copy).unwrap_or_default();
    let signers = MODEL_SIGNERS.stored(state).filter(|signers| *signers != ANY_SIGNER);
    Ok(TrafficSampleReply {
        accesses: summary.accesses,
        total_accesses: summary.total_accesses,
        accesses_since_drift: summary.accesses_since_drift,
        entries: summary.entries,
        accepts_settings: state.metadata_version() >= MODEL_SETTINGS_VERSION,
        trusted_signers: signers
            .iter()
            .flat_map(|list| list.split(','))
            .map(|key| key.trim().to_owned())
            .collect(),
        weighs_costs: objective == Objective::OriginTime && state.metadata_version() >= MISS_COST_VERSION,
        traffic: sample.as_ref().map(encode),
    })
}

fn encode(sample: &Sample) -> SampledTraffic {
    let accesses = || sample.accesses.iter();
    SampledTraffic {
        budget_bytes: sample.budget,
        table: sample.snapshot.as_ref().map(Model::to_bytes).unwrap_or_default().into(),
        settings: sample.snapshot.as_ref().map(Model::settings).map(|settings| ModelSettings {
            weight: settings.weight,
            fade_percent: settings.fade_percent.into(),
            is_frozen: settings.is_frozen,
            cost_exponent_percent: settings.cost_exponent_percent.into(),
        }),
        key_hashes: accesses().map(|access| access.hash).collect(),
        kinds: accesses().map(|access| kind_number(access.kind)).collect(),
        sizes_bytes: accesses().map(|access| access.cost).collect(),
        times_s: accesses().map(|access| access.at_s).collect(),
        ttls_s: accesses().map(|access| access.ttl_s.into()).collect(),
        miss_costs: accesses().map(|access| access.miss_cost.level()).collect(),
        miss_cost_traits: accesses().map(|access| access.miss_cost.to_bytes()[1]).collect(),
        is_protected: accesses().map(|access| access.is_protected).collect(),
    }
}
