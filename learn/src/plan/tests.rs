//! Tests of the plan, against a node that reports once a second.

use predis_proto::admin::{
    JudgeModelsReply, Judgement, Model, ModelTrial, ModelsInForce, ProbationScore, ProtectedReads,
    ShadowScore,
};

use super::*;
use crate::evidence::{Evidence, Verdict};

/// A node whose shadows see 1000 reads a second, half of them hits of the control.
struct Rig {
    plan: Plan,
    snapshot: Snapshot,
    /// The latency of a command, and the number of errors in a second.
    command_ns: u64,
    errors: u64,
    /// How many more hits a second the promoted model has than the one that it replaced.
    probation_lift: i64,
}

impl Rig {
    fn new() -> Rig {
        let scores = ["control", "candidate", "learned"]
            .map(|name| ShadowScore { name: name.into(), ..Default::default() });
        let judgements =
            vec![Judgement { tenant: "shop".into(), scores: scores.into(), ..Default::default() }];
        let nodes = [(1, Some(JudgeModelsReply { judgements, ..Default::default() }))].into();
        let mut rig = Rig {
            plan: Plan::new(TrainerSettings::default()),
            snapshot: Snapshot { nodes, ..Snapshot::default() },
            command_ns: 5_000,
            errors: 0,
            probation_lift: 0,
        };
        assert_eq!(rig.pass(100, 0), "");
        rig
    }

    fn with(status: &str) -> Rig {
        let mut rig = Rig::new();
        rig.set_status(status);
        rig
    }

    fn node(&mut self) -> &mut JudgeModelsReply {
        self.snapshot.nodes.get_mut(&1).unwrap().as_mut().unwrap()
    }

    fn set_status(&mut self, status: &str) {
        let id = "ab".to_owned();
        self.node().judgements[0].candidate = id.clone();
        self.node().in_force = vec![ModelsInForce { candidate: id.clone(), ..Default::default() }];
        let trial = (status == "trial")
            .then(|| ModelTrial { began_at_ms: self.snapshot.at_ms, ..Default::default() });
        self.snapshot.models = vec![Model { trial, ..self.model(&id, status) }];
    }

    /// Returns a model that has just got this status.
    fn model(&self, id: &str, status: &str) -> Model {
        let changed_at_ms = self.snapshot.at_ms;
        Model {
            id: id.into(),
            tenant: "shop".into(),
            status: status.into(),
            changed_at_ms,
            ..Default::default()
        }
    }

    /// Returns a rig in which a model has passed its experiment, and whose node simulates the replaced model.
    fn on_probation() -> Rig {
        let mut rig = Rig::with("candidate");
        rig.expect_step(300, 8, "started an experiment");
        rig.set_status("trial");
        rig.expect_step(300, 8, "was promoted");
        rig.set_status("production");
        rig.node().judgements[0].probation =
            Some(ProbationScore { model_id: "ab".into(), ..Default::default() });
        rig
    }

    fn restart_trainer(&mut self) {
        let reports = std::mem::replace(&mut self.plan, Plan::new(TrainerSettings::default())).reports;
        reports.iter().for_each(|report| self.plan.reports.adopt(report.clone()));
    }

    /// Adds a candidate, and lets the node evaluate it.
    fn add_candidate(&mut self, id: &str, status: &str) {
        self.node().judgements[0].candidate = id.into();
        self.node().in_force = vec![ModelsInForce { candidate: id.into(), ..Default::default() }];
        let trial = (status == "trial").then(ModelTrial::default);
        self.snapshot.models.push(Model { trial, ..self.model(id, status) });
    }

    fn evidence(&self) -> Evidence {
        Evidence::from(self.plan.reports.iter().next().expect("there is a report"))
    }

    /// Passes seconds in which the candidate has `extra_hits` more than the control. Stops at the first step, and returns
    /// its description.
    fn pass(&mut self, seconds: i64, extra_hits: i64) -> String {
        for second in 0..seconds {
            self.snapshot.at_ms += 1000;
            let &mut Rig { command_ns, errors, probation_lift, .. } = self;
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
                node.judgements[0].scores.iter_mut().zip([500, 498 + extra_hits + 2 * (second % 3)])
            {
                score.requests += 1000;
                score.hits += hits as u64;
            }
            if let Some(step) = self.plan.next(&self.snapshot).pop() {
                self.plan.done(&step, self.snapshot.at_ms);
                return step.describe();
            }
        }
        String::new()
    }

