//! `predis certs init`: creates a CA, a node certificate and a client certificate.

use super::{
    files::{Outputs, typed},
    make::{Authority, Purpose, host},
};
use anyhow::anyhow;
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use std::path::PathBuf;

/// The names of the files, without their ends.
pub(super) const AUTHORITY: &str = "ca";
const MEMBER: &str = "node";
const CLIENT: &str = "client";

/// Create a CA, a certificate for the first node and one for a client.
#[derive(Debug, Args)]
pub(super) struct InitArgs {
    /// Output directory.
    #[arg(long, value_name = "DIR", default_value = "certs")]
    out: PathBuf,
    /// Host name or IP address that clients use to reach the node, in addition to localhost, 127.0.0.1 and ::1. May be
    /// repeated.
    #[arg(long, value_name = "NAME|IP", value_delimiter = ',', value_parser = host)]
    host: Vec<String>,
    /// Validity of the node and client certificates, in days.
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
    /// Validity of the CA certificate, in days.
    #[arg(long, visible_alias = "authority-days", value_name = "N", default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    ca_days: u32,
    /// Overwrite existing files. Certificates signed by the old CA are not valid under the new one.
    #[arg(long)]
    force: bool,
}

/// Makes and writes all of it.
pub(super) fn run(args: &InitArgs) -> Result<(), Failure> {
    if args.days > args.ca_days {
        return Err(Failure::usage(anyhow!(
            "--days {}: must be at most --ca-days {}, because a certificate cannot outlive its CA",
            args.days,
            args.ca_days
        )));
    }
    let outputs = Outputs::new(&args.out, &[AUTHORITY, MEMBER, CLIENT], args.force)?;
    let failed = |error: rcgen::Error| Failure::failed(anyhow!(error).context("cannot create a certificate"));
    let (authority, own) = Authority::make(args.ca_days).map_err(failed)?;
    let member = authority.issue(MEMBER, &Purpose::Member(args.host.clone()), args.days).map_err(failed)?;
    let client = authority.issue(CLIENT, &Purpose::Client, args.days).map_err(failed)?;
    for (name, pair) in [(AUTHORITY, own), (MEMBER, member), (CLIENT, client)] {
        outputs.write(name, &pair)?;
    }
    output::print(said(args, &outputs))
}

fn said(args: &InitArgs, outputs: &Outputs) -> String {
    let certificate = |name| typed(&outputs.certificate(name));
    let key = |name| typed(&outputs.key(name));
    let (ca, out) = (certificate(AUTHORITY), typed(&args.out));
    let hosts: Vec<&str> = args.host.iter().map(String::as_str).chain(["localhost"]).collect();
    format!(
        "Created in {out}:\n\
         \n  ca.crt      CA certificate; copy it to every node and client; valid for {ca_days} days\
         \n  ca.key      CA private key, for issuing certificates; nodes do not need it, so store it somewhere safe\
         \n  node.crt    node certificate for {hosts}; valid for {days} days\
         \n  node.key    node private key\
         \n  client.crt  client certificate; valid for {days} days\
         \n  client.key  client private key\n\
         \nStart a node that requires client certificates, and connect to it:\n\
         \n  predis server --bootstrap --tls-ca {ca} --tls-certificate {node} --tls-key {node_key} \
         --tls-clients required\
         \n  redis-cli --tls --cacert {ca} --cert {client} --key {client_key} ping\n\
         \nIssue certificates for more nodes and clients:\n\
         \n  predis certs issue member --name NAME --host HOST --ca-dir {out} --out DIR\
         \n  predis certs issue client --name NAME --ca-dir {out} --out DIR",
        ca_days = args.ca_days,
        days = args.days,
        hosts = hosts.join(", "),
        node = certificate(MEMBER),
        node_key = key(MEMBER),
        client = certificate(CLIENT),
        client_key = key(CLIENT),
    )
}
