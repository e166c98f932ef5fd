//! Brings a deployment from its current state to the requested one.
//!
//! Each step is written to the folder before it is taken, so the next run completes one that was interrupted.

use crate::{
    append_log::LogOptions,
    aws,
    error::Error,
    folder::Folder,
    platform::{Docker, Kubernetes, Platform, kubernetes::custom_values},
    render::render,
    secrets::{Mint, Secrets},
    spec::{Kind, Monitoring, Release, Spec, Word},
    upgrade::Cluster,
};
use std::{collections::BTreeSet, time::Duration};

/// How fast a rollout moves partitions to the new nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct RolloutPace {
    /// The share of the partitions that each step moves.
    pub step_percent: u32,
    /// The duration of a step.
    pub step_duration: Duration,
    /// The threshold of the health gate.
    pub health: f64,
}

/// The options of one run. Unlike the [`Spec`], they are not stored.
pub struct Options<'a> {
    /// Whether to write the files without starting or changing the cluster.
    pub no_start: bool,
    /// Whether to rotate the secrets.
    pub rotate: bool,
    /// How long replaced tokens stay valid.
    pub overlap: Duration,
    /// A new Datadog API key.
    pub datadog_key: Option<Word>,
    /// New Helm values of the customer's own, as YAML.
    pub helm_values: Option<String>,
    /// The pace of a rollout, if one is needed.
    pub pace: RolloutPace,
    /// Generates secrets.
    pub mint: &'a dyn Mint,
    /// Receives progress messages.
    pub log: &'a dyn Fn(&str),
}

/// One run of `predis deploy` on a folder.
pub struct Deployment<'a> {
    pub(crate) folder: &'a Folder,
    pub(crate) options: Options<'a>,
    pub(crate) spec: Spec,
    pub(crate) secrets: Secrets,
    /// The files that were written.
    pub changed: BTreeSet<String>,
    /// The checks that passed.
    pub checks: Vec<String>,
}

/// Returns the platform on which this program runs the containers itself, if the spec has one.
fn find_platform<'f>(
    folder: &'f Folder,
    spec: &mut Spec,
    log: &'f dyn Fn(&str),
) -> Result<Option<Box<dyn Platform + 'f>>, Error> {
    Ok(match spec.kind {
        Kind::Docker => Some(Box::new(Docker::find(folder, spec)?)),
        Kind::Kubernetes => Some(Box::new(Kubernetes::find(folder, spec, log)?)),
        Kind::Aws | Kind::Terraform => None,
    })
}

