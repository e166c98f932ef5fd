//! `predis deploy`: arguments and output. The work is done by `predis_deploy`.

mod cost;
mod finish;
mod secrets;
mod setup;

use crate::certs::{self, SystemMint};
use anyhow::{Context, anyhow};
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_ctl::{answer::Answer, rollouts::Pace, show, time::parse_duration, words::variant};
use predis_deploy::{
    CustomerId, DEFAULT_CACHE_BYTES, DEFAULT_IMAGE, Deployment, Error, Folder, Kind, LogSettings, Monitoring,
    OPS_TOML, Options, Placement, RolloutPace, Secrets, Spec, SyncPolicy, Word, render,
};
use predis_types::parse_size;
use serde_json::json;
use std::{
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
    time::Duration,
};

/// The arguments of `predis deploy`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(
    after_help = "Run the command again to change a deployment. Its size, image and settings keep their values unless you pass them.

Examples:
  predis deploy --customer-id acme --cache-memory 16 --dry-run    # preview the files
  predis deploy --customer-id acme --cache-memory 16              # three nodes on Docker
  predis deploy --customer-id acme --rotate                       # renew the secrets
  predis deploy plan --memory 500gb --rate 200000 --regions us-east-1,eu-west-1"
)]
pub(crate) struct DeployArgs {
    #[command(subcommand)]
    command: Option<DeployCommand>,
    /// Customer that owns the deployment: 3 to 50 lowercase letters, digits or hyphens, starting with a letter.
    #[arg(long, value_name = "ID", required = true)]
    customer_id: Option<CustomerId>,
    /// Target platform: docker, kubernetes, aws, or terraform (writes the secrets for the Terraform modules) [default:
    /// docker]
    #[arg(long, value_name = "TYPE", value_parser = variant::<Kind>)]
    deployment_type: Option<Kind>,
    /// Cache capacity excluding replicas, in gigabytes or as a size such as 512mb [default: 1]
    #[arg(long, value_name = "SIZE", value_parser = gigabytes)]
    cache_memory: Option<u64>,
    /// Monitoring system: prometheus, datadog or none [default: prometheus]
    #[arg(long, value_name = "NAME", value_parser = variant::<Monitoring>)]
    monitoring: Option<Monitoring>,
    /// File that contains the Datadog API key.
    #[arg(long, value_name = "FILE")]
    datadog_key_file: Option<PathBuf>,
    /// Datadog site, such as datadoghq.eu [default: datadoghq.com]
    #[arg(long, value_name = "SITE", value_parser = |text: &str| certs::host(text)?.parse::<Word>().map_err(str::to_owned))]
    datadog_site: Option<Word>,
    /// Run a trainer, which retrains the eviction model when the traffic changes [default: yes]
    #[arg(long, value_name = "yes|no", hide_possible_values = true, value_parser = clap::builder::BoolishValueParser::new())]
    trainer: Option<bool>,
    /// Container image [default: predis:VERSION]
    #[arg(long)]
    image: Option<Word>,
    /// Number of nodes [default: 3]
    #[arg(long, value_name = "N")]
    nodes: Option<u32>,
    /// Placement of the default tenant's keys: spread over all nodes, or colocated in one partition so that commands may
    /// combine any keys. It cannot be changed later [default: spread]
    #[arg(long, value_name = "PLACEMENT", value_parser = variant::<Placement>)]
    placement: Option<Placement>,
    /// Write every change to an append-only log, so that keys survive a crash of all nodes. Disks are sized for it
    /// [default: no]
    #[arg(long, value_name = "yes|no", hide_possible_values = true, value_parser = clap::builder::BoolishValueParser::new())]
    appendonly: Option<bool>,
    /// When the append-only log is synced to disk: always, everysec or no [default: everysec]
    #[arg(long, value_name = "POLICY", value_parser = variant::<SyncPolicy>)]
    appendfsync: Option<SyncPolicy>,
    /// CPUs per node [default: 2]
    #[arg(long, value_name = "N")]
    cpus: Option<f64>,
    /// Give each node a GPU for string values, and a Unix socket through which programs read tensors.
    #[arg(long, value_name = "yes|no", hide_possible_values = true, num_args = 0..=1, default_missing_value = "yes", value_parser = clap::builder::BoolishValueParser::new())]
    gpu: Option<bool>,
    /// With --gpu: GPU memory for keys on each node, in gigabytes or as a size such as 512mb. It adds to the capacity
    /// [default: as much as each node's host memory for keys]
    #[arg(long, value_name = "SIZE", value_parser = gigabytes)]
    device_memory: Option<u64>,
    /// With --gpu, Docker only: the GPUs that the nodes take in turn, numbered as by nvidia-smi. With fewer GPUs than
    /// nodes, the nodes share them [default: one for each node, starting at 0]
    #[arg(long, value_name = "N,...", value_delimiter = ',')]
    gpu_ids: Option<Vec<u32>>,
    /// Set a node setting, such as max_clients=500; an empty value restores the default. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = |text: &str| pair(text, |name| name.replace('-', "_")))]
    set: Vec<(Word, Option<Word>)>,
    /// Additional host names or IP addresses for the TLS certificate.
    #[arg(long, value_delimiter = ',', value_parser = |text: &str| certs::host(text)?.parse::<Word>().map_err(str::to_owned))]
    host: Option<Vec<Word>>,
    /// Docker only: offset added to every port, to run several deployments on one machine.
    #[arg(long, value_name = "N")]
    port_offset: Option<u32>,
    /// Kubernetes only: Helm values of your own, such as storageClass. The file is copied to custom-values.yaml in the
    /// deployment's directory, which later runs keep.
    #[arg(long, value_name = "FILE")]
    values: Option<PathBuf>,
    /// AWS only: the region.
    #[arg(long)]
    region: Option<Word>,
    /// AWS only: a stack parameter (VpcId, SubnetIds, ClientCidr, InstanceType or AlarmTopic). May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = |text: &str| pair(text, str::to_owned))]
    parameter: Vec<(Word, Option<Word>)>,
    #[command(flatten)]
    pace: Pace,
    /// Renew the certificate, the tokens and the password.
    #[arg(long)]
    rotate: bool,
    /// How long the old tokens stay valid after a rotation.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    overlap: Duration,
    /// Delete the cluster, its data and the deployment directory.
    #[arg(long, conflicts_with_all = ["rotate", "dry_run"])]
    remove: bool,
    /// Do not ask for confirmation of --remove.
    #[arg(long, requires = "remove")]
    yes: bool,
    /// Print every file with secrets masked, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Only write or delete the files; do not start, change or stop the cluster.
    #[arg(long)]
    no_start: bool,
    /// Directory that holds one subdirectory per customer.
    #[arg(long, value_name = "DIR", default_value = "deployments")]
    out: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum DeployCommand {
    /// Propose regions, instance types and replicas for a workload, with the monthly cost.
    Plan(cost::PlanArgs),
    /// Suggest cost savings for a running cluster.
    Advise(cost::AdviseArgs),
    /// Print an example price file.
    Prices,
    /// Create the users from the auth_tokens.json on standard input, then verify the cluster.
    Finish(finish::FinishArgs),
    /// In a pod of the Helm chart: generate the missing Secrets, and renew the certificate.
    Secrets(secrets::SecretsArgs),
    /// In a pod of the Helm chart: create the users, and set the first home region.
    Setup(setup::SetupArgs),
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
    /// Returns `spec` with the options that were passed.
    fn apply_to(&self, mut spec: Spec) -> Spec {
        // The release of an interrupted upgrade is the one that was last requested.
        spec.blue = spec.green.take().unwrap_or(spec.blue);
        spec.kind = self.deployment_type.unwrap_or(spec.kind);
        spec.monitoring = self.monitoring.unwrap_or(spec.monitoring);
        spec.datadog_site = self.datadog_site.clone().or(spec.datadog_site);
        spec.trainer = self.trainer.unwrap_or(spec.trainer);
        spec.nodes = self.nodes.unwrap_or(spec.nodes);
        spec.append_log.request(LogSettings { appendonly: self.appendonly, appendfsync: self.appendfsync });
        spec.port_offset = self.port_offset.unwrap_or(spec.port_offset);
        spec.region = self.region.clone().or(spec.region);
        spec.hosts = self.host.clone().unwrap_or(spec.hosts);
        spec.blue.image = self.image.clone().unwrap_or(spec.blue.image);
        spec.blue.cpus = self.cpus.unwrap_or(spec.blue.cpus);
        if let Some(gpu) = self.gpu {
            spec.blue.set_gpu(gpu);
        }
        if let Some(bytes) = self.device_memory {
            spec.blue.gpu_options.get_or_insert_default().memory_mib = Some(bytes >> 20);
        }
        if let Some(ids) = &self.gpu_ids {
            spec.blue.gpu_options.get_or_insert_default().ids.clone_from(ids);
        }
        if let Some(placement) = self.placement.filter(|placement| *placement != spec.placement) {
            // Only a new deployment can get here and pass its check, so it still has the default capacity.
            spec.placement = placement;
            spec.set_cache_memory(DEFAULT_CACHE_BYTES);
        }
        if let Some(bytes) = self.cache_memory {
            spec.set_cache_memory(bytes);
        }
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
        // An invalid file would otherwise be noticed only after the running console has been stopped.
        let ops_toml = folder.path(OPS_TOML);
        if spec.kind != Kind::Kubernetes && ops_toml.exists() {
            let config = crate::ops::config(Some(&ops_toml))?;
            let is_missing =
                |file: &&std::path::Path| file.is_relative() && !ops_toml.with_file_name(file).exists();
            if let Some(file) = config.files().find(is_missing).filter(|_| spec.kind != Kind::Docker) {
                let (config, file) = (ops_toml.display(), file.display());
                return Err(Failure::usage(anyhow!(
                    "{config} names the file {file}, which is not in its folder"
                )));
            }
        }
        let image = spec.blue.image.to_string();
        let gpu_note = gpu_note(&spec);
        let options = Options {
            no_start: self.no_start,
            rotate: self.rotate,
            overlap: self.overlap,
            datadog_key: self.datadog_key_file.as_deref().map(key).transpose()?,
            helm_values: self.values.as_deref().map(read).transpose()?,
            pace: RolloutPace {
                step_percent: self.pace.step,
                step_duration: self.pace.every,
                health: self.pace.health,
            },
            mint: &SystemMint,
            log: &|message| output::say(message),
        };
        let Deployment { changed, checks, .. } = Deployment::run(folder, spec, options).map_err(failure)?;
        if self.image.is_none() && is_earlier_default(&image) {
            output::say(format_args!(
                "note: the nodes run {image}; to upgrade them, run this command again with --image {DEFAULT_IMAGE}"
            ));
        }
        if let Some(note) = gpu_note {
            output::say(format_args!("note: {note}"));
        }
        let passed: String = checks.iter().map(|check| format!("ok  {check}\n")).collect();
        let files = if changed.len() == 1 { "file" } else { "files" };
        let text = format!(
            "{passed}{} {files} written; connection instructions: {}",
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
                "This permanently deletes {customer}'s cluster, data and secrets. Type the customer ID to confirm:"
            ));
            stdin().read_line(&mut typed).map_err(Failure::failed)?;
        }
        if !self.yes && typed.trim() != customer {
            return Err(Failure::usage(anyhow!(
                "{customer} was not removed: type the customer ID at the prompt, or pass --yes"
            )));
        }
        Deployment::remove(folder, spec, self.no_start).map_err(failure)?;
        Ok(Answer::new(format!("removed {customer}"), json!({"removed": customer})))
    }
}

