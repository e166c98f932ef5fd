//! `predis replay`, `estimate` and `train`: run a trace through a node's own shard and eviction code, without a server.
//!
//! [`run`] reports the hit ratio of each eviction policy. [`estimate()`] compares Predis with a Redis on that server's traffic.
//! [`train`] writes a model for the `learned` policy.
//! [`cache::Cache`] and [`footprint::Footprint`] are also used by `predis demo`.
//!
//! ```text
//! [survey: an extra first pass, needed for percentage sizes, --plot and belady]
//! trace --batch--> one cache per policy --> report
//!                  repeated for each cache size --> miss ratio curves --> plot
//! ```
//!
//! Each batch goes to every policy in turn, so one pass over the trace serves all policies, and each is timed
//! separately.

mod args;
mod belady;
pub mod cache;
mod cache_size;
mod curve;
mod error;
mod estimate;
pub mod footprint;
mod input;
mod plot;
mod report;
mod retraining;
mod survey;
mod timeline;
mod train;

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use predis_policy::{Model, PolicyKind};

use args::Contender;
pub use args::ReplayArgs;
use belady::{Belady, Future};
use cache_size::CacheSize;
use error::ReplayError;
pub use estimate::{EstimateArgs, estimate};
pub use input::LogDirectory;
use report::{PolicyReport, Report};
use survey::{Survey, survey};
use timeline::Timeline;

use crate::cache::{Cache, Tally};
use predis_cli_common::failure::Failure;
use predis_cli_common::model_file;
use predis_trace::Request;
pub use train::{TrainArgs, train};

/// The progress of one pass over a trace.
const BYTES_TEMPLATE: &str = "{msg} {bar:40} {binary_bytes} of {binary_total_bytes}, {eta} left";

/// Runs `predis replay`: replays the trace, prints the report to standard output, and writes any requested plots.
///
/// # Errors
/// Fails if the arguments conflict, the trace or model cannot be read, or an output cannot be written.
pub fn run(args: &ReplayArgs) -> Result<(), Failure> {
    let survey = Survey { model: model(args)?, ..survey(args)? };
    if let Some(size) = args.cache_size.filter(|_| args.trainer) {
        return retraining::run(args, absolute(args, size, &survey)?);
    }
    if let Some(size) = args.cache_size {
        let report = replay(args, size, &survey)?;
        let text = if args.json {
            serde_json::to_string(&report).map(|json| json + "\n").map_err(Failure::failed)?
        } else {
            report.to_string()
        };
        let written = io::stdout().lock().write_all(text.as_bytes());
        written.context("cannot write the result").map_err(Failure::failed)?;
    }
    if let Some(path) = &args.plot {
        plot::over_sizes(path, args, &curve::curves(args, &survey)?)?;
    }
    Ok(())
}

/// The model that the policy learned is to go by, if one is named.
fn model(args: &ReplayArgs) -> Result<Option<Arc<Model>>, Failure> {
    let Some(path) = &args.model else {
        return Ok(args.cost_exponent.map(Model::start_weighted));
    };
    if !args.contenders().contains(&Contender::Policy(PolicyKind::Learned)) {
        return Err(ReplayError::NobodyLearns.into());
    }
    Ok(Some(model_file::read(path)?.1.model))
}

/// Returns the size of the simulated cache, in the unit asked for. For a sample of the keys, it is smaller by the same factor.
fn absolute(args: &ReplayArgs, size: CacheSize, survey: &Survey) -> Result<u64, ReplayError> {
    let footprint = survey.footprint.unwrap_or(0);
    let cache_size = match size {
        CacheSize::Absolute(size) => match args.trace.keys_one_in()? {
            Some(one_in) if size < u64::from(one_in) => return Err(ReplayError::SampleTooSparse { one_in }),
            one_in => size / u64::from(one_in.unwrap_or(1)),
        },
        CacheSize::Share(share) => share.of(footprint),
    };
    if cache_size == 0 { Err(ReplayError::NothingFits { footprint, unit: args.by }) } else { Ok(cache_size) }
}

