//! `predis demo`: sends a workload to three real nodes, kills one, and shows the recovery. The cluster's hit ratio is
//! compared with that of *shadows*: baseline caches with classic eviction policies that receive the same requests.
//!
//! ```text
//!   workload --> headless: one request at a time  --> report
//!            '-> live: concurrent, with a view ----'
//!                      |
//!                 cluster (nodes)   shadows (baseline caches)
//! ```
//!
//! With `--console`, the module `console` runs a longer story instead, and the web console shows it.
//!
//! The caller provides the nodes through [`cluster::Host`]. [`run`] is the entry point; the parts of the live load are
//! exported so that the host can test them against its nodes.

mod args;
mod client;
mod clock;
pub mod cluster;
mod console;
mod generator;
mod headless;
mod journal;
mod learning;
mod live;
mod recovery;
mod report;
mod score;
mod season;
mod shadows;
mod view;
mod workload;

pub use args::DemoArgs;
pub use clock::DistinctTicks;
pub use journal::Journal;
pub use live::{Board, Load, Sample};
pub use recovery::{Recovered, observe};
pub use score::Hits;
pub use shadows::Shadows;
pub use workload::{Source, Workload};

use anyhow::anyhow;
use cluster::{Cluster, Host, NODES, Observer, Settings};
use headless::{Headless, Kill};
use journal::{Capture, Severity};
use learning::Driven;
use live::Live;
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_cli_common::output;
use predis_cli_common::stop::Signals;
use predis_policy::PolicyKind;
use report::{Outcome, Report, Run};
use std::{sync::Arc, time::Instant};
use tokio::runtime::Runtime;
use tracing_subscriber::{layer::SubscriberExt, util::SubscriberInitExt};
use workload::Survey;

/// The log filter when `PREDIS_LOG` is not set. Lines that pass it become journal entries.
const LOGGED: &str = "warn,openraft=off";

/// The log filter with `--console`, whose pages show what the warnings would.
const LOGGED_WITH_CONSOLE: &str = "error,openraft=off";

/// The maximum number of attempts at a headless run.
const ATTEMPTS: u32 = 3;

/// The inputs of a run.
struct Demo<'a> {
    host: &'a dyn Host,
    args: DemoArgs,
    workload: Workload,
    survey: Survey,
    memory_bytes: u64,
    journal: Arc<Journal>,
}

/// Runs the demo and prints its report.
pub fn run(args: &DemoArgs, host: &dyn Host) -> Result<(), Failure> {
    let journal = Journal::begin();
    let filter = logging::from_environment(if args.console { LOGGED_WITH_CONSOLE } else { LOGGED })?;
    tracing_subscriber::registry().with(filter).with(Capture(journal.clone())).init();
    let workload = args.workload()?;
    let survey = workload.survey(args.requests(), args.seconds as f64).map_err(Failure::failed)?;
    let usual_memory = args::usual_memory(&workload, survey.footprint_bytes);
    let usual_memory = if args.console { console::node_memory(usual_memory) } else { usual_memory };
    let memory_bytes = args.memory.unwrap_or(usual_memory);
    let demo = Demo { host, args: args.clone(), workload, survey, memory_bytes, journal };
    if args.console {
        return console::run(&demo);
    }
    let report = if args.is_headless() { demo.headless()? } else { demo.live()? };
    if args.json {
        return output::print(serde_json::to_string(&report).map_err(Failure::failed)?);
    }
    output::print(report)
}

