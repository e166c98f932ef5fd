//! Runs one scenario with one seed, and checks the invariants after every tick until the first violation.
//!
//! ```text
//! inject faults --> heal --> keep the load on --> stop writing --> converge --> read everything back
//! ```

use crate::{
    invariant::{self, Invariant},
    oracle::Oracle,
    scenario::{self, Scenario},
    world::{self, World},
};
use predis_types::{
    SplitMix64, lock, mix64,
    planted::{self, Bug},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex},
    time::Duration,
};

/// The default length of a run, in simulated seconds.
pub const SECONDS: u64 = 6;
/// The part of that length which is reserved for recovery.
const FAULT_FREE_PERIOD: Duration = Duration::from_secs(2);
/// Another script starts only if this much time is left for faults.
const SHORTEST_SCRIPT: Duration = Duration::from_secs(2);
/// How long the workloads go on after everything has healed.
const LOAD_AFTER_HEAL: Duration = Duration::from_millis(1_000);
/// The timeout for the cluster to converge, and then again for clients to read everything back.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Extends that timeout by round trips between regions, because some seeds make a full sync send one key per message.
const SETTLE_ROUND_TRIPS: u32 = 75;
/// A run fails if fewer operations complete.
const MIN_OPERATIONS: u64 = 100;
/// The interval between checks for convergence.
const POLL_TICKS: u64 = 50;

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The first violation, if there was one.
    pub violation: Option<Violation>,
    /// The trace's hash and length.
    pub trace: (u64, u64),
    /// How much time was simulated.
    pub simulated: Duration,
    /// Operations of clients that were checked.
    pub operations: u64,
    /// Faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// The trace itself, if it was asked for.
    pub text: Vec<String>,
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The invariant's name.
    pub invariant: String,
    /// When, in simulated time.
    pub at: Duration,
    /// What does not hold.
    pub text: String,
}

/// Runs a scenario for the default length.
pub fn run(scenario: Scenario, seed: u64, keep_trace: bool) -> Outcome {
    run_for(scenario, seed, SECONDS, keep_trace)
}

/// Runs a scenario for about `seconds` of simulated time, or until its last script ends.
pub fn run_for(scenario: Scenario, seed: u64, seconds: u64, keep_trace: bool) -> Outcome {
    run_checked(scenario, seed, seconds, keep_trace, None, |name| !scenario.excuses.contains(&name))
}

/// Runs a scenario with a planted bug. Only the `enabled` invariants are checked, because an earlier violation of
/// another would hide whether they catch it.
pub fn run_planted(scenario: Scenario, seed: u64, keep_trace: bool, bug: Bug, enabled: &[&str]) -> Outcome {
    run_checked(scenario, seed, SECONDS, keep_trace, Some(bug), |name| enabled.contains(&name))
}

fn run_checked(
    scenario: Scenario,
    seed: u64,
    seconds: u64,
    keep_trace: bool,
    bug: Option<Bug>,
    enabled: impl Fn(&str) -> bool,
) -> Outcome {
    let _only = world::exclusive_run();
    planted::plant(bug);
    let oracle: Arc<Mutex<Arc<Mutex<Oracle>>>> = Arc::default();
    let seen = oracle.clone();
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let mut run = Run::new(seed, &enabled);
        *lock(&seen) = run.world.oracle();
        if keep_trace {
            lock(&run.world.oracle()).trace().keep();
        }
        let violation = run.play(scenario, seed, Duration::from_secs(seconds)).err();
        (violation, run.world.elapsed())
    }));
    planted::plant(None);
    let (violation, simulated) = ran.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let text = text.unwrap_or_else(|| "a panic without words".to_owned());
        (Some(Violation { invariant: "no-panic".to_owned(), at: Duration::ZERO, text }), Duration::ZERO)
    });
    let oracle = lock(&oracle).clone();
    let mut oracle = lock(&oracle);
    Outcome {
        scenario: scenario.name.to_owned(),
        seed,
        violation,
        trace: (oracle.trace().hash(), oracle.trace().lines()),
        simulated,
        operations: oracle.operations(),
        faults: oracle.faults().clone(),
        text: oracle.trace().text().to_vec(),
    }
}

struct Run {
    world: World,
    oracle: Arc<Mutex<Oracle>>,
    invariants: Vec<Box<dyn Invariant>>,
}

impl Run {
    fn new(seed: u64, enabled: impl Fn(&str) -> bool) -> Run {
        let world = World::new(seed);
        let oracle = world.oracle();
        let invariants = invariant::all().into_iter().filter(|invariant| enabled(invariant.name())).collect();
        Run { world, oracle, invariants }
    }

