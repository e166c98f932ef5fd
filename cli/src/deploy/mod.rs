//! `predis deploy`: arguments and words. What is done, `predis_deploy` knows.

mod cost;
mod finish;

use crate::certs::{self, SystemMint};
use anyhow::{Context, anyhow};
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_ctl::{answer::Answer, rollouts::Pace, show, time::parse_duration, words::variant};
use predis_deploy::{CustomerId, Deployment, Folder, Kind, Monitoring, Options, Secrets, Spec, Word, render};
use predis_types::parse_size;
use serde_json::json;
use std::{
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
    time::Duration,
};

/// A deployment. What a later run leaves out stays as it is.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct DeployArgs {
    #[command(subcommand)]
    command: Option<DeployCommand>,
    /// Whose it is: 3 to 50 lower-case letters, digits or hyphens, a letter first.
    #[arg(long, value_name = "ID", required = true)]
    customer_id: Option<CustomerId>,
    /// docker, kubernetes, aws, or terraform for the modules' secrets [default: docker]
    #[arg(long, value_name = "TYPE", value_parser = variant::<Kind>)]
    deployment_type: Option<Kind>,
    /// What all keys may take without their copies: gigabytes, or a size as 512mb [default: 1]
    #[arg(long, value_name = "SIZE", value_parser = gigabytes)]
    cache_memory: Option<u64>,
    /// prometheus, datadog or none [default: prometheus]
    #[arg(long, value_name = "NAME", value_parser = variant::<Monitoring>)]
    monitoring: Option<Monitoring>,
    /// The file with Datadog's API key.
    #[arg(long, value_name = "FILE")]
    datadog_key_file: Option<PathBuf>,
    /// The image [default: predis:VERSION]
    #[arg(long)]
    image: Option<Word>,
    /// How many nodes [default: 3]
    #[arg(long, value_name = "N")]
    nodes: Option<u32>,
    /// The processors of each [default: 2]
    #[arg(long, value_name = "N")]
    cpus: Option<f64>,
    /// Keep strings on a GPU.
    #[arg(long, value_name = "yes|no", num_args = 0..=1, default_missing_value = "yes", value_parser = clap::builder::BoolishValueParser::new())]
    gpu: Option<bool>,
    /// A setting of the nodes, as max_clients=500; without a value, its default again.
    #[arg(long, value_name = "NAME=VALUE", value_parser = |text: &str| pair(text, |name| name.replace('-', "_")))]
    set: Vec<(Word, Option<Word>)>,
    /// More names or addresses for the certificate.
    #[arg(long, value_delimiter = ',', value_parser = |text: &str| certs::host(text)?.parse::<Word>().map_err(str::to_owned))]
    host: Option<Vec<Word>>,
    /// docker: added to every port, for a second deployment on one machine.
    #[arg(long, value_name = "N")]
    port_offset: Option<u32>,
    /// aws: the region.
    #[arg(long)]
    region: Option<Word>,
    /// aws: a parameter of the stack: VpcId, SubnetIds, ClientCidr; InstanceType, AlarmTopic.
    #[arg(long, value_name = "NAME=VALUE", value_parser = |text: &str| pair(text, str::to_owned))]
    parameter: Vec<(Word, Option<Word>)>,
    #[command(flatten)]
    pace: Pace,
    /// Renew the certificate, the tokens and the password.
    #[arg(long)]
    rotate: bool,
    /// For how long tokens that are renewed go on working.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    overlap: Duration,
    /// Remove the cluster with its keys, and the folder.
    #[arg(long, conflicts_with_all = ["rotate", "dry_run"])]
    remove: bool,
    /// Do not ask before that.
    #[arg(long, requires = "remove")]
    yes: bool,
    /// Show every file, secrets masked, and do nothing.
    #[arg(long)]
    dry_run: bool,
    /// Touch the files alone.
    #[arg(long)]
    no_start: bool,
    /// Where the customers' folders are.
    #[arg(long, value_name = "DIR", default_value = "deployments")]
    out: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum DeployCommand {
    /// Propose regions, instances and copies, with what they cost.
    Plan(cost::PlanArgs),
    /// Say what a running cluster could save.
    Advise(cost::AdviseArgs),
    /// Print the example of a price file.
    Prices,
    /// Give a cluster the users of the auth_tokens.json on standard input, and check it.
    Finish(finish::FinishArgs),
}

fn gigabytes(text: &str) -> Result<u64, String> {
    match text.parse::<f64>() {
        Ok(count) if count > 0.0 => Ok((count * f64::from(1 << 30)) as u64),
        _ => parse_size(text).map_err(|error| error.to_string()),
    }
}

fn pair(text: &str, spell: fn(&str) -> String) -> Result<(Word, Option<Word>), &'static str> {
    let (name, value) = text.split_once('=').ok_or("must be NAME=VALUE")?;
    Ok((spell(name).parse()?, (!value.is_empty()).then(|| value.parse()).transpose()?))
}

fn read(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path)
        .with_context(|| format!("cannot read {}", path.display()))
        .map_err(Failure::usage)
}

