//! Executes runs in parallel worker processes, because concurrent runs in one process are not deterministic.
//!
//! ```text
//! run_all --job a line--> process that was started with --worker --outcome a line--> in the order of the jobs
//! ```

use crate::{
    planted::CASES,
    run::{Outcome, Violation, run_for, run_planted},
    scenario,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, Receiver, Sender},
    },
    thread,
    time::Duration,
};

/// The flag that makes a process a worker.
pub const WORKER: &str = "--worker";

/// A run that takes longer than this in real time is considered hung.
const TIMEOUT: Duration = Duration::from_secs(600);

/// One run to be made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// How long, in simulated seconds.
    pub seconds: u64,
    /// Whether the trace is kept.
    pub trace: bool,
    /// Which planted case it is, if it is one.
    pub planted: Option<usize>,
}

impl Job {
    /// Executes the run in this process.
    pub fn run(&self) -> Outcome {
        let Some(scenario) = scenario::named(&self.scenario) else {
            return self.failed("there is no such scenario".to_owned());
        };
        match self.planted.and_then(|case| CASES.get(case)) {
            None => run_for(scenario, self.seed, self.seconds, self.trace),
            Some(case) => run_planted(scenario, self.seed, self.trace, case.bug, case.invariants),
        }
    }

    /// The outcome of a run that could not start or did not finish.
    fn failed(&self, text: String) -> Outcome {
        Outcome {
            scenario: self.scenario.clone(),
            seed: self.seed,
            violation: Some(Violation { invariant: "run-ends".to_owned(), at: Duration::ZERO, text }),
            trace: (0, 0),
            simulated: Duration::ZERO,
            operations: 0,
            faults: BTreeMap::new(),
            text: Vec::new(),
        }
    }
}

/// Executes the jobs on standard input until it closes.
///
/// # Errors
/// Fails if a line cannot be read as a job.
pub fn work() -> io::Result<()> {
    for line in io::stdin().lock().lines() {
        let job: Job = serde_json::from_str(&line?)?;
        println!("{}", serde_json::to_string(&job.run())?);
    }
    Ok(())
}

/// Executes the jobs, `count` at a time. `ended` is called as soon as each finishes. `show` is called in the order of
/// the jobs, so a slow run delays it.
pub fn run_all(
    jobs: &[Job],
    count: usize,
    ended: impl Fn(&Job, &Outcome),
    mut show: impl FnMut(&Job, Outcome),
) {
    if count <= 1 {
        for job in jobs {
            let outcome = job.run();
            ended(job, &outcome);
            show(job, outcome);
        }
        return;
    }
    let next = AtomicUsize::new(0);
    let (done, outcomes) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..count.min(jobs.len()) {
            let (next, done) = (&next, done.clone());
            scope.spawn(move || serve(jobs, next, &done));
        }
        drop(done);
        let (mut waiting, mut shown) = (BTreeMap::new(), 0);
        for (at, outcome) in outcomes {
            ended(&jobs[at], &outcome);
            waiting.insert(at, outcome);
            while let Some(outcome) = waiting.remove(&shown) {
                show(&jobs[shown], outcome);
                shown += 1;
            }
        }
    });
}

/// Sends jobs to one worker, and replaces the worker if it dies or times out.
fn serve(jobs: &[Job], next: &AtomicUsize, done: &Sender<(usize, Outcome)>) {
    let mut worker = None;
    loop {
        let at = next.fetch_add(1, Ordering::Relaxed);
        let Some(job) = jobs.get(at) else { break };
        let outcome = match &mut worker {
            Some(worker) => Worker::run(worker, job),
            None => Worker::start().and_then(|started| worker.insert(started).run(job)),
        };
        let outcome = outcome.unwrap_or_else(|error| {
            worker = None;
            job.failed(error.to_string())
        });
        if done.send((at, outcome)).is_err() {
            break;
        }
    }
}

struct Worker {
    child: Child,
    replies: Receiver<io::Result<String>>,
}

impl Worker {
    fn start() -> io::Result<Worker> {
        let mut command = Command::new(std::env::current_exe()?);
        let mut child = command.arg(WORKER).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdout = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let (reply, replies) = mpsc::channel();
        thread::spawn(move || BufReader::new(stdout).lines().try_for_each(|line| reply.send(line)));
        Ok(Worker { child, replies })
    }

    fn run(&mut self, job: &Job) -> io::Result<Outcome> {
        let stdin = self.child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        writeln!(stdin, "{}", serde_json::to_string(job)?)?;
        let reply = self.replies.recv_timeout(TIMEOUT).map_err(|error| match error {
            mpsc::RecvTimeoutError::Timeout => {
                io::Error::other(format!("no end after {TIMEOUT:?} of real time"))
            }
            mpsc::RecvTimeoutError::Disconnected => io::Error::other("the process that ran it died"),
        })?;
        Ok(serde_json::from_str(&reply?)?)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // A hung worker would not notice that its input has closed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