impl<'a> Deployment<'a> {
    /// Writes the files, then starts, upgrades and verifies the cluster. Whatever is up to date is left alone.
    ///
    /// # Errors
    /// Fails at the first step or check that fails. After a failed rollout, the nodes run the previous release.
    pub fn run(folder: &'a Folder, wanted: Spec, options: Options<'a>) -> Result<Deployment<'a>, Error> {
        if wanted.kind == Kind::Aws {
            aws::check(&wanted)?;
        }
        let _lock = folder.lock()?;
        Deployment::run_locked(folder, wanted, options).inspect_err(|_| folder.remove_if_empty())
    }

    fn run_locked(folder: &'a Folder, mut spec: Spec, options: Options<'a>) -> Result<Deployment<'a>, Error> {
        let before = folder.spec()?;
        let secrets = prepare_secrets(folder, before.as_ref(), &spec, &options)?;
        let release = spec.blue.clone();
        // Running nodes keep their release in the files until a rollout has replaced them.
        if let Some(before) = before.filter(|_| folder.is_started()) {
            if options.no_start && before.blue != release {
                return Err(Error::Refused(
                    "changing the image, resources or settings of running nodes requires a rollout: \
                     omit --no-start"
                        .to_owned(),
                ));
            }
            spec.blue = before.blue;
            spec.green = before.green;
        }
        let platform = if options.no_start { None } else { find_platform(folder, &mut spec, options.log)? };
        if let Some(platform) = &platform {
            let green = spec.green.clone().or_else(|| (release != spec.blue).then(|| release.clone()));
            platform.preflight(&Spec { green, ..spec.clone() })?;
        }

        let mut run =
            Deployment { folder, options, spec, secrets, changed: BTreeSet::new(), checks: Vec::new() };
        run.write()?;
        if run.spec.kind == Kind::Kubernetes {
            let values = run.options.helm_values.as_deref();
            run.changed.extend(custom_values::store(folder, values, run.options.no_start)?);
        }
        if let Some(platform) = platform.as_deref() {
            run.apply(platform, release)?;
        } else if run.spec.kind == Kind::Aws && !run.options.no_start {
            (run.options.log)("updating the CloudFormation stack; this takes several minutes");
            run.checks.push(format!("stack: complete, at {}", aws::apply(folder, &run.spec)?));
            if run.secrets.is_rotating() {
                (run.options.log)("waiting for an instance to apply the new tokens");
                aws::wait_for_tokens(folder, &run.spec, &run.secrets.tokens.of("admin")?.token)?;
            }
            run.confirm_tokens()?;
            if !run.spec.append_log.is_unused() {
                run.configure_append_log_on_aws()?;
            }
        } else if run.spec.append_log.is_pending() {
            (run.options.log)(
                "note: --appendonly and --appendfsync take effect in the next run without --no-start",
            );
        }
        if run.spec.kind == Kind::Terraform && run.options.rotate {
            (run.options.log)(
                "note: the new certificate and tokens take effect when you store secret.json in the secret manager",
            );
        }
        Ok(run)
    }

    /// Starts the nodes, rolls `release` out to them, starts the other services, and verifies everything.
    fn apply(&mut self, platform: &dyn Platform, release: Release) -> Result<(), Error> {
        let is_started = self.folder.is_started();
        let mut cluster = Cluster { run: self, platform };
        match cluster.start(is_started) {
            // The new release may be the fix for this error.
            Err(error) if is_started && release != cluster.run.spec.blue => {
                (cluster.run.options.log)(&error.to_string());
            }
            started => started?,
        }
        cluster.run.folder.mark_started()?;
        // The services are brought up to date even if the rollout fails.
        let upgraded = cluster.upgrade(release);
        upgraded.and(platform.complete(&self.spec))?;
        // Only now do all nodes have the new image and the larger volumes, which the log may need.
        if !self.spec.append_log.is_unused() {
            let mut cluster = Cluster { run: self, platform };
            cluster.configure_append_log()?;
        }
        (self.options.log)("checking the services");
        self.checks.extend(platform.verify(&self.spec, &self.secrets)?);
        Ok(())
    }

    fn configure_append_log_on_aws(&mut self) -> Result<(), Error> {
        let mut options = self.spec.append_log.clone();
        let outcome = options.apply(&aws::stack_id(self.folder, &self.spec)?, |assignments| {
            (self.options.log)("waiting for an instance to apply the settings of the append-only log");
            aws::send_log_settings(self.folder, &self.spec, assignments)
        });
        self.record_append_log(options, outcome)
    }

    /// Stores the options as [`LogOptions::apply`] has left them, and reports its outcome.
    pub(crate) fn record_append_log(
        &mut self,
        options: LogOptions,
        outcome: Result<Vec<&str>, Error>,
    ) -> Result<(), Error> {
        self.spec.append_log = options;
        self.write()?;
        let assignments = outcome.map_err(|error| {
            error.hint(
                "the append-only log was not configured: check that all nodes are up and that their image \
                 has the log, then run this command again with the same flags",
            )
        })?;
        if !assignments.is_empty() {
            self.checks.push(format!("cluster settings: {}", assignments.join(", ")));
        }
        Ok(())
    }

    /// Removes the cluster and its folder, or only the folder with `no_start`.
    ///
    /// # Errors
    /// Fails if the cluster cannot be removed. The folder is then kept.
    pub fn remove(folder: &Folder, mut spec: Spec, no_start: bool) -> Result<(), Error> {
        let _lock = folder.lock()?;
        match spec.kind {
            _ if no_start => {}
            Kind::Aws => aws::remove(folder, &spec)?,
            _ => find_platform(folder, &mut spec, &|_| ())?.map_or(Ok(()), |platform| platform.remove())?,
        }
        folder.remove("")
    }

    /// Writes the files that differ from the current spec and secrets.
    pub(crate) fn write(&mut self) -> Result<(), Error> {
        for file in render(&self.spec, &self.secrets)? {
            // Running programs read the token files, so these change only after the cluster has the new tokens.
            let is_premature = file.path.starts_with("tokens/")
                && self.secrets.is_rotating()
                && self.spec.kind != Kind::Terraform;
            if !is_premature && self.folder.write(&file)? {
                self.changed.insert(file.path);
            }
        }
        Ok(())
    }

    /// Records that the cluster has the current tokens, which ends a rotation.
    pub(crate) fn confirm_tokens(&mut self) -> Result<(), Error> {
        self.secrets.confirm_tokens();
        self.write()
    }
}

/// Loads or generates the secrets, and renews those that the options or the new spec require.
fn prepare_secrets(
    folder: &Folder,
    before: Option<&Spec>,
    spec: &Spec,
    options: &Options<'_>,
) -> Result<Secrets, Error> {
    let mint = options.mint;
    let mut secrets = match before {
        None => Secrets::generate(spec, mint)?,
        Some(before) => {
            let mut secrets = Secrets::load(folder, mint)?;
            let hosts = spec.certified_hosts();
            if options.rotate
                || before.hosts != spec.hosts
                || !mint.covers(&secrets.server.certificate, &hosts)
            {
                secrets.server = mint.member(&secrets.authority, hosts)?;
            }
            if options.rotate {
                // This program never learns whether a Terraform cluster has the last tokens. Its machines know which they have.
                if spec.kind == Kind::Terraform {
                    secrets.confirm_tokens();
                }
                secrets.rotate(mint, options.overlap)?;
            }
            if matches!(spec.kind, Kind::Aws | Kind::Terraform) {
                secrets.load_console_files(folder)?;
            }
            secrets
        }
    };
    let key = options.datadog_key.as_ref().map(Word::to_string).or(secrets.datadog_key.take());
    secrets.datadog_key = key.filter(|_| spec.monitoring == Monitoring::Datadog);
    // On Kubernetes, the cluster's own agent has the key.
    if spec.monitoring == Monitoring::Datadog
        && spec.kind != Kind::Kubernetes
        && secrets.datadog_key.is_none()
    {
        return Err(Error::Refused("--monitoring datadog requires --datadog-key-file".to_owned()));
    }
    Ok(secrets)
}
