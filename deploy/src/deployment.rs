//! Brings a deployment from what it is to what it is to be. The files say each step before it is taken, so a run that
//! was cut short is completed by the next.

use crate::{
    aws,
    error::Error,
    folder::Folder,
    platform::{Docker, Kubernetes, Platform},
    render::render,
    secrets::{Mint, Secrets},
    spec::{Kind, Monitoring, Spec, Word},
    upgrade::Cluster,
};
use std::{collections::BTreeSet, time::Duration};

/// Is there once the cluster has passed its checks: from then on it holds keys, and changes by rollouts.
const STARTED: &str = "started";

/// How a run goes.
pub struct Options<'a> {
    /// Whether only the files are written.
    pub no_start: bool,
    /// Whether the secrets are renewed.
    pub rotate: bool,
    /// For how long tokens work that were replaced.
    pub overlap: Duration,
    /// A new key for Datadog.
    pub datadog_key: Option<Word>,
    /// Of a rollout: percent a step, the time of each, and the gate.
    pub pace: (u32, Duration, f64),
    /// Draws secrets.
    pub mint: &'a dyn Mint,
    /// Hears what is being done.
    pub say: &'a dyn Fn(&str),
}

/// A run on one folder.
pub struct Deployment<'a> {
    pub(crate) folder: &'a Folder,
    pub(crate) options: Options<'a>,
    pub(crate) spec: Spec,
    pub(crate) secrets: Secrets,
    /// The files that were written.
    pub changed: BTreeSet<String>,
    /// What was checked, and held.
    pub checks: Vec<String>,
}

fn platform<'f>(folder: &'f Folder, spec: &mut Spec) -> Result<Option<Box<dyn Platform + 'f>>, Error> {
    Ok(match spec.kind {
        Kind::Docker => Some(Box::new(Docker::find(folder, spec)?)),
        Kind::Kubernetes => Some(Box::new(Kubernetes::find(folder, spec)?)),
        Kind::Aws | Kind::Terraform => None,
    })
}

impl<'a> Deployment<'a> {
    /// Writes, starts, upgrades and checks, as far as something differs.
    ///
    /// # Errors
    /// What is in the way. A release that fails its rollout leaves the one before.
    pub fn run(folder: &'a Folder, wanted: Spec, options: Options<'a>) -> Result<Deployment<'a>, Error> {
        if wanted.kind == Kind::Aws {
            aws::check(&wanted)?;
        }
        let _lock = folder.lock()?;
        let before = folder.spec()?;
        let secrets = secrets(folder, before.as_ref(), &wanted, &options)?;
        let (release, mut spec, is_started) = (wanted.blue.clone(), wanted, folder.path(STARTED).exists());
        if let Some(before) = before.filter(|_| is_started) {
            if options.no_start && before.blue != release {
                return Err(Error::Refused(
                    "changing the image, resources or settings of running nodes requires a rollout: \
                     omit --no-start"
                        .to_owned(),
                ));
            }
            (spec.blue, spec.green) = (before.blue, before.green);
        }
        let platform = if options.no_start { None } else { platform(folder, &mut spec)? };
        let mut run =
            Deployment { folder, options, spec, secrets, changed: BTreeSet::new(), checks: Vec::new() };
        run.write()?;
        if let Some(platform) = platform.as_deref() {
            let mut cluster = Cluster { run: &mut run, platform };
            match cluster.start(is_started) {
                // The other release may be the cure.
                Err(error) if is_started && release != cluster.run.spec.blue => {
                    (cluster.run.options.say)(&error.to_string())
                }
                started => started?,
            }
            folder.lend(STARTED)?;
            let upgraded = cluster.upgrade(release);
            upgraded.and(platform.complete(&run.spec))?;
        } else if run.spec.kind == Kind::Aws && !run.options.no_start {
            (run.options.say)("updating the CloudFormation stack; this takes several minutes");
            run.checks.push(format!("stack: complete, at {}", aws::apply(folder, &run.spec)?));
            run.end_rotation()?;
        }
        Ok(run)
    }

    /// Removes the cluster and its folder; with `no_start` only the folder.
    ///
    /// # Errors
    /// What is in the way; then the folder stays.
    pub fn remove(folder: &Folder, mut spec: Spec, no_start: bool) -> Result<(), Error> {
        let _lock = folder.lock()?;
        match spec.kind {
            _ if no_start => {}
            Kind::Aws => aws::remove(folder, &spec)?,
            _ => platform(folder, &mut spec)?.map_or(Ok(()), |platform| platform.remove())?,
        }
        folder.remove("")
    }

    pub(crate) fn write(&mut self) -> Result<(), Error> {
        for file in render(&self.spec, &self.secrets)? {
            // Programs read these files as they connect: they get a token only once the cluster has it.
            let is_early = file.path.starts_with("tokens/") && self.secrets.is_rotating();
            if !is_early && self.folder.write(&file)? {
                self.changed.insert(file.path);
            }
        }
        Ok(())
    }

    /// The cluster has the new tokens.
    pub(crate) fn end_rotation(&mut self) -> Result<(), Error> {
        self.secrets.tokens.0.values_mut().for_each(|user| user.previous = None);
        self.write()
    }
}

fn secrets(
    folder: &Folder,
    before: Option<&Spec>,
    spec: &Spec,
    options: &Options<'_>,
) -> Result<Secrets, Error> {
    if options.rotate && spec.kind == Kind::Terraform {
        return Err(Error::Refused(
            "--rotate is not supported for Terraform deployments: use predis ctl users rotate".to_owned(),
        ));
    }
    let mut secrets =
        if before.is_some() { Secrets::read(folder)? } else { Secrets::draw(spec, options.mint)? };
    if before.is_some_and(|before| options.rotate || before.hosts != spec.hosts) {
        secrets.server = options.mint.member(&secrets.authority, spec.certified_hosts())?;
    }
    if before.is_some() && options.rotate {
        secrets.rotate(options.mint)?;
    }
    let key = options.datadog_key.as_ref().map(Word::to_string).or(secrets.datadog_key.take());
    secrets.datadog_key = key.filter(|_| spec.monitoring == Monitoring::Datadog);
    // On Kubernetes the cluster's own agent has the key.
    if spec.monitoring == Monitoring::Datadog
        && spec.kind != Kind::Kubernetes
        && secrets.datadog_key.is_none()
    {
        return Err(Error::Refused("--monitoring datadog requires --datadog-key-file".to_owned()));
    }
    Ok(secrets)
}