    #[track_caller]
    fn expect_step(&mut self, seconds: i64, extra_hits: i64, text: &str) {
        let step = self.pass(seconds, extra_hits);
        assert!(step.contains(text), "{step:?}");
    }
}

#[test]
fn a_drift_leads_to_a_model_that_is_tested_promoted_and_rolled_back() {
    let mut rig = Rig::new();
    rig.node().judgements[0].drifts = 1;
    rig.expect_step(1, 0, "drift detected");
    assert_eq!(rig.pass(1_000, 0), "", "once for each change");
    rig.set_status("candidate");
    rig.expect_step(300, 8, "started an experiment on 10% of the keys: +0.8");
    rig.set_status("trial");
    assert_eq!(rig.pass(18, 8), "");
    rig.expect_step(3, 8, "was promoted: +0.8");
    rig.set_status("production");
    assert_eq!(rig.pass(100, 0), "");
    rig.node().judgements[0].stand_in = "lru".into();
    rig.expect_step(1, 0, "rolled back: node 1 fell back to lru");
    rig.set_status("rolled_back");
    assert_eq!(rig.pass(100, 0), "");
}

#[test]
fn a_model_that_is_not_better_is_rejected_at_any_stage() {
    for (status, extra_hits) in [("candidate", -8), ("candidate", 0), ("trial", -8)] {
        Rig::with(status).expect_step(2_000, extra_hits, "was rejected");
    }
    let mut rig = Rig::with("candidate");
    rig.pass(1, 0);
    rig.snapshot.at_ms += TrainerSettings::default().pause_ms;
    rig.node().judgements[0].drifts = 1;
    rig.expect_step(1, 0, "drifted again");
    rig.snapshot.at_ms += TrainerSettings::default().max_duration_ms;
    rig.expect_step(1, 0, "no conclusive result before the timeout: too few reads");
}

#[test]
fn more_hits_do_not_make_up_for_latency_or_errors() {
    Rig { command_ns: 90_000, ..Rig::with("trial") }.expect_step(
        10,
        8,
        "rejected: mean command latency rose to 90 us from 5 us",
    );
    Rig { errors: 30, ..Rig::with("production") }.expect_step(
        10,
        8,
        "rolled back: the error rate rose to 2.9%",
    );
    let mut rig = Rig { errors: 500, ..Rig::with("production") };
    assert_eq!(rig.pass(3, 0), "", "a failover");
    rig.errors = 0;
    assert_eq!(rig.pass(1_000, 0), "");
    rig.errors = 500;
    assert_eq!(rig.pass(100, 0), "", "its probation is over");
}

#[test]
fn a_model_is_not_blamed_while_the_cluster_recovers_from_the_loss_of_a_node() {
    let mut rig = Rig::with("production");
    rig.snapshot.nodes.insert(2, Some(JudgeModelsReply::default()));
    assert_eq!(rig.pass(200, 0), "");
    rig.snapshot.nodes.remove(&2);
    rig.command_ns = 90_000;
    assert_eq!(rig.pass(115, 0), "");
    rig.expect_step(20, 0, "rolled back: mean command latency rose");
}

#[test]
fn an_experiment_starts_only_when_every_node_has_verified_the_model() {
    let mut rig = Rig::with("candidate");
    rig.snapshot.nodes.insert(2, None);
    assert_eq!(rig.pass(300, 8), "");
    rig.snapshot.nodes.insert(2, Some(JudgeModelsReply::default()));
    rig.expect_step(300, 8, "rejected: node 2 could not verify the model");
}

#[test]
fn a_node_that_restarted_or_did_not_reply_counts_once() {
    let mut blocks = snapshot::Blocks::default();
    let mut add = |counters: &[(u64, [u64; 3])]| blocks.add(counters.iter().copied(), 10);
    assert_eq!(add(&[(1, [100, 50, 50]), (2, [100, 50, 50])]), None);
    assert_eq!(add(&[(1, [110, 55, 56])]), Some([10, 5, 6]));
    assert_eq!(add(&[(1, [30, 0, 30]), (2, [120, 51, 52])]), Some([20, 1, 2]));
}

