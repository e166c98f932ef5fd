//! Creates, updates and deletes a CloudFormation stack with the `aws` command.
//!
//! The instances are in private subnets, so each verifies itself before it signals success to the stack.

use crate::{error::Error, folder::Folder, spec::Spec, tool::Tool};
use predis_types::TokenDigest;
use std::{
    thread,
    time::{Duration, Instant},
};

/// The stack's parameters that have no default.
const REQUIRED_PARAMETERS: [&str; 3] = ["VpcId", "SubnetIds", "ClientCidr"];

/// How long the instances may take to apply a new secret, or the settings of the append-only log. Each polls once a minute.
const APPLY_TIMEOUT: Duration = Duration::from_secs(180);

const POLL_INTERVAL: Duration = Duration::from_secs(5);

fn aws(folder: &Folder, spec: &Spec, line: &str) -> Result<String, Error> {
    let region = spec
        .region
        .as_ref()
        .ok_or_else(|| Error::Refused("an AWS deployment requires --region".to_owned()))?;
    Tool::new(folder, "aws", &format!("{line} --region {region} --output text"))
        .run()
        .map(|output| output.trim().to_owned())
}

/// Turns the error for a missing resource into `None`.
fn found(reply: Result<String, Error>) -> Result<Option<String>, Error> {
    match reply {
        Err(error)
            if ["NotFound", "does not exist"].iter().any(|words| error.to_string().contains(words)) =>
        {
            Ok(None)
        }
        reply => reply.map(Some),
    }
}

/// Fails if a flag that AWS requires is missing.
pub(crate) fn check(spec: &Spec) -> Result<(), Error> {
    // Beyond these sizes, the template has no default instance type.
    let is_large = spec.blue.memory_mib > 380 << 10 || spec.blue.device_memory_mib() > 42 << 10;
    let missing = REQUIRED_PARAMETERS
        .iter()
        .chain(is_large.then_some(&"InstanceType"))
        .filter(|name| spec.parameters.keys().all(|given| given.to_string() != **name));
    let mut missing: Vec<String> = missing.map(|name| format!("--parameter {name}=...")).collect();
    missing.extend(spec.region.is_none().then(|| "--region".to_owned()));
    missing
        .extend((!spec.blue.image.to_string().contains('/')).then(|| "an --image in a registry".to_owned()));
    if missing.is_empty() {
        Ok(())
    } else {
        Err(Error::Refused(format!("an AWS deployment requires {}", missing.join(", "))))
    }
}

/// Creates or updates the secret and the stack. Returns the address that clients connect to.
pub(crate) fn apply(folder: &Folder, spec: &Spec) -> Result<String, Error> {
    let (name, aws) = (spec.name(), |line: String| aws(folder, spec, &line));
    let secret = "--secret-string file://secret.json --query ARN";
    let arn = aws(
        match found(aws(format!("secretsmanager get-secret-value --secret-id {name} --query SecretString")))?
        {
            None => format!("secretsmanager create-secret --name {name} {secret}"),
            Some(stored) if stored == folder.read("secret.json")?.trim() => {
                format!("secretsmanager describe-secret --secret-id {name} --query ARN")
            }
            Some(_) => format!("secretsmanager put-secret-value --secret-id {name} {secret}"),
        },
    )?;
    // A failed first attempt leaves a stack that cannot be updated, and the name of a bootstrap node that is gone.
    let status = found(aws(format!(
        "cloudformation describe-stacks --stack-name {name} --query Stacks[0].StackStatus"
    )))?;
    if status.is_none_or(|status| status == "ROLLBACK_COMPLETE") {
        remove_stack(folder, spec)?;
    }
    let parameters: String = spec.parameters.iter().map(|(name, value)| format!(" {name}={value}")).collect();
    aws(format!(
        "cloudformation deploy --stack-name {name} --template-file cloudformation.yaml --capabilities CAPABILITY_IAM \
         --no-fail-on-empty-changeset --parameter-overrides SecretArn={arn}{parameters}"
    ))?;
    aws(format!(
        "cloudformation describe-stacks --stack-name {name} --query Stacks[0].Outputs[?OutputKey=='Endpoint'].OutputValue"
    ))
}

/// Returns the stack's ID, which differs from that of an earlier stack of the same name.
pub(crate) fn stack_id(folder: &Folder, spec: &Spec) -> Result<String, Error> {
    let line =
        format!("cloudformation describe-stacks --stack-name {} --query Stacks[0].StackId", spec.name());
    aws(folder, spec, &line)
}

/// Passes `NAME=VALUE` assignments to `cloud/append-log.sh` on the instances, and waits until one has applied them.
pub(crate) fn send_log_settings(folder: &Folder, spec: &Spec, assignments: &[&str]) -> Result<(), Error> {
    let ssm =
        |line: &str| aws(folder, spec, &format!("ssm {line} --name /predis/{}/append-log", spec.name()));
    ssm(&format!("put-parameter --type String --overwrite --value {}", assignments.join(",")))?;
    if wait_until(|| Ok(found(ssm("get-parameter"))?.is_none()))? {
        return Ok(());
    }
    // A request that was reported as failed must not take effect later.
    found(ssm("delete-parameter"))?;
    Err(Error::Failed("no instance applied the settings: see journalctl --unit predis-append-log".to_owned()))
}

/// Waits until `cloud/auto-scaling.sh` on an instance reports that the cluster accepts this admin token.
pub(crate) fn wait_for_tokens(folder: &Folder, spec: &Spec, admin_token: &str) -> Result<(), Error> {
    let digest = TokenDigest::of(admin_token.as_bytes()).to_string();
    let line = format!("ssm get-parameter --name /predis/{}/tokens --query Parameter.Value", spec.name());
    if wait_until(|| Ok(found(aws(folder, spec, &line))?.as_ref() == Some(&digest)))? {
        return Ok(());
    }
    Err(Error::Failed(
        "no instance applied the new tokens: see journalctl --unit predis-maintain, and run this command again".to_owned(),
    ))
}

/// Returns false if the instances have not done it in time.
fn wait_until(is_done: impl Fn() -> Result<bool, Error>) -> Result<bool, Error> {
    let began = Instant::now();
    while began.elapsed() < APPLY_TIMEOUT {
        thread::sleep(POLL_INTERVAL);
        if is_done()? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn remove_stack(folder: &Folder, spec: &Spec) -> Result<(), Error> {
    let (name, aws) = (spec.name(), |line: String| found(aws(folder, spec, &line)).map(drop));
    aws(format!("cloudformation delete-stack --stack-name {name}"))?;
    aws(format!("cloudformation wait stack-delete-complete --stack-name {name}"))?;
    if !spec.append_log.is_unused() {
        aws(format!("ssm delete-parameter --name /predis/{name}/append-log"))?;
    }
    aws(format!("ssm delete-parameter --name /predis/{name}/tokens"))?;
    aws(format!("ssm delete-parameter --name /predis/{name}/founder"))
}

/// Deletes the stack and its secret.
pub(crate) fn remove(folder: &Folder, spec: &Spec) -> Result<(), Error> {
    remove_stack(folder, spec)?;
    found(aws(
        folder,
        spec,
        &format!("secretsmanager delete-secret --secret-id {} --force-delete-without-recovery", spec.name()),
    ))
    .map(drop)
}
