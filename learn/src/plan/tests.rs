//! Tests of the plan, against a node that reports once a second.

use predis_proto::admin::{
    JudgeModelsReply, Judgement, Model, ModelTrial, ModelsInForce, ProbationScore, ProtectedReads,
    ShadowScore,
};

use super::*;
use crate::evidence::{Evidence, Verdict};

/// A node whose shadows see 1000 reads a second, half of them hits of the control.
struct World {
    plan: Plan,
    look: Look,
    /// What a command takes, and how many fail in a second.
    command_ns: u64,
    errors: u64,
    /// How many more hits a second the promoted model has than the one that it replaced.
    probation_lift: i64,
}

impl World {
    fn new() -> World {
        let scores = ["control", "candidate", "learned"]
            .map(|name| ShadowScore { name: name.into(), ..Default::default() });
        let judgements =
            vec![Judgement { tenant: "shop".into(), scores: scores.into(), ..Default::default() }];
        let nodes = [(1, Some(JudgeModelsReply { judgements, ..Default::default() }))].into();
        let mut world = World {
            plan: Plan::new(Terms::default()),
            look: Look { nodes, ..Look::default() },
            command_ns: 5_000,
            errors: 0,
            probation_lift: 0,
        };
        assert_eq!(world.pass(100, 0), "");
        world
    }

    fn with(status: &str) -> World {
        let mut world = World::new();
        world.has(status);
        world
    }

    fn node(&mut self) -> &mut JudgeModelsReply {
        self.look.nodes.get_mut(&1).unwrap().as_mut().unwrap()
    }

    fn has(&mut self, status: &str) {
        let id = "ab".to_owned();
        self.node().judgements[0].candidate = id.clone();
        self.node().in_force = vec![ModelsInForce { candidate: id.clone(), ..Default::default() }];
        let trial =
            (status == "trial").then(|| ModelTrial { began_at_ms: self.look.at_ms, ..Default::default() });
        self.look.models = vec![Model { trial, ..self.model(&id, status) }];
    }

    /// Returns a model that has just got this status.
    fn model(&self, id: &str, status: &str) -> Model {
        let changed_at_ms = self.look.at_ms;
        Model {
            id: id.into(),
            tenant: "shop".into(),
            status: status.into(),
            changed_at_ms,
            ..Default::default()
        }
    }

    /// Returns a world in which a model has passed its experiment, and whose node simulates the replaced model.
    fn on_probation() -> World {
        let mut world = World::with("candidate");
        world.says(300, 8, "started an experiment");
        world.has("trial");
        world.says(300, 8, "was promoted");
        world.has("production");
        world.node().judgements[0].probation =
            Some(ProbationScore { model_id: "ab".into(), ..Default::default() });
        world
    }

    fn restart_trainer(&mut self) {
        let reports = std::mem::replace(&mut self.plan, Plan::new(Terms::default())).reports;
        reports.iter().for_each(|report| self.plan.reports.adopt(report.clone()));
    }

    /// Adds a candidate, and lets the node evaluate it.
    fn add_candidate(&mut self, id: &str, status: &str) {
        self.node().judgements[0].candidate = id.into();
        self.node().in_force = vec![ModelsInForce { candidate: id.into(), ..Default::default() }];
        let trial = (status == "trial").then(ModelTrial::default);
        self.look.models.push(Model { trial, ..self.model(id, status) });
    }

    fn evidence(&self) -> Evidence {
        Evidence::from(self.plan.reports.iter().next().expect("there is a report"))
    }

    /// Passes seconds in which the candidate has so many hits more, until something is done; the words for that.
    fn pass(&mut self, seconds: i64, more: i64) -> String {
        for second in 0..seconds {
            self.look.at_ms += 1000;
            let &mut World { command_ns, errors, probation_lift, .. } = self;
            let node = self.node();
            if let Some(score) = &mut node.judgements[0].probation {
                score.reads += 1000;
                score.previous_hits += 500;
                score.hits += (498 + probation_lift + 2 * (second % 3)) as u64;
            }
            node.commands += 1000;
            node.command_ns += 1000 * command_ns;
            node.errors += errors;
            for (score, hits) in
                node.judgements[0].scores.iter_mut().zip([500, 498 + more + 2 * (second % 3)])
            {
                score.requests += 1000;
                score.hits += hits as u64;
            }
            if let Some(step) = self.plan.next(&self.look).pop() {
                self.plan.done(&step, self.look.at_ms);
                return step.words();
            }
        }
        String::new()
    }

