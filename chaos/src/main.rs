//! The chaos suite's command line.

use clap::Parser;
use mimalloc::MiMalloc;
use predis_chaos::{
    jobs::{self, Job},
    planted_runs::run_cases,
    report::{Report, failure},
    run::{Outcome, SECONDS},
    scenario,
};
use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

/// The interval between progress lines.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// As in the server.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Runs real nodes in a simulated world and injects faults. The same seed always gives the same run.
#[derive(Parser)]
#[command(version)]
struct Args {
    /// Number of seeds to run. With --all, each seed runs the next scenario in the list.
    #[arg(long, default_value_t = 40)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first_seed: u64,
    /// Minimum length of a run, in simulated seconds.
    #[arg(long, default_value_t = SECONDS, value_parser = clap::value_parser!(u64).range(4..=3000))]
    seconds: u64,
    /// Only this scenario. With --planted: only the scenarios whose names begin with this.
    #[arg(long, conflicts_with = "all")]
    scenario: Option<String>,
    /// All scenarios in turn (the default).
    #[arg(long)]
    all: bool,
    /// Plant each bug in turn and fail if one is not caught: its stored seed first, then --seeds more.
    #[arg(long)]
    planted: bool,
    /// With --planted: try all seeds on each bug, and count those that catch it.
    #[arg(long, requires = "planted")]
    every_seed: bool,
    /// Number of runs in parallel, each in its own process.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Print the trace of every run.
    #[arg(long)]
    trace: bool,
    /// Show what the nodes log, as RUST_LOG filters it.
    #[arg(long)]
    log: bool,
    /// Print the report as JSON instead of the last line.
    #[arg(long)]
    json: bool,
    /// Print progress every ten seconds, instead of a line for each run.
    #[arg(long)]
    progress: bool,
    /// Make the runs asked for on standard input.
    #[arg(long, hide = true)]
    worker: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if args.log {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    }
    if args.worker {
        return match jobs::work() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: {error}");
                ExitCode::FAILURE
            }
        };
    }
    if args.planted && !cfg!(debug_assertions) {
        eprintln!("error: this build has no planted bugs: use `cargo run --profile sim -p predis-chaos`");
        return ExitCode::from(2);
    }
    if args.planted { planted(&args) } else { scenarios(&args) }
}

fn scenarios(args: &Args) -> ExitCode {
    let chosen = match &args.scenario {
        None => scenario::ALL.to_vec(),
        Some(name) => match scenario::named(name) {
            Some(scenario) => vec![scenario],
            None => {
                let names: Vec<_> = scenario::ALL.iter().map(|scenario| scenario.name).collect();
                eprintln!("error: --scenario {name}: must be one of {}", names.join(", "));
                return ExitCode::from(2);
            }
        },
    };
    let jobs: Vec<Job> = (args.first_seed..)
        .zip(chosen.iter().cycle())
        .take(args.seeds as usize)
        .map(|(seed, scenario)| Job {
            scenario: scenario.name.to_owned(),
            seed,
            seconds: args.seconds,
            trace: args.trace,
            planted: None,
        })
        .collect();
    let mut progress = Progress::new(args, jobs.len());
    let mut report = Report::new();
    // Failures are printed immediately, so that an interrupted session still shows them.
    let ended = |job: &Job, outcome: &Outcome| {
        if let Some(failure) = failure(job, outcome) {
            eprintln!("{failure}");
        }
    };
    jobs::run_all(&jobs, args.jobs, ended, |job, outcome| {
        progress.record(&outcome);
        report.add(job, &outcome);
    });
    report.finish(progress.began.elapsed());
    if args.json {
        println!("{}", serde_json::to_string(&report).unwrap_or_default());
    } else {
        report.failures.iter().for_each(|failure| println!("{failure}"));
        println!("{report}");
    }
    if report.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn planted(args: &Args) -> ExitCode {
    let seeds: Vec<u64> = (args.first_seed..args.first_seed + args.seeds).collect();
    let mut progress = Progress::new(args, 0);
    let prefix = args.scenario.as_deref().unwrap_or_default();
    let results =
        run_cases(prefix, &seeds, args.every_seed, args.trace, args.jobs, |outcome| progress.record(outcome));
    if results.is_empty() {
        eprintln!("error: --scenario {prefix}: no planted bug uses such a scenario");
        return ExitCode::from(2);
    }
    let missed = results.iter().filter(|case| case.caught == 0).count();
    if args.json {
        println!("{}", serde_json::to_string(&results).unwrap_or_default());
        return if missed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    for case in &results {
        let (bug, caught, runs, text) = (&case.bug, case.caught, case.runs, &case.text);
        match case.seed {
            Some(seed) => {
                println!("{bug}: caught in {caught} of {runs} runs, first under seed {seed}: {text}")
            }
            None => {
                let (meant, scenario) = (case.invariants.join(" or "), &case.scenario);
                println!("{bug}: NOT CAUGHT by {meant} in {runs} runs of {scenario}: {text}");
            }
        }
    }
    let (runs, seconds) =
        (results.iter().map(|case| case.runs).sum::<u64>(), progress.began.elapsed().as_secs());
    println!("planted {}, not caught {missed}, runs {runs}, seconds {seconds}", results.len());
    if missed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the progress of a session.
struct Progress {
    began: Instant,
    printed_at: Instant,
    progress: bool,
    planted: bool,
    runs: usize,
    total: usize,
    failed: usize,
}

impl Progress {
    fn new(args: &Args, total: usize) -> Progress {
        let (began, printed_at) = (Instant::now(), Instant::now());
        Progress {
            began,
            printed_at,
            progress: args.progress,
            planted: args.planted,
            runs: 0,
            total,
            failed: 0,
        }
    }

    fn record(&mut self, outcome: &Outcome) {
        outcome.text.iter().for_each(|line| println!("{line}"));
        self.runs += 1;
        self.failed += usize::from(outcome.violation.is_some());
        if self.progress {
            self.print();
        } else if !self.planted {
            let (hash, lines) = outcome.trace;
            let held = if outcome.violation.is_none() { "held" } else { "FAILED" };
            let (scenario, seed) = (&outcome.scenario, outcome.seed);
            eprintln!("{scenario} seed {seed}: {held}, trace {hash:016x} of {lines} lines");
        }
    }

    fn print(&mut self) {
        if self.printed_at.elapsed() < PROGRESS_EVERY {
            return;
        }
        self.printed_at = Instant::now();
        let (runs, failed, seconds) = (self.runs, self.failed, self.began.elapsed().as_secs_f64());
        let rate = runs as f64 * 60.0 / seconds;
        let total = if self.total > 0 { format!(" of {}", self.total) } else { String::new() };
        let label = if self.planted { "caught" } else { "failed" };
        eprintln!("{runs}{total} runs, {failed} {label}, {seconds:.0} s, {rate:.0} a minute");
    }
}
