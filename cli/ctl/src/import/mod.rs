//! `predis ctl import`: the keys of a Redis or Valkey, into the tenant of the token.
//!
//! ```text
//! a file ----------------> snapshot.rs: verify, then RESTORE ------------------> sink.rs --> the cluster
//! a server --> feed.rs --> snapshot.rs, then plan.rs -> replay.rs (live.rs) -----^
//! ```
//! Uses commands that any client has, and nothing of the admin API.

mod deadlines;
mod feed;
mod live;
mod plan;
mod replay;
mod report;
mod sink;
mod snapshot;
mod source;

use super::{answer::Answer, session::Session};
use anyhow::{Context, anyhow};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_cli_common::stop::Signals;
use predis_types::Database;
use report::Count;
use sink::Sink;
use source::Source;
use std::{cell::Cell, fs::File, path::PathBuf};

/// A key and where it is.
type Key = (Database, Vec<u8>);

/// Copy the keys and functions of a Redis or Valkey into the token's tenant.
#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    #[arg(help = "An RDB file, or redis://[USER@]HOST[:PORT], which is followed until SIGINT or SIGTERM")]
    source: String,
    /// The file with the password of a running source.
    #[arg(long, value_name = "FILE")]
    source_password_file: Option<PathBuf>,
}

/// Imports. Where something is missing at the end, the answer is shown before the failure.
pub(super) async fn run(session: &Session, args: &ImportArgs) -> Result<Answer, Failure> {
    let source = Source::of(&args.source, args.source_password_file.as_deref()).map_err(Failure::usage)?;
    let sink = Sink::new(&session.target);
    let counts = match source {
        Some(source) => from_server(&source, &sink, session.json).await,
        None => from_file(&args.source, &sink, session.json).await,
    };
    let counts = counts.map_err(|error| {
        let state = if sink.has_written() { "the import is incomplete" } else { "nothing was imported" };
        Failure::failed(anyhow!("{error:#}; {state}"))
    })?;
    let report = sink.report.borrow();
    let answer = report.answer(&counts);
    let differences = report.differences(&counts);
    if differences.is_empty() {
        return Ok(answer);
    }
    super::show(&answer, session.json)?;
    Err(Failure::failed(anyhow!("the cluster differs from the source: {}", differences.join("; "))))
}

async fn from_file(path: &str, sink: &Sink, quiet: bool) -> anyhow::Result<Vec<Count>> {
    let file = File::open(path).with_context(|| format!("cannot open {path}"))?;
    let mut signals = Signals::install()?;
    let work = async {
        snapshot::verify(&file, quiet).await.with_context(|| path.to_owned())?;
        let copied = snapshot::copy(&file, sink, quiet).await?;
        sink.count(&copied.keys).await
    };
    tokio::select! {
        counts = work => counts,
        signal = signals.next() => Err(anyhow!("{signal}")),
    }
}

async fn from_server(source: &Source, sink: &Sink, quiet: bool) -> anyhow::Result<Vec<Count>> {
    let mut signals = Signals::install()?;
    let stopping = Cell::new(false);
    let twice = async {
        let signal = signals.next().await;
        output::say(format!("{signal}: catching up with the source; another signal gives up"));
        stopping.set(true);
        signals.next().await
    };
    tokio::select! {
        counts = Box::pin(live::run(source, sink, &stopping, quiet)) => counts,
        signal = twice => Err(anyhow!("{signal}")),
    }
}

/// The database that a command names so.
fn database_of(number: &[u8]) -> Option<Database> {
    predis_resp::parse_integer(number).and_then(Database::new)
}