/// Replays the trace with one cache size.
fn replay(args: &ReplayArgs, size: CacheSize, survey: &Survey) -> Result<Report, ReplayError> {
    let cache_size = absolute(args, size, survey)?;
    let (runs, requests) = pass(args, cache_size, survey, "replaying")?;
    if let Some(path) = &args.timeline {
        let curves: Vec<_> = runs.iter().map(|run| run.timeline.curve(run.name)).collect();
        plot::over_time(path, args, &curves)?;
    }
    Ok(Report {
        trace: args.trace.name(),
        requests,
        cache_size,
        policies: runs.iter().map(Run::report).collect(),
        by: args.by,
        partitions: args.partitions.get(),
        footprint: survey.footprint,
        keys_one_in: args.trace.keys_one_in()?,
    })
}

/// One pass over the trace, with a cache of this size for each policy; and how many requests there were.
fn pass<'a>(
    args: &ReplayArgs,
    cache_size: u64,
    survey: &'a Survey,
    doing: impl Into<Cow<'static, str>>,
) -> Result<(Vec<Run<'a>>, u64), ReplayError> {
    let build = |contender| Run::new(contender, args, cache_size, survey);
    let mut runs: Vec<Run> = args.contenders().into_iter().map(build).collect();
    let requests = for_each_batch(args, doing, |batch| runs.iter_mut().for_each(|run| run.take(batch)))?;
    Ok((runs, requests))
}

/// Who decides what goes.
enum Judge<'a> {
    Policy(Box<Cache>),
    Belady(Belady, &'a Future),
}

/// One policy's cache and the time it took.
struct Run<'a> {
    name: &'static str,
    judge: Judge<'a>,
    took: Duration,
    timeline: Timeline,
}

impl<'a> Run<'a> {
    fn new(contender: Contender, args: &ReplayArgs, size: u64, survey: &'a Survey) -> Self {
        let judge = match contender {
            Contender::Policy(kind) => {
                let mut cache = Cache::new(kind, args.by.cost(), size, args.partitions);
                if args.shadows {
                    cache.add_shadows();
                }
                if let Some(model) = &survey.model {
                    cache.reset_to_model(model.clone(), args.model.is_some() && !args.online);
                }
                Judge::Policy(Box::new(cache))
            }
            Contender::Belady => Judge::Belady(Belady::new(args.by.cost(), size), &survey.future),
        };
        Run { name: contender.name(), judge, took: Duration::ZERO, timeline: Timeline::default() }
    }

    fn take(&mut self, batch: &[Request]) {
        let began = Instant::now();
        let mut rest = batch;
        while !rest.is_empty() {
            let part;
            (part, rest) = rest.split_at(rest.len().min(self.timeline.left(&self.tally())));
            match &mut self.judge {
                Judge::Policy(cache) => cache.replay(part),
                Judge::Belady(cache, future) => {
                    part.iter().for_each(|request| cache.request(request, future))
                }
            }
            self.timeline.note(&self.tally());
        }
        self.took += began.elapsed();
    }

    fn tally(&self) -> Tally {
        match &self.judge {
            Judge::Policy(cache) => cache.tally(),
            Judge::Belady(cache, _) => cache.tally(),
        }
    }

    fn report(&self) -> PolicyReport {
        let shadows = if let Judge::Policy(cache) = &self.judge { cache.shadows() } else { None };
        PolicyReport::new(self.name, &self.tally(), self.took).with(shadows)
    }
}

/// Reads the whole trace with a progress bar, and returns the number of its reads.
fn for_each_batch(
    args: &ReplayArgs,
    doing: impl Into<Cow<'static, str>>,
    work: impl FnMut(&[Request]),
) -> Result<u64, ReplayError> {
    args.trace.for_each_batch(&progress_bar(args.json, BYTES_TEMPLATE).with_message(doing), work)
}

/// A bar on standard error, which shows nothing when that is no terminal, nor when a program reads the result.
fn progress_bar(is_json: bool, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    let for_program = is_json && !io::stdout().is_terminal();
    let target = if for_program { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr() };
    ProgressBar::with_draw_target(None, target).with_style(style)
}
