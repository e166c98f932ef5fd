//! `predis ops`: the console, exporters and remediation, for as long as it runs. Does not know how.

mod series;

use crate::server::bind;
use anyhow::{Context, anyhow};
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_cli_common::output;
use predis_cli_common::stop::Signals;
use predis_ctl::{members::ClusterArgs, time::parse_duration};
use predis_ops::{Config, Ops};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::net::TcpListener;

/// Where the console is unless something else is said.
pub(crate) const CONSOLE: &str = "127.0.0.1:8889";

/// What is watched, and how.
#[derive(Debug, Args)]
pub(crate) struct OpsArgs {
    #[command(subcommand)]
    command: Option<OpsCommand>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Exporters and rules; begin with `predis ops example`.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where the console is served.
    #[arg(long, value_name = "HOST:PORT", default_value = CONSOLE)]
    listen: String,
    /// Serve it beyond loopback, although it has no TLS.
    #[arg(long)]
    insecure: bool,
    /// Where history, incidents and assumptions are kept.
    #[arg(long, value_name = "FILE", default_value = "predis-ops.json")]
    state: PathBuf,
    /// How often the cluster is looked at.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    every: Duration,
}

#[derive(Debug, Subcommand)]
enum OpsCommand {
    /// Print the configuration that is used without one.
    Example,
    /// Find the anomalies of a series in a file.
    Detect(series::SeriesArgs),
    /// Forecast a series in a file, and backtest that.
    Forecast(series::SeriesArgs),
}

/// The configuration in a file, or the default.
pub(crate) fn config(path: Option<&Path>) -> Result<Config, Failure> {
    let text = path
        .map_or(Ok(Config::DEFAULT.to_owned()), std::fs::read_to_string)
        .map_err(|error| error.to_string());
    text.and_then(|text| Config::parse(&text))
        .map_err(|why| Failure::usage(anyhow!("{}: {why}", path.unwrap_or(Path::new("")).display())))
}

/// Watches until a signal.
pub(crate) fn run(args: &OpsArgs) -> Result<(), Failure> {
    match &args.command {
        Some(OpsCommand::Example) => return output::print(Config::DEFAULT.trim_end()),
        Some(OpsCommand::Detect(args)) => return series::detect(args),
        Some(OpsCommand::Forecast(args)) => return series::forecast(args),
        None => logging::init(logging::Format::Text)?,
    }
    if bind::is_exposed(&args.listen) && !args.insecure {
        return Err(Failure::usage(anyhow!(
            "--listen {} is beyond loopback, where tokens would travel in the clear: use a tunnel, or --insecure",
            args.listen
        )));
    }
    let ops = Ops::new(args.cluster.watched()?, config(args.config.as_deref())?, args.state.clone())
        .map_err(|why| Failure::usage(anyhow!(why)))?;
    predis_cli_common::runtime::block_on(async {
        let mut signals = Signals::install()?;
        let listener = TcpListener::bind(&args.listen)
            .await
            .with_context(|| format!("cannot listen on {}", args.listen))?;
        tracing::info!("the console is at http://{}", listener.local_addr()?);
        ops.run(listener, args.every.max(Duration::from_millis(100)), signals.next()).await;
        anyhow::Ok(())
    })?
    .map_err(Failure::failed)
}
