//! The output of the drill: a line for each step as it happens, and a summary at the end.

use super::progress::{Observation, comparison};
use crate::{answer::Answer, time::now_ms};
use predis_cli_common::output;
use predis_learn::{
    drill::{CACHE_ENTRIES, CATALOG_KEYS, READS_PER_SECOND},
    evidence::Evidence,
};
use predis_model::document::short;
use serde::Serialize;
use std::time::Instant;

/// A step of the drill.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    Traffic,
    Submitted,
    Experiment,
    Promoted,
    TrafficChanged,
    RolledBack,
    Recovered,
}

#[derive(Debug, Serialize)]
struct StepView {
    step: Stage,
    at_ms: u64,
    text: String,
    /// The hit ratio that the drill's own reads had before this step, if it was measured.
    hit_ratio: Option<f64>,
}

/// The JSON output of a successful drill.
#[derive(Debug, Serialize)]
struct DrillView<'a> {
    tenant: &'a str,
    model: &'a str,
    /// The trainer's reason for the rollback.
    reason: &'a str,
    steps: &'a [StepView],
    evidence: Option<&'a Evidence>,
}

pub(super) struct Narration {
    /// With `--json`, standard output is reserved for the result.
    uses_stderr: bool,
    began_at: Instant,
    steps: Vec<StepView>,
}

impl Narration {
    pub(super) fn new(uses_stderr: bool) -> Narration {
        Narration { uses_stderr, began_at: Instant::now(), steps: Vec::new() }
    }

    /// Prints a step, and records it for the JSON output.
    pub(super) fn step(&mut self, step: Stage, text: String, hit_ratio: Option<f64>) {
        self.print(&format!("{}. {}", self.steps.len() + 1, text.replace('\n', "\n          ")));
        self.steps.push(StepView { step, at_ms: now_ms(), text: text.replace('\n', " "), hit_ratio });
    }

    /// Prints the state of a step that is still running.
    pub(super) fn progress(&self, text: &str) {
        self.print(&format!("   ... {text}"));
    }

    fn print(&self, text: &str) {
        let seconds = self.began_at.elapsed().as_secs();
        let line = format!("{:>2}:{:02}  {text}", seconds / 60, seconds % 60);
        if self.uses_stderr {
            output::say(line);
        } else {
            // The drill goes on and cleans up without its terminal. Printing the summary reports the error.
            let _ = output::print(line);
        }
    }

    pub(super) fn finish(&self, tenant: &str, last: &Observation) -> Answer {
        let id = short(&last.model.id);
        let text = format!(
            "\nThe drill has passed. Its user and its keys are gone. The evidence stays with the empty tenant:\n\
             \n  predis ctl experiments show {id}\
             \n  predis ctl audit\
             \n  /learning/{id} in the console\n\
             \nTo remove the tenant and its models, run: predis ctl tenants remove {tenant}"
        );
        let view = DrillView {
            tenant,
            model: &last.model.id,
            reason: &last.model.reason,
            steps: &self.steps,
            evidence: last.evidence.as_ref(),
        };
        Answer::new(text, serde_json::json!(view))
    }
}

fn percent(ratio: f64) -> String {
    format!("{:.1}%", 100.0 * ratio)
}

pub(super) fn traffic(tenant: &str) -> String {
    format!(
        "Created tenant {tenant}, which holds about {CACHE_ENTRIES} keys.\n\
         It gets {READS_PER_SECOND} reads per second from a job queue: each key is read twice, and then never again."
    )
}

pub(super) fn submitted(id: &str, hit_ratio: f64) -> String {
    format!(
        "The hit ratio is {}. Submitted model {}, which was trained on such traffic.\n\
         It is frozen, so it cannot adapt to other traffic.",
        percent(hit_ratio),
        short(id)
    )
}

pub(super) fn experiment(model: &Observation) -> String {
    let figures = model.evidence.as_ref().map(|evidence| format!(":\n{}", comparison(&evidence.latest)));
    format!(
        "The model is ahead in shadow caches, so the trainer started an A/B test on real keys{}.",
        figures.unwrap_or_default()
    )
}

pub(super) fn promoted(model: &Observation) -> String {
    format!("The trainer promoted the model:\n{}.", model.model.reason)
}

pub(super) fn traffic_changed(hit_ratio: f64) -> String {
    format!(
        "With the model in production, the hit ratio is {}.\n\
         Now the traffic changes to a catalog, in which {CATALOG_KEYS} popular keys are read again and again.",
        percent(hit_ratio)
    )
}

pub(super) fn rolled_back(model: &Observation, hit_ratio: f64) -> String {
    format!(
        "The catalog's hit ratio was only {}, and the trainer rolled the model back:\n{}.",
        percent(hit_ratio),
        model.model.reason
    )
}

pub(super) fn recovered(hit_ratio: f64) -> String {
    format!("Without the model, the hit ratio of the same traffic is {}.", percent(hit_ratio))
}
