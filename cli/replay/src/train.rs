//! `predis train`: has the policy `learned` study a trace, and writes down what that taught.
//!
//! Does not know how it learns.

use std::path::PathBuf;

use clap::Args;
use indicatif::HumanCount;
use predis_model::document::{Document, Draft, short, sign};
use predis_policy::{Lesson, PolicyKind};
use predis_types::PartitionCount;
use serde_json::json;

use super::args::{Contender, ReplayArgs, SizeUnit};
use super::cache_size::CacheSize;
use super::error::ReplayError;
use super::survey::survey;
use super::{absolute, for_each_batch};
use crate::cache::Cache;
use predis_cli_common::failure::Failure;
use predis_cli_common::key_file::KeyArgs;
use predis_cli_common::model_file;
use predis_cli_common::output;

/// Teach a model with a trace, for the eviction policy learned.
///
/// A model says how long keys stay away, by how often and how regularly they were used before. It serves caches of any size.
/// `predis replay --model` shows what it is worth.
#[derive(Args, Clone, Debug)]
pub struct TrainArgs {
    /// The trace, as `predis replay` reads it.
    trace: PathBuf,
    /// Where the model is written.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// How much fits into the cache that studies the trace: a number of objects or bytes, or a percentage of all that the
    /// trace asks for.
    #[arg(long, value_name = "N|N%", default_value = "10%")]
    cache_size: CacheSize,
    /// What the cache size counts.
    #[arg(long, value_enum, default_value_t)]
    by: SizeUnit,
    #[command(flatten)]
    key: KeyArgs,
    /// Print JSON instead of a sentence.
    #[arg(long)]
    json: bool,
}

/// Studies the trace and writes the model.
pub fn train(args: &TrainArgs) -> Result<(), Failure> {
    let key = args.key.read()?;
    let replay = ReplayArgs {
        trace: args.trace.clone(),
        cache_size: Some(args.cache_size),
        by: args.by,
        policy: vec![Contender::Policy(PolicyKind::Learned)],
        partitions: PartitionCount::new(1).unwrap_or_default(),
        model: None,
        online: false,
        json: args.json,
        plot: None,
        shadows: false,
        timeline: None,
    };
    let size = absolute(&replay, args.cache_size, &survey(&replay)?)?;
    let mut cache = Cache::new(PolicyKind::Learned, args.by.cost(), size, replay.partitions);
    cache.study();
    let requests = for_each_batch(&replay, "studying", |batch| {
        batch.iter().for_each(|request| cache.request(request));
    })?;
    let name = args.trace.file_name().unwrap_or(args.trace.as_os_str()).to_string_lossy().into_owned();
    let Lesson { model, intervals, .. } = cache.lesson();
    let model = model.ok_or_else(|| ReplayError::TeachesNothing(name.clone()))?;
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
        "{out} has model {}, taught by {requests} requests in {intervals} intervals between uses of a key",
        short(&id)
    ))
}
