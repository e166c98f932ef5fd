//! Formats the evidence of experiments for `predis ctl experiments`.

use crate::{
    answer::Answer,
    models::{managed_keys, model_json},
    table,
    time::utc,
};
use predis_learn::evidence::{Arm, Evidence, Figures, Interval, Probation, Search, is_under_test};
use predis_model::document::short;
use predis_proto::admin::{ListExperimentsReply, Model};
use serde_json::{Value, json};

/// The maximum number of rows in the table of the lift over time. JSON has all points.
const HISTORY_ROWS: usize = 10;

/// A model, and what the trainer has found out about it.
pub(super) struct Experiment {
    pub(super) model: Model,
    /// The evidence, or why there is none.
    evidence: Result<Evidence, &'static str>,
}

impl Experiment {
    /// `reports` is `None` if the node runs a release that has none.
    pub(super) fn new(model: Model, reports: Option<&ListExperimentsReply>) -> Experiment {
        let evidence =
            reports.ok_or("the node runs an older release, which does not report them").and_then(|reply| {
                match reply.reports.iter().find(|report| report.model_id == model.id) {
                    Some(report) => Ok(Evidence::from(report).given(model.status(), reply.has_trainer)),
                    None if !is_under_test(model.status()) => {
                        Err("the node has no report from a trainer on this model")
                    }
                    None if reply.has_trainer => Err("the trainer has not reported on this model yet"),
                    None => Err("no trainer is running; start `predis trainer` to test the model"),
                }
            });
        Experiment { model, evidence }
    }

    fn json(&self) -> Value {
        let mut json = model_json(&self.model);
        json["evidence"] = json!(self.evidence.as_ref().ok());
        json
    }

    /// Says why the model has its status, or what its experiment is waiting for.
    fn summary(&self) -> String {
        match &self.evidence {
            _ if !is_under_test(self.model.status()) => self.model.reason.clone(),
            Ok(Evidence { waiting_for: Some(need), .. }) => format!("waiting for {need}"),
            Ok(evidence) => evidence.explanation.clone(),
            Err(cause) => format!("no figures: {cause}"),
        }
    }
}

fn percent(ratio: Option<f64>) -> String {
    ratio.map_or("-".to_owned(), |ratio| format!("{:.2}%", 100.0 * ratio))
}

/// Formats a difference of two ratios in percentage points.
fn points(difference: Option<f64>) -> String {
    difference.map_or("-".to_owned(), |difference| format!("{:+.2} pp", 100.0 * difference))
}

fn bounds(interval: Option<Interval>) -> String {
    interval.map_or("-".to_owned(), |Interval { low, high }| {
        format!("{:+.2} to {:+.2} pp", 100.0 * low, 100.0 * high)
    })
}

/// Formats what an arm is judged by: the origin time of a read if the experiment compares that, and otherwise the hit ratio.
fn score(arm: Arm) -> String {
    arm.origin_ms.map_or_else(|| percent(arm.hit_ratio), |ms| format!("{ms:.3} ms"))
}

const FIGURE_COLUMNS: [&str; 5] = ["READS", "CONTROL", "TREATMENT", "LIFT", "INTERVAL"];

fn figure_cells(figures: &Figures) -> [String; 5] {
    [
        figures.reads.to_string(),
        score(figures.control),
        score(figures.treatment),
        points(figures.lift),
        bounds(figures.lift_interval),
    ]
}

/// Formats one row for each experiment, followed by the reasons, and by the latest searches that have found no better model.
pub(super) fn list(experiments: &[Experiment], searches: &[Search]) -> Answer {
    let head = [&["ID", "TENANT", "STATUS", "KEYS", "SINCE"][..], &FIGURE_COLUMNS, &["VERDICT"]].concat();
    let row = |Experiment { model, evidence }: &Experiment| {
        let mut cells = vec![
            short(&model.id).to_owned(),
            model.tenant.clone(),
            model.status.clone(),
            managed_keys(model),
            utc(model.changed_at_ms),
        ];
        if let Ok(evidence) = evidence {
            cells.extend(figure_cells(&evidence.latest));
            cells.push(evidence.verdict.name().to_owned());
        }
        cells.resize(head.len(), "-".to_owned());
        cells
    };
    let mut text = table::render(&head, &experiments.iter().map(row).collect::<Vec<_>>());
    if !experiments.is_empty() {
        text.push('\n');
    }
    for experiment in experiments {
        text += &format!("\n{}: {}", short(&experiment.model.id), experiment.summary());
    }
    for Search { tenant, at_ms, summary, .. } in searches.iter().filter(|search| search.model.is_none()) {
        text += &format!("\ntenant {tenant}: no better model found at {}: {summary}", utc(*at_ms));
    }
    let models: Vec<Value> = experiments.iter().map(Experiment::json).collect();
    Answer::new(text, json!({ "models": models, "searches": searches }))
}

