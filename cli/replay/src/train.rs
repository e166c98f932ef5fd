//! `predis train`: replays a trace under the `learned` policy and writes the resulting model to a signed file.

use std::path::PathBuf;

use clap::Args;
use indicatif::HumanCount;
use predis_model::document::{Document, Draft, short, sign};
use predis_policy::{PolicyKind, Settings, TrainingStats};
use predis_types::PartitionCount;
use serde_json::json;

use super::args::{Contender, ReplayArgs, SizeUnit, cost_exponent_percent};
use super::cache_size::CacheSize;
use super::error::ReplayError;
use super::input::TraceArgs;
use super::survey::survey;
use super::{absolute, for_each_batch};
use crate::cache::Cache;
use predis_cli_common::failure::Failure;
use predis_cli_common::key_file::KeyArgs;
use predis_cli_common::model_file;
use predis_cli_common::output;

const EXAMPLES: &str = "\
Examples:
  Train a model on yesterday's trace:
    predis train yesterday.csv.zst --out model.json

  Evaluate the model on today's trace:
    predis replay today.csv.zst --cache-size 10% --policy s3fifo,learned --model model.json";

/// Train a model for the `learned` eviction policy from a trace.
///
/// The model predicts the time until a key's next use from how often and how regularly the key was used before. One
/// model works for any cache size. Evaluate it with `predis replay --model`.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct TrainArgs {
    #[command(flatten)]
    trace: TraceArgs,
    /// File to write the model to.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Capacity of the cache simulated during training: a number of objects or bytes (see --by), or a percentage of the
    /// trace's footprint (all of its distinct objects).
    #[arg(long, value_name = "N|N%", default_value = "10%")]
    cache_size: CacheSize,
    /// Unit of --cache-size.
    #[arg(long, value_enum, default_value_t)]
    by: SizeUnit,
    /// Make the model weigh each key by its miss cost, raised to this power: 0 maximizes hits, and 1 minimizes origin time.
    /// Compare values with `predis replay --cost-exponent`.
    #[arg(long, value_name = "0..2", default_value = "0", value_parser = cost_exponent_percent)]
    cost_exponent: u8,
    #[command(flatten)]
    key: KeyArgs,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
}

/// Runs `predis train`: trains a model on the trace, signs it, and writes it to the output file.
///
/// # Errors
/// Fails if the trace or signing key cannot be read, too few keys repeat, or the model cannot be written.
pub fn train(args: &TrainArgs) -> Result<(), Failure> {
    let key = args.key.read()?;
    let replay = ReplayArgs {
        trace: args.trace.clone(),
        cache_size: Some(args.cache_size),
        by: args.by,
        policy: vec![Contender::Policy(PolicyKind::Learned)],
        partitions: PartitionCount::new(1).unwrap_or_default(),
        model: None,
        cost_exponent: None,
        online: false,
        json: args.json,
        plot: None,
        shadows: false,
        trainer: false,
        timeline: None,
    };
    let size = absolute(&replay, args.cache_size, &survey(&replay)?)?;
    let mut cache = Cache::new(PolicyKind::Learned, args.by.cost(), size, replay.partitions);
    cache.begin_training();
    let requests = for_each_batch(&replay, "training", |batch| cache.replay(batch))?;
    let name = args.trace.short_name();
    let TrainingStats { model, intervals, .. } = cache.training_stats();
    let model = model.ok_or_else(|| ReplayError::TeachesNothing(name.clone()))?;
    let model =
        model.with_settings(Settings { cost_exponent_percent: args.cost_exponent, ..Settings::DEFAULT });
    // Without a date the same trace gives the same bytes.
    let draft = Draft { source: name, made_at_ms: 0, intervals: intervals as u64, parent: None };
    let text = sign(&draft, &model, &key).map_err(Failure::usage)?;
    let out = args.out.display().to_string();
    let Document { id, signer, draft, .. } = model_file::write(&args.out, &text)?;
    if args.json {
        let intervals = draft.intervals;
        return output::print(json!({
            "model": id, "signer": signer, "requests": requests, "intervals": intervals, "out": out,
        }));
    }
    let (requests, intervals) = (HumanCount(requests), HumanCount(draft.intervals));
    output::print(format_args!(
        "wrote model {} to {out}, trained on {requests} requests ({intervals} reuse intervals)",
        short(&id)
    ))
}