    #[track_caller]
    fn says(&mut self, seconds: i64, more: i64, words: &str) {
        let said = self.pass(seconds, more);
        assert!(said.contains(words), "{said:?}");
    }
}

#[test]
fn a_change_leads_to_a_model_that_is_tried_promoted_and_taken_back() {
    let mut world = World::new();
    world.node().judgements[0].drifts = 1;
    world.says(1, 0, "drift detected");
    assert_eq!(world.pass(1_000, 0), "", "once for each change");
    world.has("candidate");
    world.says(300, 8, "started an experiment on 10% of the keys: +0.8");
    world.has("trial");
    assert_eq!(world.pass(18, 8), "");
    world.says(3, 8, "was promoted: +0.8");
    world.has("production");
    assert_eq!(world.pass(100, 0), "");
    world.node().judgements[0].stand_in = "lru".into();
    world.says(1, 0, "rolled back: node 1 fell back to lru");
    world.has("rolled_back");
    assert_eq!(world.pass(100, 0), "");
}

#[test]
fn what_is_not_better_is_refused_at_any_time() {
    for (status, more) in [("candidate", -8), ("candidate", 0), ("trial", -8)] {
        World::with(status).says(2_000, more, "was rejected");
    }
    let mut world = World::with("candidate");
    world.pass(1, 0);
    world.look.at_ms += Terms::default().pause_ms;
    world.node().judgements[0].drifts = 1;
    world.says(1, 0, "drifted again");
    world.look.at_ms += Terms::default().longest_ms;
    world.says(1, 0, "no conclusive result before the timeout: too few reads");
}

#[test]
fn more_hits_do_not_make_up_for_latency_or_errors() {
    World { command_ns: 90_000, ..World::with("trial") }.says(
        10,
        8,
        "rejected: mean command latency rose to 90 us from 5 us",
    );
    World { errors: 30, ..World::with("production") }.says(10, 8, "rolled back: the error rate rose to 2.9%");
    let mut world = World { errors: 500, ..World::with("production") };
    assert_eq!(world.pass(3, 0), "", "a failover");
    world.errors = 0;
    assert_eq!(world.pass(1_000, 0), "");
    world.errors = 500;
    assert_eq!(world.pass(100, 0), "", "its probation is over");
}

#[test]
fn a_model_is_not_blamed_while_the_cluster_recovers_from_the_loss_of_a_node() {
    let mut world = World::with("production");
    world.look.nodes.insert(2, Some(JudgeModelsReply::default()));
    assert_eq!(world.pass(200, 0), "");
    world.look.nodes.remove(&2);
    world.command_ns = 90_000;
    assert_eq!(world.pass(115, 0), "");
    world.says(20, 0, "rolled back: mean command latency rose");
}

#[test]
fn a_model_is_tried_only_when_every_node_has_verified_it() {
    let mut world = World::with("candidate");
    world.look.nodes.insert(2, None);
    assert_eq!(world.pass(300, 8), "");
    world.look.nodes.insert(2, Some(JudgeModelsReply::default()));
    world.says(300, 8, "rejected: node 2 could not verify the model");
}

#[test]
fn a_node_that_began_anew_or_was_silent_counts_once() {
    let mut blocks = look::Blocks::default();
    let mut add = |counters: &[(u64, [u64; 3])]| blocks.add(counters.iter().copied(), 10);
    assert_eq!(add(&[(1, [100, 50, 50]), (2, [100, 50, 50])]), None);
    assert_eq!(add(&[(1, [110, 55, 56])]), Some([10, 5, 6]));
    assert_eq!(add(&[(1, [30, 0, 30]), (2, [120, 51, 52])]), Some([20, 1, 2]));
}