impl DeployArgs {
    /// What was given, over what there is.
    fn over(&self, mut spec: Spec) -> Spec {
        // An upgrade that was cut short is what was last asked for.
        spec.blue = spec.green.take().unwrap_or(spec.blue);
        spec.kind = self.deployment_type.unwrap_or(spec.kind);
        spec.monitoring = self.monitoring.unwrap_or(spec.monitoring);
        spec.nodes = self.nodes.unwrap_or(spec.nodes);
        spec.port_offset = self.port_offset.unwrap_or(spec.port_offset);
        spec.region = self.region.clone().or(spec.region);
        spec.hosts = self.host.clone().unwrap_or(spec.hosts);
        spec.blue.image = self.image.clone().unwrap_or(spec.blue.image);
        spec.blue.cpus = self.cpus.unwrap_or(spec.blue.cpus);
        spec.blue.gpu = self.gpu.unwrap_or(spec.blue.gpu);
        self.cache_memory.into_iter().for_each(|bytes| spec.make_room_for(bytes));
        for (known, given) in [(&mut spec.blue.settings, &self.set), (&mut spec.parameters, &self.parameter)]
        {
            for (name, value) in given.iter().cloned() {
                known.remove(&name);
                known.extend(value.map(|value| (name, value)));
            }
        }
        spec
    }

    fn deploy(&self, folder: &Folder, spec: Spec) -> Result<Answer, Failure> {
        let key = |path| {
            read(path)?
                .trim_start_matches('\u{feff}')
                .trim()
                .parse()
                .map_err(|rule| Failure::usage(anyhow!("--datadog-key-file: the key {rule}")))
        };
        let options = Options {
            no_start: self.no_start,
            rotate: self.rotate,
            overlap: self.overlap,
            datadog_key: self.datadog_key_file.as_deref().map(key).transpose()?,
            pace: (self.pace.step, self.pace.every, self.pace.health),
            mint: &SystemMint,
            say: &|words| output::say(words),
        };
        let Deployment { changed, checks, .. } = Deployment::run(folder, spec, options)?;
        let held: String = checks.iter().map(|check| format!("ok  {check}\n")).collect();
        let text = format!(
            "{held}{} files written; how to connect: {}",
            changed.len(),
            folder.path("ONBOARDING.md").display()
        );
        Ok(Answer::new(
            text,
            json!({"folder": folder.path("").to_string_lossy(), "changed": changed, "checks": checks}),
        ))
    }

    fn remove(&self, folder: &Folder, spec: Option<Spec>) -> Result<Answer, Failure> {
        let spec = spec.ok_or_else(|| {
            Failure::usage(anyhow!("there is no deployment in {}", folder.path("").display()))
        })?;
        let (customer, mut typed) = (spec.customer.to_string(), String::new());
        if !self.yes && stdin().is_terminal() {
            output::say(format_args!(
                "This removes {customer}'s cluster, keys and secrets for good. Type its id to go on:"
            ));
            stdin().read_line(&mut typed).map_err(Failure::failed)?;
        }
        if !self.yes && typed.trim() != customer {
            return Err(Failure::usage(anyhow!("{customer} stays: type its id when asked, or pass --yes")));
        }
        Deployment::remove(folder, spec, self.no_start)?;
        Ok(Answer::new(format!("{customer} is removed"), json!({"removed": customer})))
    }
}

fn dry_run(folder: &Folder, spec: &Spec) -> Result<Answer, Failure> {
    let shown = render(spec, &Secrets::masked(spec)?)?.into_iter().map(|file| {
        let mode = format!("{:o}", file.mode());
        (
            format!("==> {} ({mode})\n{}\n", folder.path(&file.path).display(), file.text),
            json!({"path": file.path, "mode": mode, "text": file.text}),
        )
    });
    let (text, files): (String, Vec<_>) = shown.unzip();
    Ok(Answer::new(text + "a dry run: nothing was written", json!({"files": files})))
}

/// Does what is asked.
pub(crate) fn run(args: DeployArgs) -> Result<(), Failure> {
    let customer = match (&args.command, &args.customer_id) {
        (Some(DeployCommand::Plan(args)), _) => return cost::plan(args),
        (Some(DeployCommand::Advise(args)), _) => return cost::advise(args),
        (Some(DeployCommand::Prices), _) => return output::print(predis_deploy::prices::EXAMPLE.trim_end()),
        (Some(DeployCommand::Finish(args)), _) => return finish::run(args),
        (None, customer) => {
            customer.as_ref().ok_or_else(|| Failure::usage(anyhow!("--customer-id is needed")))?
        }
    };
    let folder = Folder::of(&args.out, customer);
    let before = folder.spec()?;
    if args.remove {
        return show(&args.remove(&folder, before)?, args.json);
    }
    if args.rotate && before.is_none() {
        return Err(Failure::usage(anyhow!(
            "there is no deployment in {} to rotate",
            folder.path("").display()
        )));
    }
    let spec = args.over(before.clone().unwrap_or_else(|| Spec::new(customer.clone(), Kind::Docker)));
    if args.pace.every.as_secs() == 0 {
        return Err(Failure::usage(anyhow!("--every must be at least 1s")));
    }
    spec.check(before.as_ref())?;
    show(&if args.dry_run { dry_run(&folder, &spec) } else { args.deploy(&folder, spec) }?, args.json)
}
