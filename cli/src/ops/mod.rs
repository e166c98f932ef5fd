//! `predis ops`: runs the web console, the exporters and automatic remediation for a cluster.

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

/// The arguments of `predis ops`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis ops --addr 127.0.0.1:7379     # serve the console at http://127.0.0.1:8889
  predis ops example > ops.toml
  predis ops --token-file operator.token --config ops.toml
  predis ops forecast memory.csv")]
pub(crate) struct OpsArgs {
    #[command(subcommand)]
    command: Option<OpsCommand>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Configuration file for exporters and remediation rules; `predis ops example` prints a template.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// HTTP address of the console.
    #[arg(long, value_name = "HOST:PORT", default_value = CONSOLE)]
    listen: String,
    /// Allow a non-loopback --listen address even though the console has no TLS.
    #[arg(long)]
    insecure: bool,
    /// File that stores the metric history, incidents and cost assumptions.
    #[arg(long, value_name = "FILE", default_value = "predis-ops.json")]
    state: PathBuf,
    /// Interval at which the cluster is polled.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    every: Duration,
}

#[derive(Debug, Subcommand)]
enum OpsCommand {
    /// Print the default configuration, with comments.
    Example,
    /// Detect anomalies in a time series file.
    Detect(series::SeriesArgs),
    /// Forecast a time series from a file and backtest the forecast.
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
            "--listen {} is not a loopback address, so tokens would be sent unencrypted: use a tunnel, or pass --insecure",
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