/// Gives an error of a deployment its exit status.
fn failure(error: Error) -> Failure {
    match error {
        Error::Refused(_) => Failure::usage(error),
        Error::Failed(_) => Failure::failed(error),
    }
}

/// Returns what the user of a GPU deployment should do next.
fn gpu_note(spec: &Spec) -> Option<&'static str> {
    spec.blue.gpu.then_some(match (spec.kind, &spec.blue.gpu_options) {
        (Kind::Terraform, _) => {
            "to give the nodes their GPUs, set the variable device_memory of the cluster module"
        }
        (_, None) => "the GPU adds no capacity to this deployment; to change that, pass --device-memory",
        (_, Some(_)) => "to connect a program to a node's socket, see \"Read tensors\" in ONBOARDING.md",
    })
}

/// Returns true if `image` is the default image of an earlier release, such as `predis:0.1.0`.
fn is_earlier_default(image: &str) -> bool {
    let version = |image: &str| -> Option<Vec<u32>> {
        image.strip_prefix("predis:")?.split('.').map(|number| number.parse().ok()).collect()
    };
    version(image).is_some_and(|given| Some(given) < version(DEFAULT_IMAGE))
}

fn dry_run(folder: &Folder, spec: &Spec) -> Result<Answer, Failure> {
    let secrets = Secrets::masked(spec).map_err(failure)?;
    let shown = render(spec, &secrets).map_err(failure)?.into_iter().map(|file| {
        let mode = format!("{:o}", file.mode());
        (
            format!("==> {} ({mode})\n{}\n", folder.path(&file.path).display(), file.text),
            json!({"path": file.path, "mode": mode, "text": file.text}),
        )
    });
    let (text, files): (String, Vec<_>) = shown.unzip();
    Ok(Answer::new(text + "dry run: nothing was written", json!({"files": files})))
}

