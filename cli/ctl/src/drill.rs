//! `predis drill`: exercises that show a safety mechanism at work on a live cluster.
//!
//! `predis drill rollback` sends real traffic to a tenant of its own, and submits a model. Everything else is done by the
//! cluster's trainer, which knows nothing about the drill. `predis_learn::drill` has the workloads and the model.

mod narration;
mod progress;
mod sandbox;
mod traffic;

use crate::{
    AskArgs,
    answer::Answer,
    session::Session,
    time::{now_ms, parse_duration},
};
use anyhow::anyhow;
use clap::{Args, Subcommand};
use narration::{Narration, Stage};
use predis_cli_common::{failure::Failure, key_file::KeyArgs, logging, output, stop::Signals};
use predis_learn::drill::{self, Workload};
use predis_model::document::{Document, Draft, short, sign};
use predis_proto::admin::{
    AddModelRequest, GetConfigRequest, ListExperimentsRequest, ListModelsRequest, ModelStatus,
    config_client::ConfigClient, models_client::ModelsClient,
};
use progress::{Observation, Outages};
use sandbox::Sandbox;
use std::time::{Duration, Instant};
use tonic::{Response, Status};
use traffic::Traffic;

/// The metadata version from which nodes accept a frozen model.
const MIN_METADATA_VERSION: u32 = 7;

/// The cluster setting that lists the keys whose models are accepted.
const MODEL_SIGNERS: &str = "model-signers";

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between two lines about a test that is still running.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

/// How long the trainer may take to publish its last figures after the rollback.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of reads over which the real hit ratio is measured.
const MEASURED_READS: u64 = drill::JOB_GAP_READS;

const EXAMPLES: &str = "\
Examples:
  # Against the cluster of `predis up`
  predis drill rollback --addr 127.0.0.1:7201

  # Against a deployment, with the variables of its ONBOARDING.md
  predis drill rollback --key trainer/signing.key";

/// Show a safety mechanism at work on a live cluster.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum DrillCommand {
    /// Provoke an automatic rollback: a model passes its A/B test, then loses hits, and the trainer takes it back.
    ///
    /// The drill sends 200 reads per second to a small tenant of its own for about five minutes, and touches no other keys.
    /// It submits a model that is better on this traffic but cannot adapt. Once the cluster's trainer has promoted the
    /// model, the drill changes the traffic. It needs the admin role, a running trainer, and a key that the cluster setting
    /// model-signers accepts.
    #[command(after_help = EXAMPLES)]
    Rollback(RollbackArgs),
}

/// The arguments of `predis drill rollback`.
#[derive(Debug, Args)]
pub struct RollbackArgs {
    #[command(flatten)]
    cluster: AskArgs,
    #[command(flatten)]
    key: KeyArgs,
    /// The name of the tenant and of the user that the drill creates. The tenant of an earlier drill is replaced.
    #[arg(long, value_name = "NAME", default_value = "rollback-drill")]
    tenant: String,
    /// Fail if the model has not been rolled back after this time.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    timeout: Duration,
}

/// Runs `predis drill`.
///
/// # Errors
/// Fails if the cluster cannot run the drill, if the trainer does not promote the model and roll it back in time, or if the
/// drill is interrupted.
pub fn run(command: &DrillCommand) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    let DrillCommand::Rollback(args) = command;
    args.cluster.ask(async |session| rollback(session, args).await.map(Some))
}

async fn rollback(session: &Session, args: &RollbackArgs) -> Result<Answer, Failure> {
    check_cluster(session).await?;
    let document = signed_model(session, &args.key).await?;

    // From here on there is something to clean up, so a signal must not kill the process.
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let sandbox = Sandbox::create(session, &args.tenant, args.timeout).await?;
    let mut drill =
        Drill { session, sandbox: &sandbox, narration: Narration::new(session.json), model: None };
    let result = tokio::select! {
        result = drill.perform(document) => result,
        () = tokio::time::sleep(args.timeout) => Err(drill.timed_out(args.timeout)),
        signal = signals.next() => {
            output::say(format_args!("{signal}: removing tenant {}", args.tenant));
            sandbox.remove().await?;
            return Err(Failure::failed(anyhow!("the drill was interrupted, and has removed its tenant")));
        }
    };
    // Removing a tenant removes its models, which are the evidence of a success and explain a failure.
    let cleanup = if drill.model.is_some() { sandbox.retire().await } else { sandbox.remove().await };
    if let (Err(_), Err(failure)) = (&result, &cleanup) {
        output::say(format_args!("warning: {failure}"));
    }
    let last = result?;
    cleanup?;
    Ok(drill.narration.finish(&args.tenant, &last))
}

/// Makes an admin call with a timeout.
async fn call<T>(
    session: &Session,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(result) => result.map(Response::into_inner).map_err(|status| session.failure(&status)),
        Err(_) => {
            Err(Failure::failed(anyhow!("{} did not reply within {CALL_TIMEOUT:?}", session.target.addr)))
        }
    }
}

/// Fails unless the cluster can store the drill's model, and has a trainer to test it.
async fn check_cluster(session: &Session) -> Result<(), Failure> {
    let version = session.status(false).await?.metadata_version;
    if version < MIN_METADATA_VERSION {
        return Err(Failure::failed(anyhow!(
            "the drill needs metadata version {MIN_METADATA_VERSION}, but the cluster has {version}: upgrade all nodes first"
        )));
    }
    let mut models = ModelsClient::new(session.channel.clone());
    if !call(session, models.experiments(ListExperimentsRequest::default())).await?.has_trainer {
        return Err(Failure::failed(anyhow!(
            "no trainer is running, so nothing would test the model or roll it back: start `predis trainer`"
        )));
    }
    Ok(())
}