#[test]
fn a_model_is_made_now_and_then_and_not_for_every_change() {
    let mut world = World::new();
    world.look.at_ms += Terms::default().every_ms;
    assert_eq!(world.plan.next(&world.look).len(), 1);
    world.says(1, 0, "scheduled retraining");
    world.node().judgements[0].drifts = 1;
    assert_eq!(world.pass(179, 0), "");
    world.says(1, 0, "drift detected");
}

#[test]
fn an_earlier_lead_does_not_win_a_trial() {
    let mut world = World::with("candidate");
    (0..500).for_each(|_| drop(world.pass(1, 8)));
    world.has("trial");
    assert_eq!(world.pass(40, -2), "");
}

#[test]
fn the_next_trainer_goes_on_with_probation_and_schedule() {
    let mut world = World { plan: Plan::new(Terms::default()), ..World::with("production") };
    assert_eq!(world.pass(1, 0), "");
    world.node().judgements[0].stand_in = "lru".into();
    world.says(1, 0, "rolled back");
    world.look.at_ms = Terms::default().every_ms;
    World { plan: Plan::new(Terms::default()), ..world }.says(1, 0, "scheduled retraining");
}

#[test]
fn the_report_has_the_figures_that_decided_and_keeps_them() {
    let mut world = World::with("candidate");
    world.pass(11, 8);
    let early = world.evidence();
    assert_eq!(
        (early.verdict, early.latest.reads, early.latest.lift_interval),
        (Verdict::Open, 10_000, None)
    );
    assert_eq!(early.waiting_for.as_deref(), Some("20 more blocks of reads"));

    world.says(300, 8, "started an experiment");
    world.has("trial");
    let trial_began_at_ms = world.look.at_ms;
    world.pass(5, 8);
    assert_eq!(
        world.evidence().waiting_for.as_deref(),
        Some("15 more blocks while the model manages real keys")
    );

    let promotion = world.pass(300, 8);
    let decided = world.evidence();
    let interval = decided.latest.lift_interval.unwrap();
    let figures = format!(
        "was promoted: {:+.2} points of hit ratio (97.5% interval {:+.2} to {:+.2}) over {} reads",
        100.0 * decided.latest.lift.unwrap(),
        100.0 * interval.low,
        100.0 * interval.high,
        decided.latest.reads
    );
    assert!(promotion.contains(&figures), "{figures:?} is not in {promotion:?}");
    assert_eq!((decided.verdict, decided.trial_blocks, &decided.waiting_for), (Verdict::Better, 20, &None));
    assert_eq!(decided.trial_began_at_ms, Some(trial_began_at_ms));
    assert_eq!(decided.latest.control.hit_ratio, Some(0.5));

    world.has("production");
    world.look.models[0].changed_at_ms = 77;
    world.pass(100, -50);
    let ended = world.evidence();
    let Evidence { updated_at_ms, probation, .. } = ended.clone();
    assert_eq!(ended, Evidence { ended_at_ms: Some(77), updated_at_ms, probation, ..decided });

    world.look.models.clear();
    world.pass(1, 0);
    assert_eq!(world.plan.reports.iter().count(), 0, "the cluster has forgotten the model");
}

#[test]
fn the_next_trainer_finishes_or_replaces_the_reports_that_it_finds() {
    let mut first = World::with("candidate");
    first.pass(10, 8);
    let mut left = first.plan.reports.iter().next().unwrap().clone();
    left.updated_at_ms += 3_600_000;

    let mut second = World::with("refused");
    second.plan.reports.adopt(left.clone());
    second.pass(1, 0);
    let ended = second.evidence();
    assert_eq!((ended.latest.reads, ended.ended_at_ms, ended.waiting_for), (9_000, Some(100_000), None));

    let mut second = World::with("candidate");
    second.plan.reports.adopt(left.clone());
    second.pass(3, 8);
    second.plan.reports.adopt(left.clone());
    let restarted = second.evidence();
    assert_eq!(restarted.latest.reads, 2_000, "the test that decides began again");
    assert!(restarted.updated_at_ms > left.updated_at_ms, "the first trainer's clock was an hour ahead");
}

#[test]
fn the_longest_reason_fits_into_the_cluster_metadata() {
    let mut contest = predis_model::comparison::Contest::new(0.05);
    (0..100_000).for_each(|block| contest.add(10_000_000, 10_000_000, block % 2));
    let reason = format!("no conclusive result before the timeout: {contest}");
    assert!(reason.len() <= 200, "{reason}");
}

