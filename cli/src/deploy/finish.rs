//! `predis deploy finish`: runs wherever a node can be reached, as in its own container.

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

/// Which node, and what is expected.
#[derive(Debug, Args)]
pub(super) struct FinishArgs {
    /// Its gRPC port.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7379")]
    addr: String,
    /// Its proxy endpoint.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6380")]
    proxy: String,
    /// Its metrics port.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9090")]
    metrics: String,
    /// The authority's certificate.
    #[arg(long, value_name = "FILE", env = "PREDIS_TLS_AUTHORITY")]
    tls_authority: PathBuf,
    /// How many nodes must be up.
    #[arg(long, value_name = "N", default_value = "1")]
    nodes: usize,
    /// It must have a GPU.
    #[arg(long)]
    gpu: bool,
    /// For how long tokens that are renewed go on working.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    overlap: Duration,
    /// For how long it is tried.
    #[arg(long, value_name = "TIME", default_value = "45s", value_parser = parse_duration)]
    timeout: Duration,
}

pub(super) fn run(args: &FinishArgs) -> Result<(), Failure> {
    let target = Target {
        addr: args.addr.clone(),
        proxy: args.proxy.clone(),
        metrics: args.metrics.clone(),
        tls: Tls::read(&args.tls_authority, None).map_err(Failure::usage)?,
        tokens: Tokens::parse(&read_to_string(stdin().take(1 << 20)).map_err(Failure::usage)?)?,
        overlap: args.overlap,
        nodes: args.nodes,
        gpu: args.gpu,
    };
    output::print(predis_cli_common::runtime::block_on(target.finish(args.timeout))??.join("\n"))
}