#[test]
fn models_are_trained_on_schedule_and_not_for_every_drift() {
    let mut rig = Rig::new();
    rig.snapshot.at_ms += TrainerSettings::default().interval_ms;
    assert_eq!(rig.plan.next(&rig.snapshot).len(), 1);
    rig.expect_step(1, 0, "scheduled retraining");
    rig.node().judgements[0].drifts = 1;
    assert_eq!(rig.pass(179, 0), "");
    rig.expect_step(1, 0, "drift detected");
}

/// Returns a rig whose trainer seeks a first model.
fn seeking(rig: Rig) -> Rig {
    Rig { plan: Plan::new(TrainerSettings { seeks_first_model: true, ..TrainerSettings::default() }), ..rig }
}

#[test]
fn a_first_model_is_sought_at_once_and_then_a_few_more_times() {
    let mut rig = seeking(Rig::new());
    rig.expect_step(1, 0, "first model");
    for pause_s in [30, 60, 180, 600] {
        assert_eq!(rig.pass(pause_s - 1, 0), "");
        rig.expect_step(1, 0, "first model");
    }
    assert_eq!(rig.pass(7_200, 0), "");
    rig.node().judgements[0].drifts = 1;
    rig.expect_step(1, 0, "drift detected");
}

#[test]
fn costs_that_turn_out_to_differ_end_the_pause_before_a_first_model() {
    let mut rig = seeking(Rig::new());
    rig.expect_step(1, 0, "first model");
    rig.node().judgements[0].objective = "origin_time".into();
    rig.expect_step(1, 0, "first model");
    for pause_s in [60, 180, 600] {
        rig.expect_step(pause_s, 0, "first model");
    }
    rig.expect_step(180, 0, "drift detected");
}

#[test]
fn a_first_model_is_not_sought_once_one_has_been_promoted() {
    assert_eq!(seeking(Rig::with("production")).pass(100, 0), "");
    assert_eq!(seeking(Rig::with("rolled_back")).pass(100, 0), "");
    let mut rig = seeking(Rig::new());
    rig.expect_step(1, 0, "first model");
    rig.set_status("production");
    assert_eq!(rig.pass(1_000, 0), "");
}

#[test]
fn an_earlier_lead_does_not_win_a_trial() {
    let mut rig = Rig::with("candidate");
    (0..500).for_each(|_| drop(rig.pass(1, 8)));
    rig.set_status("trial");
    assert_eq!(rig.pass(40, -2), "");
}

#[test]
fn the_next_trainer_continues_the_probation_and_the_schedule() {
    let mut rig = Rig { plan: Plan::new(TrainerSettings::default()), ..Rig::with("production") };
    assert_eq!(rig.pass(1, 0), "");
    rig.node().judgements[0].stand_in = "lru".into();
    rig.expect_step(1, 0, "rolled back");
    rig.snapshot.at_ms = TrainerSettings::default().interval_ms;
    Rig { plan: Plan::new(TrainerSettings::default()), ..rig }.expect_step(1, 0, "scheduled retraining");
}

#[test]
fn the_report_has_the_figures_that_decided_and_keeps_them() {
    let mut rig = Rig::with("candidate");
    rig.pass(11, 8);
    let early = rig.evidence();
    assert_eq!(
        (early.verdict, early.latest.reads, early.latest.lift_interval),
        (Verdict::Open, 10_000, None)
    );
    assert_eq!(early.waiting_for.as_deref(), Some("20 more blocks of reads"));

    rig.expect_step(300, 8, "started an experiment");
    rig.set_status("trial");
    let trial_began_at_ms = rig.snapshot.at_ms;
    rig.pass(5, 8);
    assert_eq!(
        rig.evidence().waiting_for.as_deref(),
        Some("15 more blocks while the model manages real keys")
    );

    let promotion = rig.pass(300, 8);
    let decided = rig.evidence();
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

    rig.set_status("production");
    rig.snapshot.models[0].changed_at_ms = 77;
    rig.pass(100, -50);
    let ended = rig.evidence();
    let Evidence { updated_at_ms, probation, .. } = ended.clone();
    assert_eq!(ended, Evidence { ended_at_ms: Some(77), updated_at_ms, probation, ..decided });

    rig.snapshot.models.clear();
    rig.pass(1, 0);
    assert_eq!(rig.plan.reports.iter().count(), 0, "the cluster has forgotten the model");
}