    fn play(&mut self, scenario: Scenario, seed: u64, length: Duration) -> Result<(), Violation> {
        scenario::begin(&mut self.world, scenario.nodes);
        if scenario.nodes.layout.log.is_on() {
            self.wait_until_ready("log-starts", World::check_logs_ready)?;
        }
        if scenario.nodes.layout.is_drawn() {
            self.wait_until_ready("regions-start", World::check_regions_ready)?;
        }
        if scenario.nodes.layout.is_only_stalled {
            self.wait_until_ready("cluster-starts", World::check_settled)?;
        }
        let node_count = self.world.hosts().len() as u64;
        let mut rng = SplitMix64::new(mix64(seed ^ 0x7363_7269_7074));
        let fault_period = length.saturating_sub(FAULT_FREE_PERIOD);
        loop {
            let began = self.world.elapsed();
            let mut script = (scenario.script)(&mut rng, node_count);
            script.sort_by_key(|(time, _)| *time);
            for (time, action) in script {
                self.until(began + time)?;
                action(&mut self.world);
            }
            if self.world.elapsed() + SHORTEST_SCRIPT > fault_period {
                break;
            }
        }
        self.until(fault_period)?;
        self.world.heal();
        self.until(self.world.elapsed() + LOAD_AFTER_HEAL)?;
        lock(&self.oracle).stop_workloads();
        self.settle()
    }

    /// Runs without faults until `check` passes. A timeout is reported as a violation of `name`.
    fn wait_until_ready(
        &mut self,
        name: &str,
        check: fn(&World) -> Result<(), String>,
    ) -> Result<(), Violation> {
        while let Err(missing) = check(&self.world) {
            if self.world.elapsed() >= SETTLE_TIMEOUT + SETTLE_ROUND_TRIPS * self.world.round_trip() {
                return Err(self.violation(name, missing));
            }
            self.until(self.world.elapsed() + Duration::from_millis(POLL_TICKS))?;
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Violation> {
        let settle = SETTLE_TIMEOUT + SETTLE_ROUND_TRIPS * self.world.round_trip();
        let mut limit = self.world.elapsed() + settle;
        loop {
            for _ in 0..POLL_TICKS {
                self.tick()?;
            }
            let unsettled = self.invariants.iter().find_map(|invariant| {
                let missing = invariant.settled(&self.world).err()?;
                Some((invariant.name(), missing))
            });
            match unsettled {
                None if !lock(&self.oracle).is_settled() => {
                    lock(&self.oracle).mark_settled();
                    limit = self.world.elapsed() + settle;
                }
                None if self.world.clients_done() => return self.end(),
                None if self.world.elapsed() >= limit => {
                    let text =
                        format!("clients have not read everything back {settle:?} after it came to rest");
                    return Err(self.violation("clients-finish", text));
                }
                None => {}
                Some((name, missing)) if self.world.elapsed() >= limit => {
                    let text = format!("not at rest {settle:?} after everything healed: {missing}");
                    return Err(self.violation(name, text));
                }
                Some(_) => {}
            }
        }
    }

    fn end(&mut self) -> Result<(), Violation> {
        let checked = self.invariants.iter_mut().find_map(|invariant| {
            let violation = invariant.end().err()?;
            Some((invariant.name(), violation))
        });
        match checked {
            Some((name, text)) => Err(self.violation(name, text)),
            None => self.check_progress(),
        }
    }

    /// A run in which hardly anything was answered proves nothing.
    fn check_progress(&self) -> Result<(), Violation> {
        let operations = lock(&self.oracle).operations();
        if operations >= MIN_OPERATIONS {
            return Ok(());
        }
        Err(self.violation("progress", format!("only {operations} operations were answered")))
    }

    fn until(&mut self, time: Duration) -> Result<(), Violation> {
        while self.world.elapsed() < time {
            self.tick()?;
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), Violation> {
        self.world.step().map_err(|text| self.violation("nodes-run", text))?;
        let entries = lock(&self.oracle).take();
        let violation = self.invariants.iter_mut().find_map(|invariant| {
            let polled = invariant.poll(&self.world);
            let checked = polled.and_then(|()| entries.iter().try_for_each(|entry| invariant.observe(entry)));
            Some((invariant.name(), checked.err()?))
        });
        match violation {
            None => Ok(()),
            Some((name, text)) => Err(self.violation(name, text)),
        }
    }

    fn violation(&self, invariant: &str, text: String) -> Violation {
        Violation { invariant: invariant.to_owned(), at: self.world.elapsed(), text }
    }
}