impl Demo<'_> {
    /// Runs without the live view. A run that a machine stall disturbed is not reproducible from its seed, so it is
    /// repeated.
    fn headless(&self) -> Result<Report, Failure> {
        let runtime = predis_cli_common::runtime::local_runtime()?;
        let mut attempt = 1;
        loop {
            let report = self.attempt(&runtime)?;
            if !report.measured.disturbed || attempt == ATTEMPTS {
                return Ok(report);
            }
            attempt += 1;
            self.journal.note(Severity::Bad, "the machine stalled and disturbed the run; starting again");
        }
    }

    /// Runs with the live view.
    fn live(&self) -> Result<Report, Failure> {
        let runtime = predis_cli_common::runtime::local_runtime()?;
        let seconds = self.args.seconds as f64;
        // Install the handlers before the nodes start: a signal that killed the process would leave their directory
        // behind.
        let signals = runtime.block_on(async { Signals::install() }).map_err(Failure::failed)?;
        let (mut cluster, boot_seconds) = self.boot(&runtime, false)?;
        let placed = cluster.observer().snapshot();
        let live = Live {
            cluster: cluster.as_mut(),
            source: self.workload.open(self.survey.requests, seconds).map_err(Failure::failed)?,
            shadows: self.shadows(),
            policy: self.args.policy,
            seconds,
            has_days: matches!(self.workload, Workload::Generated { .. }),
            victim: self.args.victim(),
            seed: self.args.seed,
            sabotage: self.sabotage()?,
            journal: &self.journal,
            signals,
            clock: self.host.clock(),
        };
        let ran = live.run();
        cluster.stop();
        let mut outcome = ran?;
        outcome.measured.boot_seconds = boot_seconds;
        Ok(Report::new(&self.parameters("live", &placed), outcome))
    }

    fn attempt(&self, runtime: &Runtime) -> Result<Report, Failure> {
        let mut signals = runtime.block_on(async { Signals::install() }).map_err(Failure::failed)?;
        let (mut cluster, boot_seconds) = self.boot(runtime, true)?;
        let observer = cluster.observer();
        let placed = observer.snapshot();
        let source = self.workload.open(self.survey.requests, self.args.seconds as f64);
        let headless = Headless {
            cluster: cluster.as_mut(),
            source: source.map_err(Failure::failed)?,
            requests: self.survey.requests,
            shadows: self.shadows(),
            kill: Kill { index: self.args.victim(), after_requests: self.survey.requests / 2 },
            learning: runtime.block_on(self.driven(&observer))?,
            sabotage: self.sabotage()?,
            journal: &self.journal,
        };
        let ran = runtime.block_on(async {
            tokio::select! {
                ran = headless.run() => ran,
                signal = signals.next() => Err(Failure::failed(anyhow!("stopped by {signal}"))),
            }
        });
        cluster.stop();
        let mut outcome: Outcome = ran?;
        outcome.measured.boot_seconds = boot_seconds;
        Ok(Report::new(&self.parameters("headless", &placed), outcome))
    }

    /// Boots the cluster. Also returns the boot time in seconds.
    fn boot(&self, runtime: &Runtime, distinct_ticks: bool) -> Result<(Box<dyn Cluster>, f64), Failure> {
        let (policy, seed) = (self.args.policy, self.args.seed);
        // Without the console there are no replicas: the baseline caches get the memory of all nodes, and the demo shows
        // how the hit ratio recovers after a node's keys are lost.
        let replication_factor = if self.args.console { console::REPLICATION_FACTOR } else { 1 };
        let settings =
            Settings { policy, memory_bytes: self.memory_bytes, replication_factor, seed, distinct_ticks };
        let began = Instant::now();
        let mut up = |name: &str| self.journal.note(Severity::Good, format!("{name} is up"));
        let cluster = self.host.boot(&settings, runtime, &mut up)?;
        Ok((cluster, began.elapsed().as_secs_f64()))
    }

    /// Returns the request-driven trainer of a headless run, if the policy is `learned`.
    async fn driven(&self, observer: &Arc<dyn Observer>) -> Result<Option<Driven>, Failure> {
        if self.args.policy != PolicyKind::Learned {
            return Ok(None);
        }
        Driven::start(observer.clone(), self.journal.clone(), self.args.seed).await.map(Some)
    }

    /// Returns the deliberately bad model, if `--sabotage` was given.
    fn sabotage(&self) -> Result<Option<String>, Failure> {
        self.args.sabotage.then(|| learning::sabotage(self.args.seed)).transpose()
    }

    fn shadows(&self) -> Shadows {
        Shadows::new(self.memory_bytes * NODES as u64)
    }

    fn parameters<'a>(&self, mode: &'static str, placed: &'a cluster::Snapshot) -> Run<'a> {
        Run {
            mode,
            seed: self.args.seed,
            source: self.workload.name(),
            survey: self.survey,
            policy: self.args.policy,
            memory_bytes: self.memory_bytes,
            placed,
        }
    }
}
