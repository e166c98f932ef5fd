//! The demo with the live view: runs the load, kills a node halfway through, and redraws the screen ten times a second.
//!
//! ```text
//!   Load --> Board --sample--> samples --.
//!   Observer --------snapshot-------------> Scene --> Screen
//!   Journal -----------------------------'
//! ```

mod board;
mod load;

pub use board::{Board, Sample};
pub use load::Load;

use super::{
    cluster::{Cluster, Observer, Snapshot},
    journal::{Journal, Severity},
    learning,
    recovery::{Recovered, observe},
    report::{Killed, LatencyReport, Measured, Outcome},
    score::{Hits, Score, WINDOWS},
    shadows::Shadows,
    view::{Input, Moment, Scene, Screen},
    workload::Source,
};
use anyhow::Context;
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_policy::PolicyKind;
use predis_types::Clock;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::Receiver,
    },
    time::{Duration, Instant},
};

/// How often a picture is drawn.
const FRAME: Duration = Duration::from_millis(100);

/// How often the load is sampled.
const SAMPLE: Duration = Duration::from_millis(500);

/// A run on its way.
pub(super) struct Live<'a> {
    pub(super) cluster: &'a mut dyn Cluster,
    pub(super) source: Source,
    pub(super) shadows: Shadows,
    pub(super) policy: PolicyKind,
    pub(super) seconds: f64,
    pub(super) has_days: bool,
    /// The place of the node that is killed at half time.
    pub(super) victim: usize,
    /// Which key signs what is learned.
    pub(super) seed: u64,
    /// A bad model to be tried.
    pub(super) sabotage: Option<String>,
    pub(super) journal: &'a Arc<Journal>,
    /// The signals that end the run.
    pub(super) signals: Signals,
    /// The trainer's clock.
    pub(super) clock: Arc<dyn Clock>,
}

/// What has been seen so far.
#[derive(Default)]
struct Seen {
    moments: Vec<Moment>,
    score: Score,
    last: Hits,
}

/// The death of a node, and who will tell that it is over.
struct Death {
    killed: Killed,
    at_s: f64,
    recovery: Receiver<Recovered>,
}

impl Live<'_> {
    /// Shows the demo until it is over or somebody has seen enough.
    pub(super) fn run(self) -> Result<Outcome, Failure> {
        let observer = self.cluster.observer();
        let load = Load::start(self.source, Some(self.shadows), &observer.addrs(), self.journal.clone())?;
        let stop = on_signal(&load, self.signals);
        let learns = self.policy == PolicyKind::Learned;
        let learned = learns
            .then(|| train(&load, observer.as_ref(), self.clock, self.seed, self.sabotage, self.journal))
            .transpose()?;
        let mut screen = Screen::open().context("cannot use the terminal").map_err(Failure::failed)?;
        self.journal.echo(false);
        let (began, begins_at) = (Instant::now(), self.journal.elapsed());
        let mut seen = Seen::default();
        let mut death: Option<Death> = None;
        let mut snapshot = observer.snapshot();
        loop {
            let now_s = began.elapsed().as_secs_f64();
            if now_s >= SAMPLE.as_secs_f64() * (seen.moments.len() + 1) as f64 {
                seen.sample(now_s, &load.board().sample(), self.seconds);
            }
            if death.is_none() && now_s >= self.seconds / 2.0 {
                death = Some(kill(self.cluster, self.victim, &seen, now_s, self.journal));
            }
            if let Some(death) = &mut death
                && death.killed.recovered.is_none()
            {
                death.killed.recovered = death.recovery.try_recv().ok();
            }
            snapshot = with_peaks(observer.snapshot(), &snapshot);
            let scene = Scene {
                policy: self.policy,
                now_s,
                seconds: self.seconds,
                has_days: self.has_days,
                moments: &seen.moments,
                snapshot: &snapshot,
                journal: self.journal,
                begins_at,
                killed_at_s: death.as_ref().map(|death| death.at_s),
                recovered_s: death.as_ref().and_then(|death| death.killed.recovery_seconds()),
            };
            screen.draw(&scene).context("cannot draw").map_err(Failure::failed)?;
            let input = screen.wait(FRAME);
            if input == Input::Quit || stop.load(Relaxed) || now_s >= self.seconds || load.is_over() {
                break;
            }
        }
        let seconds = began.elapsed().as_secs_f64();
        drop(screen);
        let board = load.stop().map_err(Failure::failed)?;
        let sample = board.sample();
        seen.score.set(sample.total);
        let killed = death.map(|death| death.killed);
        let measured = Measured {
            boot_seconds: 0.0,
            seconds,
            requests_per_second: sample.total.requests as f64 / seconds,
            latency_us: LatencyReport::of(&board.latencies()),
            recovery_seconds: killed.as_ref().and_then(Killed::recovery_seconds),
            unserved: sample.unserved,
            retries: 0,
            disturbed: snapshot.disturbed,
        };
        let learned = learned.iter().flat_map(Receiver::try_iter).collect();
        Ok(Outcome { score: seen.score, killed, learned, measured })
    }
}

/// Starts a trainer beside the load; what it does.
pub(crate) fn train(
    load: &Load,
    observer: &dyn Observer,
    clock: Arc<dyn Clock>,
    seed: u64,
    bad: Option<String>,
    journal: &Arc<Journal>,
) -> Result<Receiver<learning::Learned>, Failure> {
    let trainer = learning::trainer(observer, seed, clock)?;
    let (tell, learned) = std::sync::mpsc::channel();
    let board = load.board().clone();
    load.runtime().spawn(learning::beside(
        trainer,
        observer.admin_addr(),
        bad,
        journal.clone(),
        move || board.requests(),
        tell,
    ));
    Ok(learned)
}

impl Seen {
    fn sample(&mut self, now_s: f64, sample: &Sample, seconds: f64) {
        self.moments.push(Moment {
            at_s: now_s,
            total: sample.total,
            unserved: sample.unserved,
            p50_us: sample.p50_us,
            p99_us: sample.p99_us,
        });
        self.last = sample.total;
        self.score.set(sample.total);
        let samples = seconds / SAMPLE.as_secs_f64();
        let per_window = (samples / WINDOWS as f64).max(1.0) as usize;
        if self.moments.len().is_multiple_of(per_window) {
            self.score.end_window();
        }
    }
}

fn kill(cluster: &mut dyn Cluster, victim: usize, seen: &Seen, now_s: f64, journal: &Arc<Journal>) -> Death {
    let observer = cluster.observer();
    let lost = cluster.kill(victim);
    let node = observer.name(victim).to_owned();
    journal.note(Severity::Bad, lost.describe(&node));
    let recovery = observe(observer, journal.clone());
    let killed = Killed { node, after_requests: seen.last.requests, lost, recovered: None };
    Death { killed, at_s: now_s, recovery }
}

/// A look at the cluster that remembers that it was disturbed.
fn with_peaks(snapshot: Snapshot, before: &Snapshot) -> Snapshot {
    Snapshot { disturbed: snapshot.disturbed || before.disturbed, ..snapshot }
}

/// Turns true when a signal asks the process to end, or the terminal is gone: the terminal must be given back, and the
/// cluster stopped, first.
fn on_signal(load: &Load, mut signals: Signals) -> Arc<AtomicBool> {
    let stop = Arc::new(AtomicBool::new(false));
    let told = stop.clone();
    load.runtime().spawn(async move {
        signals.next().await;
        told.store(true, Relaxed);
    });
    stop
}