/// Formats everything that is known about one experiment.
pub(super) fn show(experiment: &Experiment) -> Answer {
    let model = &experiment.model;
    let mut heading = format!(
        "model {} of tenant {}: {} since {}",
        short(&model.id),
        model.tenant,
        model.status,
        utc(model.changed_at_ms)
    );
    if let Some(trial) = &model.trial {
        heading += &format!(
            ", on {} of the keys until {} at the latest",
            managed_keys(model),
            utc(trial.ends_at_ms)
        );
    }
    if !model.reason.is_empty() {
        heading += &format!("\nreason: {}", model.reason);
    }
    let sections = match &experiment.evidence {
        Ok(evidence) => {
            let experiment = [verdict(evidence), arms(&evidence.latest), tests(evidence), history(evidence)];
            [heading]
                .into_iter()
                .chain(evidence.probation.as_ref().map(probation))
                .chain(experiment)
                .collect()
        }
        Err(cause) => vec![heading, format!("no figures: {cause}")],
    };
    Answer::new(sections.join("\n\n"), experiment.json())
}

/// Formats the comparison with the replaced model, which decides on a rollback.
fn probation(probation: &Probation) -> String {
    let state = if probation.is_running { "runs until" } else { "was watched until" };
    let until_ms = if probation.is_running { probation.ends_at_ms } else { probation.total.at_ms };
    if probation.total.reads == 0 && !probation.is_running {
        return "probation: no reads were compared with the replaced model".to_owned();
    }
    let row = |period: &str, figures: &Figures| {
        let blocks_lost = format!("{} of {}", figures.blocks_lost, figures.blocks);
        [&[period.to_owned()][..], &figure_cells(figures), &[blocks_lost]].concat()
    };
    let mut rows = vec![row("probation", &probation.total)];
    rows.extend(probation.losing_streak.as_ref().map(|streak| row("losing streak", streak)));
    let head = ["PERIOD", "READS", "REPLACED", "PROMOTED", "LIFT", "INTERVAL", "BLOCKS LOST"];
    format!("probation: {state} {}\n{}", utc(until_ms), table::render(&head, &rows))
}

fn verdict(evidence: &Evidence) -> String {
    let waiting = evidence.waiting_for.as_ref().map(|need| format!("\nwaiting for {need}"));
    format!("verdict: {}\n{}{}", evidence.verdict.name(), evidence.explanation, waiting.unwrap_or_default())
}

fn arms(latest: &Figures) -> String {
    let row = |name: &str, arm: Arm, blocks_won: u64| {
        let mut cells = vec![
            name.to_owned(),
            latest.reads.to_string(),
            arm.hits.to_string(),
            percent(arm.hit_ratio),
            blocks_won.to_string(),
        ];
        cells.extend(arm.origin_ms.map(|_| score(arm)));
        cells
    };
    let rows = [
        row("control", latest.control, latest.blocks_lost),
        row("treatment", latest.treatment, latest.blocks_won),
    ];
    let head = ["ARM", "READS", "HITS", "HIT RATIO", "BLOCKS WON", "ORIGIN TIME A READ"];
    table::render(&head[..rows[0].len()], &rows)
}

/// Formats each figure that the decision depends on beside what a promotion requires of it.
fn tests(evidence: &Evidence) -> String {
    let Evidence { latest, criteria, .. } = evidence;
    let none = || "-".to_owned();
    let (lift, lead, lead_value) = if latest.control.origin_ms.is_some() {
        (
            "lift, weighted by cost",
            "extra time saved in those",
            format!("{:.1} ms", evidence.trial_extra_saved_ms),
        )
    } else {
        ("lift", "extra hits in those", evidence.trial_extra_hits.to_string())
    };
    let rows = [
        ("blocks", latest.blocks.to_string(), none(), format!("at least {}", criteria.min_blocks)),
        (
            lift,
            points(latest.lift),
            bounds(latest.lift_interval),
            format!("at least {}, and this interval or the next above 0", points(Some(criteria.min_gain))),
        ),
        ("blocks won minus lost", points(latest.win_margin), bounds(latest.win_margin_interval), none()),
        (
            "blocks on real keys",
            evidence.trial_blocks.to_string(),
            none(),
            format!("at least {}", criteria.min_trial_blocks),
        ),
        (lead, lead_value, none(), "at least 0".to_owned()),
    ];
    let rows = rows.map(|(name, value, interval, required)| vec![name.to_owned(), value, interval, required]);
    let interval = format!("{:.1}% INTERVAL", 100.0 * criteria.confidence);
    table::render(&["FIGURE", "VALUE", &interval, "A PROMOTION NEEDS"], &rows)
}

