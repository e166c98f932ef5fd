//! Runs each planted bug, and counts the seeds under which an expected invariant catches it.

use crate::{
    jobs::{Job, run_all},
    planted::CASES,
    run::{Outcome, SECONDS},
};
use serde::Serialize;

/// The result of one planted case.
#[derive(Clone, Debug, Serialize)]
pub struct CaseResult {
    /// The bug.
    pub bug: String,
    /// The scenario that shows it.
    pub scenario: String,
    /// The invariants that are expected to catch it.
    pub invariants: Vec<String>,
    /// Runs made.
    pub runs: u64,
    /// The runs in which one of them was violated.
    pub caught: u64,
    /// The first seed that caught the bug.
    pub seed: Option<u64>,
    /// The violation under that seed, or else the latest unexpected failure.
    pub text: String,
}

/// Runs each case whose scenario begins with `prefix`, `jobs` at a time. It tries the stored seed, and then `seeds`
/// until the bug is caught, or all of them if `every` is set.
pub fn run_cases(
    prefix: &str,
    seeds: &[u64],
    every: bool,
    trace: bool,
    jobs: usize,
    mut seen: impl FnMut(&Outcome),
) -> Vec<CaseResult> {
    let mut results: Vec<CaseResult> = CASES
        .iter()
        .map(|case| CaseResult {
            bug: format!("{:?}", case.bug),
            scenario: case.scenario.to_owned(),
            invariants: case.invariants.iter().map(|&name| name.to_owned()).collect(),
            runs: 0,
            caught: 0,
            seed: None,
            text: "nobody complained".to_owned(),
        })
        .collect();
    let job = |case: usize, seed: u64| Job {
        scenario: CASES[case].scenario.to_owned(),
        seed,
        seconds: SECONDS,
        trace,
        planted: Some(case),
    };
    let mut round = |results: &mut Vec<CaseResult>, jobs_of: Vec<Job>| {
        // Violations are expected here, so they are not reported early.
        let ended = |_: &Job, _: &Outcome| {};
        run_all(&jobs_of, jobs, ended, |job, outcome| {
            if let Some(results) = job.planted.and_then(|case| results.get_mut(case)) {
                results.add(&outcome);
            }
            seen(&outcome);
        });
    };
    let chosen = || (0..CASES.len()).filter(move |case| CASES[*case].scenario.starts_with(prefix));
    round(&mut results, chosen().map(|case| job(case, CASES[case].seed)).collect());
    if every {
        let all = chosen().flat_map(|case| seeds.iter().map(move |seed| job(case, *seed))).collect();
        round(&mut results, all);
    } else {
        for seed in seeds {
            let open = chosen().filter(|case| results[*case].caught == 0);
            let open: Vec<Job> = open.map(|case| job(case, *seed)).collect();
            round(&mut results, open);
        }
    }
    results.retain(|case| case.runs > 0);
    results
}

impl CaseResult {
    fn add(&mut self, outcome: &Outcome) {
        self.runs += 1;
        let Some(violation) = &outcome.violation else { return };
        let meant = self.invariants.contains(&violation.invariant);
        if meant {
            self.caught += 1;
        }
        if self.seed.is_none() {
            self.text = format!("{}: {}", violation.invariant, violation.text);
            self.seed = meant.then_some(outcome.seed);
        }
    }
}