/// Runs `predis deploy` or one of its subcommands.
pub(crate) fn run(args: DeployArgs) -> Result<(), Failure> {
    let customer = match (&args.command, &args.customer_id) {
        (Some(DeployCommand::Plan(args)), _) => return cost::plan(args),
        (Some(DeployCommand::Advise(args)), _) => return cost::advise(args),
        (Some(DeployCommand::Prices), _) => return output::print(predis_deploy::prices::EXAMPLE.trim_end()),
        (Some(DeployCommand::Finish(args)), _) => return finish::run(args),
        (Some(DeployCommand::Secrets(args)), _) => return secrets::run(args),
        (Some(DeployCommand::Setup(args)), _) => return setup::run(args),
        (None, customer) => {
            customer.as_ref().ok_or_else(|| Failure::usage(anyhow!("--customer-id is required")))?
        }
    };
    let folder = Folder::of(&args.out, customer);
    let before = folder.spec().map_err(failure)?;
    if args.remove {
        return show(&args.remove(&folder, before)?, args.json);
    }
    if args.rotate && before.is_none() {
        return Err(Failure::usage(anyhow!(
            "there is no deployment in {} to rotate",
            folder.path("").display()
        )));
    }
    let spec = args.apply_to(before.clone().unwrap_or_else(|| Spec::new(customer.clone(), Kind::Docker)));
    if args.pace.every.as_secs() == 0 {
        return Err(Failure::usage(anyhow!("--every must be at least 1s")));
    }
    if args.values.is_some() && spec.kind != Kind::Kubernetes {
        return Err(Failure::usage(anyhow!("--values applies only to --deployment-type kubernetes")));
    }
    // No client depends on the ports of a cluster that has never started, so they may still move.
    let port_offset = |before: &Spec| if folder.is_started() { before.port_offset } else { spec.port_offset };
    spec.check(before.map(|before| Spec { port_offset: port_offset(&before), ..before }).as_ref())
        .map_err(failure)?;
    show(&if args.dry_run { dry_run(&folder, &spec) } else { args.deploy(&folder, spec) }?, args.json)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use predis_deploy::GpuOptions;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: DeployArgs,
    }

    fn apply(spec: &Spec, flags: &str) -> Spec {
        let words = ["deploy", "--customer-id", "acme"].into_iter().chain(flags.split_whitespace());
        Line::try_parse_from(words).unwrap().args.apply_to(spec.clone())
    }

    fn new_spec() -> Spec {
        Spec::new("acme".parse().unwrap(), Kind::Docker)
    }

    #[test]
    fn the_log_flags_are_kept_by_a_run_without_them() {
        let spec = apply(&new_spec(), "--appendonly yes --appendfsync everysec");
        assert_eq!(
            json!(spec)["append_log"]["pending"],
            json!({"appendonly": true, "appendfsync": "everysec"})
        );
        assert_eq!(apply(&spec, ""), spec);
    }

    #[test]
    fn invalid_log_flags_are_rejected() {
        for flag in ["--appendonly=always", "--appendfsync=yes"] {
            assert!(Line::try_parse_from(["deploy", "--customer-id=acme", flag]).is_err(), "{flag}");
        }
        let spec = apply(&new_spec(), "--appendonly yes --deployment-type terraform");
        assert!(spec.check(None).unwrap_err().to_string().contains("variables appendonly"));
    }

    #[test]
    fn gpu_options_are_kept_until_the_gpu_is_turned_off() {
        let spec = apply(&new_spec(), "--gpu --device-memory 40 --gpu-ids 2,3");
        assert_eq!(spec.blue.gpu_options, Some(GpuOptions { memory_mib: Some(40 << 10), ids: vec![2, 3] }));
        assert_eq!(apply(&spec, ""), spec);
        assert_eq!(apply(&spec, "--gpu"), spec);
        assert_eq!(apply(&spec, "--gpu no"), new_spec());
    }

    #[test]
    fn a_gpu_deployment_of_release_0_1_changes_only_with_a_new_flag() {
        let mut spec = new_spec();
        spec.blue.gpu = true;
        assert_eq!(apply(&spec, "--gpu"), spec);
        assert_eq!(apply(&spec, "--gpu --image predis:2").blue.gpu_options, None);
        assert!(apply(&spec, "--device-memory 8").blue.gpu_options.is_some());
    }

    #[test]
    fn invalid_gpu_flags_are_rejected() {
        for (flags, rule) in [
            ("--device-memory 8", "require --gpu"),
            ("--gpu no --gpu-ids 0", "require --gpu"),
            ("--gpu --device-memory 1kb", "16 MiB to 256 GiB"),
            ("--gpu --device-memory 257", "16 MiB to 256 GiB"),
            ("--gpu --gpu-ids 0 --deployment-type kubernetes", "only to --deployment-type docker"),
            ("--gpu --device-memory 8 --deployment-type terraform", "variable device_memory"),
        ] {
            let message = apply(&new_spec(), flags).check(None).unwrap_err().to_string();
            assert!(message.contains(rule), "{flags}: {message}");
        }
    }
}