#[test]
fn the_next_trainer_finishes_or_replaces_the_reports_that_it_finds() {
    let mut first = Rig::with("candidate");
    first.pass(10, 8);
    let mut left = first.plan.reports.iter().next().unwrap().clone();
    left.updated_at_ms += 3_600_000;

    let mut second = Rig::with("refused");
    second.plan.reports.adopt(left.clone());
    second.pass(1, 0);
    let ended = second.evidence();
    assert_eq!((ended.latest.reads, ended.ended_at_ms, ended.waiting_for), (9_000, Some(100_000), None));

    let mut second = Rig::with("candidate");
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
    let mut rig = Rig { probation_lift: 8, ..Rig::on_probation() };
    assert_eq!(rig.pass(100, 0), "");
    let ahead = rig.evidence().probation.unwrap();
    assert_eq!((ahead.is_running, ahead.total.reads, ahead.losing_streak), (true, 99_000, None));

    rig.probation_lift = -100;
    assert_eq!(
        rig.pass(100, 0),
        "model ab was rolled back: behind the model that it replaced: hit ratio 40.00% against 50.00% (-10.00 points) \
         over 30000 reads, worse in 30 of 30 blocks"
    );
    rig.set_status("rolled_back");
    let rolled_back_at_ms = rig.snapshot.at_ms;
    assert_eq!(rig.pass(10, 0), "");
    let ended = rig.evidence().probation.unwrap();
    assert_eq!((ended.is_running, ended.ends_at_ms), (false, rolled_back_at_ms));
    assert_eq!(ended.losing_streak.map(|streak| streak.treatment.hits), Some(12_000));
}

#[test]
fn a_probation_survives_a_restart_of_the_trainer_and_is_not_extended_by_it() {
    let mut rig = Rig { probation_lift: -100, ..Rig::on_probation() };
    assert_eq!(rig.pass(20, 0), "");
    rig.restart_trainer();
    rig.expect_step(31, 0, "rolled back: behind the model that it replaced");
    assert_eq!(rig.evidence().probation.unwrap().total.blocks, 30);

    let mut rig = Rig::on_probation();
    assert_eq!(rig.pass(890, 0), "");
    rig.restart_trainer();
    rig.probation_lift = -100;
    assert_eq!(rig.pass(100, 0), "", "only ten seconds were left");
    assert!(!rig.evidence().probation.unwrap().is_running);
}

#[test]
fn a_restored_model_is_not_on_probation_even_for_the_next_trainer() {
    let mut rig = Rig::with("rolled_back");
    rig.snapshot.models.push(rig.model("cd", "production"));
    rig.restart_trainer();
    assert_eq!(rig.pass(1, 0), "");
    rig.node().judgements[0].stand_in = "lru".into();
    assert_eq!(rig.pass(10, 0), "");
}

#[test]
fn a_promotion_starts_a_probation_whatever_the_clock_of_the_cluster() {
    for changed_at_ms in [0, u64::MAX] {
        let mut rig = Rig::new();
        rig.pass(1_000, 0);
        rig.set_status("production");
        rig.snapshot.models[0].changed_at_ms = changed_at_ms;
        assert_eq!(rig.pass(890, 0), "");
        rig.node().judgements[0].stand_in = "lru".into();
        rig.expect_step(1, 0, "rolled back");
        rig.snapshot.at_ms += 10_000;
        assert_eq!(rig.pass(1, 0), "");
    }
}

#[test]
fn a_fallback_counts_only_on_a_node_that_cannot_compare_the_models() {
    let mut rig = Rig { probation_lift: 8, ..Rig::on_probation() };
    let older_release = Judgement { probation: None, ..rig.node().judgements[0].clone() };
    let set_second_node = |rig: &mut Rig, stand_in: &str| {
        let judgements = vec![Judgement { stand_in: stand_in.into(), ..older_release.clone() }];
        rig.snapshot.nodes.insert(2, Some(JudgeModelsReply { judgements, ..Default::default() }));
    };
    set_second_node(&mut rig, "");
    assert_eq!(rig.pass(1, 0), "");
    rig.node().judgements[0].stand_in = "lru".into();
    assert_eq!(rig.pass(100, 0), "", "the replaced model would be even worse");

    set_second_node(&mut rig, "lfu");
    rig.expect_step(1, 0, "rolled back: node 2 fell back to lfu");

    set_second_node(&mut rig, "");
    rig.probation_lift = -100;
    rig.expect_step(30, 0, "rolled back: behind the model that it replaced");
}

