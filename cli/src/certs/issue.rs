//! `predis certs issue`: issues a certificate from an existing CA.

use super::{
    files::{self, Outputs, typed},
    init::AUTHORITY,
    make::{Authority, Purpose, host, validity},
    parsed::{Parsed, moment},
};
use anyhow::anyhow;
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_types::limits::MAX_NAME_BYTES;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(super) enum IssueCommand {
    /// Issue a node certificate, which proves cluster membership to other nodes and the host names to clients.
    Member {
        #[command(flatten)]
        common: IssueArgs,
        /// Host name or IP address that clients use to reach the node, in addition to localhost, 127.0.0.1 and ::1. May
        /// be repeated.
        #[arg(long, value_name = "NAME|IP", value_delimiter = ',', value_parser = host)]
        host: Vec<String>,
    },
    /// Issue a client certificate, which cannot be used to join the cluster.
    Client {
        #[command(flatten)]
        common: IssueArgs,
    },
}

#[derive(Debug, Args)]
pub(super) struct IssueArgs {
    /// Common name of the certificate, and base name of the .crt and .key files.
    #[arg(long, value_parser = name)]
    name: String,
    /// Validity of the certificate, in days.
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
    /// Directory that contains ca.crt and ca.key.
    #[arg(long, visible_alias = "authority-dir", value_name = "DIR", default_value = "certs")]
    ca_dir: PathBuf,
    /// Output directory.
    #[arg(long, value_name = "DIR", default_value = "certs")]
    out: PathBuf,
    /// Overwrite existing files, for example to renew a certificate.
    #[arg(long)]
    force: bool,
}

/// A name that is one of a file, too.
fn name(text: &str) -> Result<String, String> {
    let letters = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    if text.is_empty() || text.len() > MAX_NAME_BYTES || !letters || text.starts_with(['.', '-']) {
        return Err(format!(
            "must be 1 to {MAX_NAME_BYTES} letters, digits, dots, underscores or hyphens, and must not start \
             with a dot or hyphen"
        ));
    }
    if text == AUTHORITY {
        return Err("is reserved for the CA: choose another name".to_owned());
    }
    Ok(text.to_owned())
}

/// Makes and writes the certificate.
pub(super) fn run(command: &IssueCommand) -> Result<(), Failure> {
    let (common, purpose) = match command {
        IssueCommand::Member { common, host } => (common, Purpose::Member(host.clone())),
        IssueCommand::Client { common } => (common, Purpose::Client),
    };
    let authority = authority(common)?;
    let outputs = Outputs::new(&common.out, &[&common.name], common.force)?;
    let pair = authority
        .issue(&common.name, &purpose, common.days)
        .map_err(|error| Failure::failed(anyhow!(error).context("cannot create a certificate")))?;
    outputs.write(&common.name, &pair)?;
    output::print(said(common, &purpose, &outputs))
}

/// The authority, if it outlives what it is to sign.
fn authority(common: &IssueArgs) -> Result<Authority, Failure> {
    let path = common.ca_dir.join(format!("{AUTHORITY}.crt"));
    let certificate = files::read_certificates(&path)?;
    let key = files::read_key(&common.ca_dir.join(format!("{AUTHORITY}.key")))?;
    let problem = |problem: String| Failure::usage(anyhow!("{} {problem}", path.display()));
    let authority = Authority::read(&certificate, &key).map_err(problem)?;
    let ends = Parsed::all(&certificate).map_err(problem)?.first().map(|parsed| parsed.not_after);
    match ends {
        Some(ends) if ends.timestamp() < validity(common.days).end as i64 => Err(Failure::usage(anyhow!(
            "--days {}: the certificate must expire before the CA does, at {}",
            common.days,
            moment(ends)
        ))),
        _ => Ok(authority),
    }
}

fn said(common: &IssueArgs, purpose: &Purpose, outputs: &Outputs) -> String {
    let ca = typed(&common.ca_dir.join(format!("{AUTHORITY}.crt")));
    let (certificate, key) = (outputs.certificate(&common.name), outputs.key(&common.name));
    let (certificate, key) = (typed(&certificate), typed(&key));
    let made = format!("Created {certificate} and {key}, valid for {} days.\n", common.days);
    match purpose {
        Purpose::Member(hosts) => {
            let unreachable = "\nThe certificate is only valid for localhost. Issue it with --host HOST if clients connect \
                               from other machines.\n";
            format!(
                "{made}{}\nStart a new node with it:\n\
                 \n  predis server --join HOST:7379 --tls-ca {ca} --tls-certificate {certificate} --tls-key \
                 {key}\n\
                 \nA running node that uses these files loads the renewed certificate by itself.",
                if hosts.is_empty() { unreachable } else { "" },
            )
        }
        Purpose::Client => format!(
            "{made}\nConnect with it:\n\n  redis-cli -h HOST --tls --cacert {ca} --cert {certificate} --key {key}"
        ),
    }
}