fn history(evidence: &Evidence) -> String {
    let stride = evidence.history.len().div_ceil(HISTORY_ROWS).max(1);
    let row = |figures: &Figures| [vec![utc(figures.at_ms)], figure_cells(figures).to_vec()].concat();
    // Counting from the end keeps the figures of the decision.
    let mut rows: Vec<Vec<String>> = evidence.history.iter().rev().step_by(stride).map(row).collect();
    rows.reverse();
    table::render(&[&["TIME"][..], &FIGURE_COLUMNS].concat(), &rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::{ConfidenceInterval, ExperimentPoint, ExperimentReport, ProbationReport};

    fn model(status: &str) -> Model {
        Model { id: "ab".repeat(32), tenant: "shop".into(), status: status.into(), ..Model::default() }
    }

    fn reply(has_trainer: bool) -> ListExperimentsReply {
        let point = |blocks: u64| ExperimentPoint {
            at_ms: 2_000 * blocks,
            reads: 1_000 * blocks,
            control_hits: 500 * blocks,
            treatment_hits: 512 * blocks,
            blocks,
            lift: (blocks >= 30).then_some(ConfidenceInterval { mean: 0.012, low: 0.0031, high: 0.0209 }),
            ..ExperimentPoint::default()
        };
        let report = ExperimentReport {
            model_id: "ab".repeat(32),
            verdict: "better".into(),
            waiting_for: "all nodes to reply".into(),
            history: (1..=37).map(point).collect(),
            ..ExperimentReport::default()
        };
        ListExperimentsReply { reports: vec![report], has_trainer, ..Default::default() }
    }

    #[test]
    fn the_list_adds_the_evidence_to_the_fields_of_a_model() {
        let answer = list(&[Experiment::new(model("trial"), Some(&reply(true)))], &[]);
        assert!(
            answer.text.contains("37000  50.00%   51.20%     +1.20 pp  +0.31 to +2.09 pp  better"),
            "{}",
            answer.text
        );

        let mut listed = answer.json["models"][0].clone();
        let evidence = listed.as_object_mut().unwrap().remove("evidence").unwrap();
        assert_eq!(listed, model_json(&model("trial")));
        assert_eq!(evidence["latest"]["lift_interval"], json!({ "low": 0.0031, "high": 0.0209 }));
        assert_eq!(evidence["history"].as_array().unwrap().len(), 37);
    }

    #[test]
    fn the_history_is_thinned_and_ends_with_the_latest_figures() {
        let text = show(&Experiment::new(model("production"), Some(&reply(true)))).text;
        let rows: Vec<&str> = text.lines().skip_while(|line| !line.starts_with("TIME")).skip(1).collect();
        assert_eq!(rows.len(), HISTORY_ROWS);
        assert!(rows[HISTORY_ROWS - 1].contains(" 37000 "), "{text}");
        assert!(!text.contains("waiting for"), "the experiment has ended: {text}");
    }

    #[test]
    fn a_probation_is_shown_with_its_losing_streak() {
        let mut reply = reply(true);
        let streak = ExperimentPoint {
            at_ms: 60_000,
            reads: 30_000,
            control_hits: 21_000,
            treatment_hits: 12_000,
            blocks: 30,
            blocks_lost: 30,
            lift: Some(ConfidenceInterval { mean: -0.3, low: -0.32, high: -0.28 }),
            ..ExperimentPoint::default()
        };
        reply.reports[0].probation = Some(ProbationReport {
            ends_at_ms: 900_000,
            is_running: true,
            total: Some(ExperimentPoint { lift: None, ..streak }),
            losing_streak: Some(streak),
            min_loss: 0.005,
            history: Vec::new(),
        });
        let text = |status| show(&Experiment::new(model(status), Some(&reply))).text;
        assert!(text("production").contains("probation: runs until 1970-01-01T00:15:00Z"));

        let text = text("rolled_back");
        assert!(text.contains("probation: was watched until 1970-01-01T00:01:00Z"), "{text}");
        assert!(
            text.contains(
                "losing streak  30000  70.00%    40.00%    -30.00 pp  -32.00 to -28.00 pp  30 of 30"
            ),
            "{text}"
        );
    }

    #[test]
    fn origin_times_replace_hit_ratios_and_a_fruitless_search_is_listed() {
        let mut reply = reply(true);
        for point in &mut reply.reports[0].history {
            point.cost_us = 10_000 * point.reads;
            point.control_saved_us = 6_000 * point.reads;
            point.treatment_saved_us = 7_000 * point.reads;
        }
        let experiment = Experiment::new(model("trial"), Some(&reply));
        assert!(show(&experiment).text.contains("lift, weighted by cost"));
        let search =
            Search { tenant: "blog".into(), at_ms: 0, model: None, summary: "why".into(), rows: Vec::new() };
        let text = list(&[experiment], &[search]).text;
        assert!(text.contains("37000  4.000 ms  3.000 ms"), "{text}");
        assert!(text.ends_with("tenant blog: no better model found at 1970-01-01T00:00:00Z: why"), "{text}");
    }

    #[test]
    fn missing_or_stale_figures_are_explained() {
        let summary = |reports: Option<ListExperimentsReply>| {
            Experiment::new(model("candidate"), reports.as_ref()).summary()
        };
        assert_eq!(summary(Some(reply(true))), "waiting for all nodes to reply");
        assert_eq!(summary(Some(reply(false))), "waiting for a trainer, because none is running");
        assert!(summary(Some(ListExperimentsReply::default())).contains("start `predis trainer`"));
        assert!(summary(None).contains("older release"));
    }
}
