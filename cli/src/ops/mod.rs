//! `predis ops`: runs the web console, the exporters and automatic remediation for a cluster.

mod series;

use crate::server::bind;
use anyhow::{Context, anyhow};
use clap::{Args, Subcommand};
use futures_util::FutureExt;
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_cli_common::output;
use predis_cli_common::stop::Signals;
use predis_ctl::{Target, members::ClusterArgs, time::parse_duration};
use predis_metrics::port::{MetricsAddress, MetricsPort};
use predis_ops::{Cluster, Config, ConsoleOptions, ConsoleTls, HostName, Ops};
use predis_runtime::allocator;
use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::net::TcpListener;

/// The console's port unless a flag gives another.
const DEFAULT_PORT: u16 = 8889;

/// The shortest interval between polls.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The arguments of `predis ops`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis ops --addr 127.0.0.1:7379     # serve the console at http://127.0.0.1:8889
  predis ops example > ops.toml
  predis ops --token-file operator.token --config ops.toml
  predis ops --listen 0.0.0.0:8889 --allow-host console.example.com \\
      --console-certificate console.crt --console-key console.key
  predis ops forecast memory.csv")]
pub(crate) struct OpsArgs {
    #[command(subcommand)]
    command: Option<OpsCommand>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Configuration file for exporters and remediation rules; `predis ops example` prints a template.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// File that stores the metric history, incidents and cost assumptions.
    #[arg(long, value_name = "FILE", default_value = "predis-ops.json")]
    state: PathBuf,
    /// Interval at which the cluster is polled.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    every: Duration,
    /// A further HTTP address for the console's own /metrics. It needs no token, unlike /metrics at the --listen address.
    #[arg(long, value_name = "HOST:PORT", env = "PREDIS_CONSOLE_METRICS", default_value = "off")]
    metrics: MetricsAddress,
    #[command(flatten)]
    console: ConsoleArgs,
}

/// How the console can be reached.
#[derive(Debug, Args)]
#[command(next_help_heading = "Console")]
struct ConsoleArgs {
    /// Address of the console. Beyond loopback it needs TLS and a login; if the cluster has no users, it is read-only.
    #[arg(long, value_name = "HOST:PORT", default_value_t = format!("127.0.0.1:{DEFAULT_PORT}"))]
    listen: String,
    /// The name of the cluster in the console's header. By default, it is the beginning of the cluster's ID.
    #[arg(long, value_name = "NAME", env = "PREDIS_CLUSTER_NAME")]
    cluster_name: Option<String>,
    /// Allow the console to be opened at this host name, besides localhost and IP addresses. Repeat the flag, or
    /// separate names with commas. The console then counts as reachable beyond loopback.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    allow_host: Vec<HostName>,
    /// Serve HTTPS with the PEM certificate chain in this file. A renewed certificate is used without a restart.
    #[arg(long, alias = "console-cert", value_name = "FILE", requires = "console_key")]
    console_certificate: Option<PathBuf>,
    /// The private key of --console-certificate.
    #[arg(long, value_name = "FILE", requires = "console_certificate")]
    console_key: Option<PathBuf>,
    /// Allow a non-loopback --listen address without TLS, as behind a proxy that terminates TLS. A login is still required.
    #[arg(long)]
    insecure: bool,
}

