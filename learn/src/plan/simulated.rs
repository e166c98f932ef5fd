//! Tests of the plan against simulated caches, which run the real eviction policy.

use std::sync::Arc;

use predis_model::miniature::Miniature;
use predis_policy::{Model, PolicyKind};
use predis_proto::admin::{self, JudgeModelsReply, Judgement, ModelsInForce, ProbationScore, ShadowScore};

use super::{Look, Plan, Step, Terms};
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
        treatment.pool().begin_with(candidate, false);
        Simulation {
            plan: Plan::new(Terms::default()),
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
            let look = self.look();
            let Some(step) = self.plan.next(&look).pop() else { continue };
            let status = match step {
                Step::Try { .. } => "trial",
                Step::Promote { .. } => "production",
                Step::Refuse { .. } => "refused",
                Step::RollBack { .. } => "rolled_back",
                Step::Learn { .. } => continue,
            };
            self.model.status = status.into();
            self.model.changed_at_ms = self.now_ms;
            if !matches!(step, Step::Try { .. }) {
                return Some(step);
            }
        }
    }

    fn look(&self) -> Look {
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
        Look { at_ms: self.now_ms, models: vec![self.model.clone()], nodes: [(1, Some(reply))].into() }
    }
}

/// The drill's 400 reads per second.
const DRILL_READS_PER_POLL: usize = 800;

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

/// Tests a model trained on the traffic so far at several points of each trace. For each model that is rolled back, it
/// prints how the model would have done over the rest of its probation.
#[test]
#[ignore = "needs PREDIS_TRACES, a directory of uncompressed traces with the columns time,key,size"]
fn probations_on_real_traces() {
    const ENTRIES: u64 = 4_096;
    const READS_PER_POLL: usize = 500;
    const CANDIDATE_INTERVAL: usize = 60_000;
    let directory = std::env::var("PREDIS_TRACES").expect("PREDIS_TRACES is set");
    let mut paths: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let mut promotions = 0;
    let mut rollbacks = 0;
    let mut mistakes = 0;
    for path in paths {
        let trace = std::fs::read_to_string(&path).unwrap();
        let keys: Vec<u64> =
            trace.lines().skip(1).filter_map(|line| Some(hash_key(line.split(',').nth(1)?, 0))).collect();
        let mut cache = Miniature::new(PolicyKind::Learned, ENTRIES);
        for (index, chunk) in keys.chunks_exact(CANDIDATE_INTERVAL).enumerate() {
            // Like the trainer after drift, the candidate knows only the latest traffic.
            cache.pool().note_change();
            chunk.iter().for_each(|hash| _ = cache.read(*hash, 1));
            let Some(model) = cache.pool().lesson().model else { continue };
            let mut simulation = Simulation::new(&cache, Arc::new(model));
            let mut rest = keys[(index + 1) * CANDIDATE_INTERVAL..].iter().copied();
            let verdict = simulation.run(&mut rest.by_ref().take(200 * READS_PER_POLL), READS_PER_POLL);
            if !matches!(verdict, Some(Step::Promote { .. })) {
                continue;
            }
            promotions += 1;
            let mut probation = rest.take(PROBATION_POLLS * READS_PER_POLL);
            let Some(step) = simulation.run(&mut probation, READS_PER_POLL) else { continue };
            simulation.counts = ProbationScore::default();
            probation.for_each(|hash| simulation.read(hash));
            let ProbationScore { reads, hits, previous_hits, .. } = simulation.counts;
            let lift = (hits as f64 - previous_hits as f64) / reads.max(1) as f64;
            println!(
                "{}: {}; then {:+.2} points over {reads} reads",
                path.display(),
                step.words(),
                100.0 * lift
            );
            rollbacks += 1;
            mistakes += u32::from(lift >= Terms::default().least_gain);
        }
    }
    println!(
        "{promotions} promotions, {rollbacks} rollbacks, {mistakes} of them of a model that would have gained"
    );
    assert!(promotions > 0 && mistakes * 20 <= promotions);
}
