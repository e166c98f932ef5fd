//! Tests of the plan against simulated caches, which run the real eviction policy.

use std::sync::Arc;

use predis_model::miniature::Miniature;
use predis_policy::{Model, PolicyKind};
use predis_proto::admin::{self, JudgeModelsReply, Judgement, ModelsInForce, ProbationScore, ShadowScore};

use super::{Plan, Snapshot, Step, TrainerSettings};
use crate::drill::{self, CACHE_ENTRIES, JOB_GAP_READS, Workload, hash_key};

const ID: &str = "ab";
const TENANT: &str = "shop";
const POLL_INTERVAL_MS: u64 = 2_000;

/// The number of polls in a probation.
const PROBATION_POLLS: usize = 450;

/// One node with the two shadow caches of a model, and a trainer whose steps take effect at once.
struct Simulation {
    plan: Plan,
    control: Miniature,
    treatment: Miniature,
    /// The reads and the hits of both caches since the model was added.
    counts: ProbationScore,
    model: admin::Model,
    now_ms: u64,
}

impl Simulation {
    /// Adds a candidate to a tenant that has this cache.
    fn new(cache: &Miniature, candidate: Arc<Model>) -> Simulation {
        let treatment = cache.fork();
        treatment.pool().reset_to_model(candidate, false);
        Simulation {
            plan: Plan::new(TrainerSettings::default()),
            control: cache.fork(),
            treatment,
            counts: ProbationScore { model_id: ID.into(), ..Default::default() },
            model: admin::Model {
                id: ID.into(),
                tenant: TENANT.into(),
                status: "candidate".into(),
                ..Default::default()
            },
            now_ms: 0,
        }
    }

    fn read(&mut self, hash: u64) {
        self.counts.reads += 1;
        self.counts.previous_hits += u64::from(self.control.read(hash, 1));
        self.counts.hits += u64::from(self.treatment.read(hash, 1));
    }

    /// Polls after every `reads_per_poll` keys, until the model is promoted, rejected or rolled back, or the keys end.
    fn run(&mut self, keys: &mut impl Iterator<Item = u64>, reads_per_poll: usize) -> Option<Step> {
        loop {
            if keys.take(reads_per_poll).map(|hash| self.read(hash)).count() < reads_per_poll {
                return None;
            }
            self.now_ms += POLL_INTERVAL_MS;
            let snapshot = self.snapshot();
            let Some(step) = self.plan.next(&snapshot).pop() else { continue };
            let status = match step {
                Step::StartExperiment { .. } => "trial",
                Step::Promote { .. } => "production",
                Step::Reject { .. } => "refused",
                Step::RollBack { .. } => "rolled_back",
                Step::Train { .. } | Step::KeepModel { .. } => continue,
            };
            self.model.status = status.into();
            self.model.changed_at_ms = self.now_ms;
            if !matches!(step, Step::StartExperiment { .. }) {
                return Some(step);
            }
        }
    }

    fn snapshot(&self) -> Snapshot {
        let ProbationScore { reads, hits, previous_hits, .. } = self.counts;
        let score =
            |name: &str, hits| ShadowScore { name: name.into(), requests: reads, hits, ..Default::default() };
        let judgement = Judgement {
            tenant: TENANT.into(),
            scores: vec![score("learned", hits), score("control", previous_hits), score("candidate", hits)],
            candidate: ID.into(),
            probation: Some(self.counts.clone()),
            ..Default::default()
        };
        let in_force = vec![ModelsInForce { candidate: ID.into(), ..Default::default() }];
        let reply = JudgeModelsReply { judgements: vec![judgement], in_force, ..Default::default() };
        Snapshot { at_ms: self.now_ms, models: vec![self.model.clone()], nodes: [(1, Some(reply))].into() }
    }
}

const DRILL_READS_PER_POLL: usize = (drill::READS_PER_SECOND * POLL_INTERVAL_MS / 1_000) as usize;

fn workload_keys(workload: Workload, seed: u64) -> impl Iterator<Item = u64> {
    (0..).map(move |read| hash_key(&workload.key(read), seed))
}

/// Runs the drill up to the promotion of its model, which must come at about the earliest possible poll.
fn promote(model: &Arc<Model>, entries: u64, jobs: &mut impl Iterator<Item = u64>) -> Simulation {
    let mut cache = Miniature::new(PolicyKind::Learned, entries);
    jobs.take(2 * JOB_GAP_READS as usize).for_each(|hash| _ = cache.read(hash, 1));
    let mut simulation = Simulation::new(&cache, model.clone());
    let step = simulation.run(&mut jobs.take(60 * DRILL_READS_PER_POLL), DRILL_READS_PER_POLL);
    println!("{entries} entries, after {} s: {step:?}", simulation.now_ms / 1_000);
    assert!(matches!(step, Some(Step::Promote { .. })), "{entries} entries: {step:?}");
    // On real nodes the model's lead is smaller than here, and a busy trainer decides later.
    let ProbationScore { hits, previous_hits, .. } = simulation.counts;
    assert!(2 * hits > 3 * previous_hits, "{entries} entries: {hits} hits against {previous_hits}");
    simulation
}

#[test]
fn the_model_of_the_drill_is_promoted_and_is_rolled_back_after_the_traffic_changes() {
    let model = Arc::new(drill::train().0);
    for (seed, entries) in [(1, CACHE_ENTRIES * 4 / 5), (2, CACHE_ENTRIES), (3, CACHE_ENTRIES * 6 / 5)] {
        let mut simulation = promote(&model, entries, &mut workload_keys(Workload::Jobs, seed));
        let mut catalog = workload_keys(Workload::Catalog, seed).take(40 * DRILL_READS_PER_POLL);
        let step = simulation.run(&mut catalog, DRILL_READS_PER_POLL);
        println!("{entries} entries, after {} s: {step:?}", simulation.now_ms / 1_000);
        assert!(
            matches!(&step, Some(Step::RollBack { reason, .. }) if reason.starts_with("behind the model")),
            "{entries} entries: {step:?}"
        );
    }
}

#[test]
fn the_model_of_the_drill_stays_while_the_traffic_does_not_change() {
    let mut jobs = workload_keys(Workload::Jobs, 4);
    let mut simulation = promote(&Arc::new(drill::train().0), CACHE_ENTRIES, &mut jobs);
    assert_eq!(simulation.run(&mut jobs.take(PROBATION_POLLS * 200), 200), None);
}