#[test]
fn the_counters_of_another_promotion_are_ignored() {
    let mut rig = Rig { probation_lift: -100, ..Rig::on_probation() };
    rig.node().judgements[0].probation.as_mut().unwrap().model_id = "an earlier one".into();
    assert_eq!(rig.pass(100, 0), "");
}

#[test]
fn a_successor_is_not_promoted_over_a_model_that_is_losing_and_is_tested_again_after_the_rollback() {
    let mut rig = Rig::on_probation();
    rig.add_candidate("cd", "trial");
    assert_eq!(rig.pass(20, 8), "");
    rig.probation_lift = -100;
    assert_eq!(rig.pass(20, 8), "");
    let successor = |rig: &Rig| Evidence::from(rig.plan.reports.iter().nth(1).unwrap());
    assert_eq!(successor(&rig).verdict, Verdict::Better);
    assert!(successor(&rig).waiting_for.unwrap().contains("behind on probation"));
    rig.expect_step(20, 8, "model ab was rolled back");

    rig.snapshot.models[0].status = "rolled_back".into();
    assert_eq!(rig.pass(11, 8), "");
    assert_eq!(successor(&rig).latest.blocks, 10, "its lead was over a control that is gone");
}

/// Passes seconds in which every read costs 1 ms, and the model has fewer hits than its control but saves `extra_saved_us` more.
fn pass_with_costs(rig: &mut Rig, seconds: u64, extra_saved_us: i64) -> String {
    rig.probation_lift = -30;
    let text = (0..seconds).map(|second| {
        let judgement = &mut rig.node().judgements[0];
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
        rig.pass(1, -30)
    });
    text.into_iter().find(|text| !text.is_empty()).unwrap_or_default()
}

#[test]
fn a_model_with_fewer_hits_is_promoted_if_it_saves_time_and_is_rolled_back_if_that_changes() {
    let mut rig = Rig::with("candidate");
    assert!(pass_with_costs(&mut rig, 60, 100_000).contains("started an experiment"));
    rig.set_status("trial");
    let text = pass_with_costs(&mut rig, 60, 100_000);
    assert!(text.contains("was promoted: origin time 0.198 ms a read against 0.298 ms (-33.5%)"), "{text}");
    let latest = rig.evidence().latest;
    assert!(latest.treatment.hit_ratio < latest.control.hit_ratio && latest.lift > Some(0.09), "{latest:?}");

    rig.set_status("production");
    rig.node().judgements[0].probation = Some(ProbationScore { model_id: "ab".into(), ..Default::default() });
    let text = pass_with_costs(&mut rig, 1, 100_000);
    assert!(text.contains("drift detected"), "costs that begin to differ are a change: {text}");
    assert_eq!(pass_with_costs(&mut rig, 100, 100_000), "", "the lost hits are no reason");
    let text = pass_with_costs(&mut rig, 200, -200_000);
    assert!(text.contains("rolled back: behind the model that it replaced: origin time"), "{text}");
    let probation = rig.evidence().probation.unwrap();
    assert_eq!(probation.history.last(), Some(&probation.total));
}

#[test]
fn an_experiment_starts_again_when_the_objective_changes() {
    let mut rig = Rig::with("candidate");
    assert_eq!(rig.pass(20, -30), "");
    assert_eq!(pass_with_costs(&mut rig, 11, 100_000), "");
    assert_eq!(rig.evidence().latest.blocks, 10);
}

#[test]
fn a_model_that_loses_sessions_is_rejected_or_rolled_back_however_well_it_does_otherwise() {
    let losses = Some(ProtectedReads { lru_hits: 100, lost: 40, gained: 2 });
    let mut rig = Rig::with("candidate");
    rig.node().judgements[0].scores[1].protected_reads = losses;
    rig.expect_step(300, 8, "such as sessions: 38 fewer hits than LRU's 100");

    let mut rig = Rig::on_probation();
    rig.probation_lift = 8;
    assert_eq!(rig.pass(30, 0), "");
    rig.node().judgements[0].probation.as_mut().unwrap().protected_reads = losses;
    rig.expect_step(1, 0, "such as sessions");
}