/// Trains the drill's model and signs it. Fails if the cluster would not accept the signature.
async fn signed_model(session: &Session, key: &KeyArgs) -> Result<String, Failure> {
    let (model, draft) = drill::train();
    // The date gives each drill's model an id of its own.
    let document =
        sign(&Draft { made_at_ms: now_ms(), ..draft }, &model, &key.read()?).map_err(Failure::usage)?;
    let signer = Document::read(&document).map_err(Failure::failed)?.signer;
    let settings =
        call(session, ConfigClient::new(session.channel.clone()).get(GetConfigRequest {})).await?.settings;
    let accepts = |signers: &str| signers == "any" || signers.split(',').any(|known| known.trim() == signer);
    if settings.iter().any(|setting| setting.name == MODEL_SIGNERS && !accepts(&setting.value)) {
        return Err(Failure::usage(anyhow!(
            "the cluster setting {MODEL_SIGNERS} does not list the signing key {signer}: pass the trainer's key with \
             --key, which is trainer/signing.key in a deployment's folder"
        )));
    }
    Ok(document)
}

/// One run of the rollback drill.
struct Drill<'a> {
    session: &'a Session,
    sandbox: &'a Sandbox<'a>,
    narration: Narration,
    /// The latest state of the model, once it has been submitted.
    model: Option<Observation>,
}

impl Drill<'_> {
    /// Sends the traffic while it follows the model. Returns the model's final state.
    async fn perform(&mut self, document: String) -> Result<Observation, Failure> {
        let traffic = Traffic::new(self.sandbox.connect().await?);
        tokio::select! {
            failure = traffic.send() => Err(failure),
            result = self.follow(&traffic, document) => result,
        }
    }

    async fn follow(&mut self, traffic: &Traffic, document: String) -> Result<Observation, Failure> {
        self.narration.step(Stage::Traffic, narration::traffic(self.sandbox.name()), None);
        // No key is read for the second time yet.
        traffic.measure(MEASURED_READS).await;
        let hit_ratio = traffic.measure(MEASURED_READS).await;
        let id = self.submit(document).await?;
        self.narration.step(Stage::Submitted, narration::submitted(&id, hit_ratio), Some(hit_ratio));

        let model = self.wait_for(&id, ModelStatus::Trial).await?;
        self.narration.step(Stage::Experiment, narration::experiment(&model), None);

        let model = self.wait_for(&id, ModelStatus::Production).await?;
        self.narration.step(Stage::Promoted, narration::promoted(&model), None);
        let hit_ratio = traffic.measure(MEASURED_READS).await;

        traffic.switch_to(Workload::Catalog);
        self.narration.step(Stage::TrafficChanged, narration::traffic_changed(hit_ratio), Some(hit_ratio));
        let before = traffic.counts();
        self.wait_for(&id, ModelStatus::RolledBack).await?;
        let hit_ratio = traffic.counts().hit_ratio_since(before);
        let model = self.final_evidence(&id).await?;
        self.narration.step(Stage::RolledBack, narration::rolled_back(&model, hit_ratio), Some(hit_ratio));

        // The cache first has to replace the keys that the model kept.
        traffic.measure(MEASURED_READS).await;
        let hit_ratio = traffic.measure(MEASURED_READS).await;
        self.narration.step(Stage::Recovered, narration::recovered(hit_ratio), Some(hit_ratio));
        Ok(model)
    }

    async fn submit(&self, document: String) -> Result<String, Failure> {
        let request = AddModelRequest { tenant: self.sandbox.name().to_owned(), document, token: 0 };
        Ok(call(self.session, ModelsClient::new(self.session.channel.clone()).add(request)).await?.id)
    }

    async fn observe(&self, id: &str) -> Result<Observation, Failure> {
        let mut client = ModelsClient::new(self.session.channel.clone());
        let models = call(self.session, client.list(ListModelsRequest {})).await?.models;
        let reports = call(self.session, client.experiments(ListExperimentsRequest::default())).await?;
        let model = models.into_iter().find(|model| model.id == id);
        let model =
            model.ok_or_else(|| Failure::failed(anyhow!("the cluster no longer has model {}", short(id))))?;
        Ok(Observation::new(model, &reports))
    }

    /// Polls until the model has reached `status`, and narrates the figures meanwhile.
    async fn wait_for(&mut self, id: &str, status: ModelStatus) -> Result<Observation, Failure> {
        let mut outages = Outages::default();
        let mut narrated_at = Instant::now();
        loop {
            let observed = self.observe(id).await;
            if let Some(model) = outages.tolerate(observed, Instant::now())? {
                self.model = Some(model.clone());
                if model.has_reached(status)? {
                    return Ok(model);
                }
                if narrated_at.elapsed() >= PROGRESS_INTERVAL {
                    narrated_at = Instant::now();
                    self.narration.progress(&model.describe());
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the trainer's last figures on the probation. Fails if the rollback was not due to them.
    async fn final_evidence(&self, id: &str) -> Result<Observation, Failure> {
        let deadline = Instant::now() + EVIDENCE_TIMEOUT;
        loop {
            let model = self.observe(id).await?;
            if model.has_significant_loss() {
                return Ok(model);
            }
            if Instant::now() >= deadline {
                return Err(model.unexpected_end());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn timed_out(&self, timeout: Duration) -> Failure {
        let state = self.model.as_ref().map_or("the model has not been submitted yet".to_owned(), |model| {
            format!(
                "model {} has the status {}; {}",
                short(&model.model.id),
                model.model.status,
                model.describe()
            )
        });
        Failure::failed(anyhow!("no rollback within the --timeout of {} s: {state}", timeout.as_secs()))
    }
}