impl ConsoleArgs {
    /// Validates the flags, and loads the certificate.
    fn options(&self) -> Result<ConsoleOptions, Failure> {
        let listen = &self.listen;
        let Some(host) = bind::host(listen) else {
            return Err(Failure::usage(anyhow!(
                "--listen must be HOST:PORT, such as 127.0.0.1:8889, got {listen:?}"
            )));
        };
        let files = self.console_certificate.as_deref().zip(self.console_key.as_deref());
        let tls = files
            .map(|(certificate, key)| ConsoleTls::load(certificate, key))
            .transpose()
            .map_err(Failure::usage)?;
        if bind::is_exposed(listen) && tls.is_none() && !self.insecure {
            return Err(Failure::usage(anyhow!(
                "--listen {listen} is not a loopback address, so tokens would be sent unencrypted: pass \
                 --console-certificate and --console-key, use a tunnel, or pass --insecure"
            )));
        }
        let mut allowed_hosts = self.allow_host.clone();
        // The name that the console listens on needs no flag of its own.
        if bind::is_exposed(listen) && host.parse::<IpAddr>().is_err() {
            allowed_hosts.extend(host.parse::<HostName>().ok());
        }
        Ok(ConsoleOptions { tls, allowed_hosts, password_server: None })
    }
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

/// Binds the port of the console of `predis up` or `predis demo`. Without a `port`, it is the default one, or any free one if
/// another console has that.
pub(crate) fn bind_loopback(port: Option<u16>) -> Result<std::net::TcpListener, Failure> {
    let bind = |port| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let bound = match bind(port.unwrap_or(DEFAULT_PORT)) {
        Err(error) if port.is_none() && error.kind() == ErrorKind::AddrInUse => bind(0),
        bound => bound,
    };
    bound
        .and_then(|listener| listener.set_nonblocking(true).map(|()| listener))
        .with_context(|| {
            format!("the console cannot listen on port {} (--console-port)", port.unwrap_or(DEFAULT_PORT))
        })
        .map_err(Failure::failed)
}

/// Reads the configuration from a file, or returns the default.
pub(crate) fn config(path: Option<&Path>) -> Result<Config, Failure> {
    let text = path
        .map_or(Ok(Config::DEFAULT.to_owned()), std::fs::read_to_string)
        .map_err(|error| error.to_string());
    text.and_then(|text| Config::parse(&text))
        .map_err(|why| Failure::usage(anyhow!("{}: {why}", path.unwrap_or(Path::new("")).display())))
}

/// Runs a subcommand, or watches the cluster until a signal.
pub(crate) fn run(args: &OpsArgs) -> Result<(), Failure> {
    match &args.command {
        Some(OpsCommand::Example) => return output::print(Config::DEFAULT.trim_end()),
        Some(OpsCommand::Detect(args)) => return series::detect(args),
        Some(OpsCommand::Forecast(args)) => return series::forecast(args),
        None => logging::init(logging::Format::Text)?,
    }
    allocator::minimize_resident_memory();
    let options = args.console.options()?;
    let poll_interval = args.every.max(MIN_POLL_INTERVAL);
    let (Target { addr, token, tls, address_map }, token_file) = args.cluster.target()?;
    let name = args.console.cluster_name.clone().filter(|name| !name.is_empty());
    let cluster = Cluster { name, addr, tls, token, token_file, address_map };
    let ops = Ops::open(cluster, config(args.config.as_deref())?, &args.state, poll_interval)
        .map_err(Failure::usage)?;
    predis_cli_common::runtime::block_on(async {
        let mut signals = Signals::install()?;
        let listen = &args.console.listen;
        let listener =
            TcpListener::bind(listen).await.with_context(|| format!("cannot listen on {listen}"))?;
        if let Some(port) = MetricsPort::bind(&args.metrics).await? {
            let ops = ops.clone();
            port.spawn(move || ops.render_metrics());
        }
        tracing::info!("the console is at {}", options.url(listener.local_addr()?));
        ops.run(listener, options, signals.next().map(drop).boxed()).await;
        anyhow::Ok(())
    })?
    .map_err(Failure::failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        console: ConsoleArgs,
    }

    /// Returns the allowed host names, or the error.
    fn hosts(flags: &str) -> Result<Vec<String>, String> {
        let words = std::iter::once("ops").chain(flags.split_whitespace());
        let flags = Flags::try_parse_from(words).map_err(|error| error.to_string())?;
        let options = flags.console.options().map_err(|failure| failure.to_string())?;
        Ok(options.allowed_hosts.iter().map(HostName::to_string).collect())
    }

    #[test]
    fn host_names_come_from_the_flag_and_from_the_address() {
        assert!(hosts("--listen localhost:8889").unwrap().is_empty());
        assert!(hosts("--listen 0.0.0.0:8889 --insecure").unwrap().is_empty());
        assert_eq!(
            hosts("--allow-host a.example,B.example --allow-host c").unwrap(),
            ["a.example", "b.example", "c"]
        );
        assert_eq!(hosts("--listen ops.example:8889 --insecure").unwrap(), ["ops.example"]);
    }

    #[test]
    fn bad_flags_are_explained() {
        let cases = [
            ("--listen 0.0.0.0:8889", "--console-certificate"),
            ("--listen 8889", "HOST:PORT"),
            ("--allow-host https://a.example", "without a scheme"),
            ("--console-certificate a.crt", "--console-key"),
            ("--console-certificate missing.crt --console-key missing.key", "cannot read missing.crt"),
        ];
        for (flags, explanation) in cases {
            let error = hosts(flags).unwrap_err();
            assert!(error.contains(explanation), "{flags}: {error}");
        }
    }

    #[test]
    fn a_port_that_was_asked_for_is_not_replaced() {
        let taken = bind_loopback(Some(0)).unwrap();
        let failure = bind_loopback(Some(taken.local_addr().unwrap().port())).unwrap_err();
        assert!(failure.to_string().contains("--console-port"), "{failure}");
    }
}
