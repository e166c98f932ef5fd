//! `predis deploy setup`: creates the users of a Helm release from its mounted Secrets, and applies its settings.

use super::{failure, read};
use crate::certs::SystemMint;
use anyhow::anyhow;
use clap::Args;
use predis_cli_common::{failure::Failure, output, runtime};
use predis_client::Tls;
use predis_ctl::time::parse_duration;
use predis_deploy::{
    Mint, Tokens,
    in_cluster::{HomeRegion, Setup},
};
use predis_types::Secret;
use serde_json::{Map, Value, json};
use std::{path::PathBuf, time::Duration};

/// The arguments of `predis deploy setup`.
#[derive(Debug, Args)]
pub(super) struct SetupArgs {
    /// gRPC address of any node.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7379")]
    addr: String,
    /// CA certificate that signed the nodes' certificates.
    #[arg(long, alias = "tls-authority", value_name = "FILE")]
    tls_ca: PathBuf,
    /// File with an admin's token.
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// User to create. DIR holds its `token` and, if it submits models, its `signing.key`. May be repeated.
    #[arg(long, value_name = "NAME:ROLE:DIR", value_parser = user)]
    user: Vec<User>,
    /// How long a user's other tokens stay valid after it has got a new one.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    overlap: Duration,
    /// Home region to set, unless the cluster has one.
    #[arg(long, value_name = "NAME")]
    home_region: Option<String>,
    /// Asynchronous replicas in each other region, set together with the home region.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
    region_copies: u8,
    /// Cluster setting to apply. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// Node to drain once it has joined, such as a witness. May be repeated.
    #[arg(long, value_name = "NODE")]
    drain: Vec<String>,
    /// How long to keep retrying.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    timeout: Duration,
}

#[derive(Clone, Debug)]
struct User {
    name: String,
    role: String,
    directory: PathBuf,
}

fn user(text: &str) -> Result<User, &'static str> {
    match text.splitn(3, ':').collect::<Vec<_>>()[..] {
        [name, role, directory] => {
            Ok(User { name: name.to_owned(), role: role.to_owned(), directory: directory.into() })
        }
        _ => Err("must be NAME:ROLE:DIR"),
    }
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or("must be NAME=VALUE")
}

impl User {
    /// Returns the user's entry in the format of `auth_tokens.json`.
    fn entry(&self) -> Result<Value, Failure> {
        let token = read(&self.directory.join("token"))?;
        let key_path = self.directory.join("signing.key");
        let signer = || {
            let signer = SystemMint.public_key(&read(&key_path)?);
            signer.map_err(|error| Failure::usage(anyhow!("{} {error}", key_path.display())))
        };
        let signer = key_path.exists().then(signer).transpose()?;
        // `previous` marks a rotation, so a token that the user lacks replaces its others.
        Ok(json!({"role": self.role, "token": token.trim(), "previous": "", "model_signer": signer}))
    }
}

pub(super) fn run(args: &SetupArgs) -> Result<(), Failure> {
    let entries = args.user.iter().map(|user| Ok((user.name.clone(), user.entry()?)));
    let entries = entries.collect::<Result<Map<_, _>, Failure>>()?;
    let setup = Setup {
        addr: args.addr.clone(),
        tls: Tls::read(&args.tls_ca, None).map_err(Failure::usage)?,
        admin_token: Secret::new(read(&args.token_file)?.trim()),
        tokens: Tokens::parse(&Value::from(entries).to_string())
            .map_err(|_| Failure::usage(anyhow!("--user: a name is invalid")))?,
        overlap: args.overlap,
        home: args.home_region.clone().map(|name| HomeRegion { name, copies: args.region_copies }),
        settings: args.set.clone(),
        witnesses: args.drain.clone(),
    };
    runtime::block_on(setup.apply(args.timeout, |reason| output::say(format!("retrying: {reason}"))))?
        .map_err(failure)?;
    output::print("the cluster is set up")
}
