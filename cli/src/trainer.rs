//! `predis trainer`: has a cluster learn from its traffic, for as long as it runs.
//!
//! Does not know what it takes to learn.

use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::key_file::KeyArgs;
use predis_cli_common::logging;
use predis_cli_common::stop::Signals;
use predis_ctl::{
    experiments::share,
    members::ClusterArgs,
    time::{millis, parse_duration},
};
use predis_learn::{Terms, Trainer};
use predis_node::system::SystemClock;
use std::{sync::Arc, time::Duration};

/// How often nodes are asked what their shadow caches say.
pub(crate) const EVERY: Duration = Duration::from_secs(2);

/// Have a cluster learn from its traffic: make models of what nodes have learned, try them, promote those that are better.
///
/// Runs until it is told to stop. Of several, one is at work at a time. It needs the role admin.
#[derive(Debug, Args)]
pub(crate) struct TrainerArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    key: KeyArgs,
    /// How often a candidate is made although the traffic has not changed.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    every: Duration,
    /// By how many points of hit ratio a model must be better.
    #[arg(long, value_name = "POINTS", default_value = "0.1", value_parser = points)]
    least_gain: f64,
    /// The share of the keys that it decides for on trial, from 0.01% to 50%.
    #[arg(long, value_name = "N%", default_value = "10%", value_parser = share)]
    share: u32,
    /// How long it may take to show that it is better, in shadows and again on trial.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    longest: Duration,
}

fn points(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|points| (0.0..=100.0).contains(points)).ok_or("must be a number from 0 to 100")
}

/// Trains until a signal.
pub(crate) fn run(args: &TrainerArgs) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    let terms = Terms {
        least_gain: args.least_gain / 100.0,
        share: args.share,
        longest_ms: millis(args.longest),
        every_ms: millis(args.every),
        ..Terms::default()
    };
    let trainer =
        Trainer::new(args.cluster.members()?, args.key.read()?.to_vec(), Arc::new(SystemClock), terms);
    let runtime = crate::threads::start("trainer").map_err(Failure::failed)?;
    runtime.block_on(async {
        let mut signals = Signals::install().map_err(Failure::failed)?;
        tracing::info!("training");
        tokio::select! {
            () = trainer.run(EVERY) => {}
            signal = signals.next() => tracing::info!(signal, "stopped"),
        }
        Ok(())
    })
}