#[test]
fn a_model_that_falls_behind_the_replaced_one_is_rolled_back_with_the_figures() {
    let mut world = World { probation_lift: 8, ..World::on_probation() };
    assert_eq!(world.pass(100, 0), "");
    let ahead = world.evidence().probation.unwrap();
    assert_eq!((ahead.is_running, ahead.total.reads, ahead.losing_streak), (true, 99_000, None));

    world.probation_lift = -100;
    assert_eq!(
        world.pass(100, 0),
        "model ab was rolled back: behind the model that it replaced: hit ratio 40.00% against 50.00% (-10.00 points) \
         over 30000 reads, worse in 30 of 30 blocks"
    );
    world.has("rolled_back");
    let rolled_back_at_ms = world.look.at_ms;
    assert_eq!(world.pass(10, 0), "");
    let ended = world.evidence().probation.unwrap();
    assert_eq!((ended.is_running, ended.ends_at_ms), (false, rolled_back_at_ms));
    assert_eq!(ended.losing_streak.map(|streak| streak.treatment.hits), Some(12_000));
}

#[test]
fn a_probation_survives_a_restart_of_the_trainer_and_is_not_extended_by_it() {
    let mut world = World { probation_lift: -100, ..World::on_probation() };
    assert_eq!(world.pass(20, 0), "");
    world.restart_trainer();
    world.says(31, 0, "rolled back: behind the model that it replaced");
    assert_eq!(world.evidence().probation.unwrap().total.blocks, 30);

    let mut world = World::on_probation();
    assert_eq!(world.pass(890, 0), "");
    world.restart_trainer();
    world.probation_lift = -100;
    assert_eq!(world.pass(100, 0), "", "only ten seconds were left");
    assert!(!world.evidence().probation.unwrap().is_running);
}

#[test]
fn a_restored_model_is_not_on_probation_even_for_the_next_trainer() {
    let mut world = World::with("rolled_back");
    world.look.models.push(world.model("cd", "production"));
    world.restart_trainer();
    assert_eq!(world.pass(1, 0), "");
    world.node().judgements[0].stand_in = "lru".into();
    assert_eq!(world.pass(10, 0), "");
}

#[test]
fn a_promotion_starts_a_probation_whatever_the_clock_of_the_cluster() {
    for changed_at_ms in [0, u64::MAX] {
        let mut world = World::new();
        world.pass(1_000, 0);
        world.has("production");
        world.look.models[0].changed_at_ms = changed_at_ms;
        assert_eq!(world.pass(890, 0), "");
        world.node().judgements[0].stand_in = "lru".into();
        world.says(1, 0, "rolled back");
        world.look.at_ms += 10_000;
        assert_eq!(world.pass(1, 0), "");
    }
}

#[test]
fn a_fallback_counts_only_on_a_node_that_cannot_compare_the_models() {
    let mut world = World { probation_lift: 8, ..World::on_probation() };
    let older_release = Judgement { probation: None, ..world.node().judgements[0].clone() };
    let set_second_node = |world: &mut World, stand_in: &str| {
        let judgements = vec![Judgement { stand_in: stand_in.into(), ..older_release.clone() }];
        world.look.nodes.insert(2, Some(JudgeModelsReply { judgements, ..Default::default() }));
    };
    set_second_node(&mut world, "");
    assert_eq!(world.pass(1, 0), "");
    world.node().judgements[0].stand_in = "lru".into();
    assert_eq!(world.pass(100, 0), "", "the replaced model would be even worse");

    set_second_node(&mut world, "lfu");
    world.says(1, 0, "rolled back: node 2 fell back to lfu");

    set_second_node(&mut world, "");
    world.probation_lift = -100;
    world.says(30, 0, "rolled back: behind the model that it replaced");
}

#[test]
fn the_counters_of_another_promotion_are_ignored() {
    let mut world = World { probation_lift: -100, ..World::on_probation() };
    world.node().judgements[0].probation.as_mut().unwrap().model_id = "an earlier one".into();
    assert_eq!(world.pass(100, 0), "");
}

