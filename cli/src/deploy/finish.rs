//! `predis deploy finish`: creates a deployment's users and verifies the cluster. It runs anywhere a node is reachable,
//! typically in the node's own container.

use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_client::Tls;
use predis_ctl::time::parse_duration;
use predis_deploy::{Tokens, finish::Target};
use std::{
    io::{Read, read_to_string, stdin},
    path::PathBuf,
    time::Duration,
};

/// The arguments of `predis deploy finish`.
#[derive(Debug, Args)]
pub(super) struct FinishArgs {
    /// gRPC address of a node.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7379")]
    addr: String,
    /// Address of that node's proxy endpoint.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6380")]
    proxy: String,
    /// Metrics address of that node.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9090")]
    metrics: String,
    /// CA certificate that signed the node's certificate.
    #[arg(long, visible_alias = "tls-authority", value_name = "FILE", env = "PREDIS_TLS_AUTHORITY")]
    tls_ca: PathBuf,
    /// Number of nodes that must be up.
    #[arg(long, value_name = "N", default_value = "1")]
    nodes: usize,
    /// Require the node to have a GPU.
    #[arg(long)]
    gpu: bool,
    /// Require a trainer to be running.
    #[arg(long)]
    trainer: bool,
    /// How long the old tokens stay valid after a rotation.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    overlap: Duration,
    /// How long to keep retrying.
    #[arg(long, value_name = "TIME", default_value = "45s", value_parser = parse_duration)]
    timeout: Duration,
}

pub(super) fn run(args: &FinishArgs) -> Result<(), Failure> {
    let target = Target {
        addr: args.addr.clone(),
        proxy: args.proxy.clone(),
        metrics: args.metrics.clone(),
        tls: Tls::read(&args.tls_ca, None).map_err(Failure::usage)?,
        tokens: Tokens::parse(&read_to_string(stdin().take(1 << 20)).map_err(Failure::usage)?)
            .map_err(super::failure)?,
        overlap: args.overlap,
        nodes: args.nodes,
        gpu: args.gpu,
        trainer: args.trainer,
    };
    let checks = predis_cli_common::runtime::block_on(target.finish(args.timeout))?;
    output::print(checks.map_err(super::failure)?.join("\n"))
}