#[test]
fn a_successor_is_not_promoted_over_a_model_that_is_losing_and_is_tested_again_after_the_rollback() {
    let mut world = World::on_probation();
    world.add_candidate("cd", "trial");
    assert_eq!(world.pass(20, 8), "");
    world.probation_lift = -100;
    assert_eq!(world.pass(20, 8), "");
    let successor = |world: &World| Evidence::from(world.plan.reports.iter().nth(1).unwrap());
    assert_eq!(successor(&world).verdict, Verdict::Better);
    assert!(successor(&world).waiting_for.unwrap().contains("behind on probation"));
    world.says(20, 8, "model ab was rolled back");

    world.look.models[0].status = "rolled_back".into();
    assert_eq!(world.pass(11, 8), "");
    assert_eq!(successor(&world).latest.blocks, 10, "its lead was over a control that is gone");
}

/// Passes seconds in which every read costs 1 ms, and the model has fewer hits than its control but saves `extra_saved_us` more.
fn pass_with_costs(world: &mut World, seconds: u64, extra_saved_us: i64) -> String {
    world.probation_lift = -30;
    let words = (0..seconds).map(|second| {
        let judgement = &mut world.node().judgements[0];
        judgement.objective = "origin_time".into();
        let saved_us = (700_000 + 2_000 * (second % 3)).saturating_add_signed(extra_saved_us);
        for score in &mut judgement.scores {
            score.cost_us += 1_000_000;
            score.saved_us += if score.name == "candidate" { saved_us } else { 702_000 };
        }
        if let Some(score) = &mut judgement.probation {
            score.cost_us += 1_000_000;
            score.saved_us += saved_us;
            score.previous_saved_us += 702_000;
            score.rms_cost_us = 3_000.0;
        }
        world.pass(1, -30)
    });
    words.into_iter().find(|words| !words.is_empty()).unwrap_or_default()
}

#[test]
fn a_model_with_fewer_hits_is_promoted_if_it_saves_time_and_is_rolled_back_if_that_changes() {
    let mut world = World::with("candidate");
    assert!(pass_with_costs(&mut world, 60, 100_000).contains("started an experiment"));
    world.has("trial");
    let words = pass_with_costs(&mut world, 60, 100_000);
    assert!(words.contains("was promoted: origin time 0.198 ms a read against 0.298 ms (-33.5%)"), "{words}");
    let latest = world.evidence().latest;
    assert!(latest.treatment.hit_ratio < latest.control.hit_ratio && latest.lift > Some(0.09), "{latest:?}");

    world.has("production");
    world.node().judgements[0].probation =
        Some(ProbationScore { model_id: "ab".into(), ..Default::default() });
    let words = pass_with_costs(&mut world, 1, 100_000);
    assert!(words.contains("drift detected"), "costs that begin to differ are a change: {words}");
    assert_eq!(pass_with_costs(&mut world, 100, 100_000), "", "the lost hits are no reason");
    let words = pass_with_costs(&mut world, 200, -200_000);
    assert!(words.contains("rolled back: behind the model that it replaced: origin time"), "{words}");
    let probation = world.evidence().probation.unwrap();
    assert_eq!(probation.history.last(), Some(&probation.total));
}

#[test]
fn an_experiment_starts_again_when_the_objective_changes() {
    let mut world = World::with("candidate");
    assert_eq!(world.pass(20, -30), "");
    assert_eq!(pass_with_costs(&mut world, 11, 100_000), "");
    assert_eq!(world.evidence().latest.blocks, 10);
}

#[test]
fn a_model_that_loses_sessions_is_rejected_or_rolled_back_however_well_it_does_otherwise() {
    let losses = Some(ProtectedReads { lru_hits: 100, lost: 40, gained: 2 });
    let mut world = World::with("candidate");
    world.node().judgements[0].scores[1].protected_reads = losses;
    world.says(300, 8, "such as sessions: 38 fewer hits than LRU's 100");

    let mut world = World::on_probation();
    world.probation_lift = 8;
    assert_eq!(world.pass(30, 0), "");
    world.node().judgements[0].probation.as_mut().unwrap().protected_reads = losses;
    world.says(1, 0, "such as sessions");
}
