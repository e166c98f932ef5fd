//! Runs the trainer for the demo cluster and records its decisions.
//!
//! In the live demo the trainer runs alongside the load and the nodes learn in the background. In a headless run both
//! advance after a fixed number of requests, so the same seed gives the same result.

use crate::{
    cluster::Observer,
    journal::{Journal, Severity},
};
use predis_cli_common::failure::Failure;
use predis_client::connect_admin;
use predis_ctl::members::open_members;
use predis_learn::{Step, Trainer, TrainerSettings};
use predis_model::document::{Draft, key_of_seed, short, sign};
use predis_policy::Model;
use predis_proto::admin::{
    AddModelRequest, UpdateTenantRequest, models_client::ModelsClient, tenants_client::TenantsClient,
};
use predis_types::{Clock, ManualClock};
use serde::Serialize;
use std::{
    sync::{Arc, mpsc::Sender},
    time::Duration,
};

/// After how many requests nodes learn, and after how many the trainer looks, where both are driven.
const LEARN_EVERY: u64 = 64;
const POLL_EVERY: u64 = 640;

/// How often it looks in the live demo, and when a bad model comes there.
const LIVE: Duration = Duration::from_millis(100);
const BAD_AFTER: Duration = Duration::from_secs(8);

/// How long nodes may take to go by what was agreed on.
const LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(5);

/// Something that the cluster has learned, or given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Learned {
    /// How many requests there had been.
    pub(crate) after_requests: u64,
    /// What was done: learn, keep_model, try, promote, refuse or roll_back.
    pub(crate) step: &'static str,
    /// The same in words.
    pub(crate) words: String,
}

impl Learned {
    /// Returns true if this step has decided a model's fate.
    pub(crate) fn is_verdict(&self) -> bool {
        matches!(self.step, "promote" | "refuse")
    }
}

/// The demo's trainer. The run is short, and shares its cores with the load: it pauses less, and latency says nothing.
pub(crate) fn trainer(observer: &dyn Observer, seed: u64, clock: Arc<dyn Clock>) -> Result<Trainer, Failure> {
    let settings = TrainerSettings { pause_ms: 20_000, checks_health: false, ..TrainerSettings::default() };
    Ok(Trainer::new(open_members(observer.admin_addr())?, key_of_seed(seed), clock, settings))
}

/// Notes what the trainer did after so many requests.
fn note(journal: &Journal, step: &Step, after_requests: u64) -> Learned {
    let (name, severity) = match step {
        Step::Train { .. } => ("learn", Severity::Plain),
        Step::KeepModel { .. } => ("keep_model", Severity::Plain),
        Step::StartExperiment { .. } => ("try", Severity::Plain),
        Step::Promote { .. } => ("promote", Severity::Good),
        Step::Reject { .. } => ("refuse", Severity::Bad),
        Step::RollBack { .. } => ("roll_back", Severity::Bad),
    };
    journal.note(severity, step.describe());
    Learned { after_requests, step: name, words: step.describe() }
}

/// A model that is wrong in everything: what comes back soon goes first.
pub(crate) fn sabotage(seed: u64) -> Result<String, Failure> {
    let draft = Draft { source: "sabotage".to_owned(), intervals: 1, ..Draft::default() };
    sign(&draft, &Model::wrong(), &key_of_seed(seed)).map_err(Failure::failed)
}

/// Makes a model known to the cluster, as anybody would who may.
async fn add(addr: &str, document: String, journal: &Journal) -> Result<(), Failure> {
    let channel = connect_admin(addr, None, None, LIMIT).await.map_err(Failure::failed)?;
    let request = AddModelRequest { tenant: String::new(), document, token: 0 };
    let added = ModelsClient::new(channel).add(request).await.map_err(Failure::failed)?.into_inner();
    journal.note(Severity::Bad, format!("submitted a deliberately bad model, {}", short(&added.id)));
    Ok(())
}

/// Makes the cluster compare models by hits. Miss costs are measured in real time, so they differ between runs with one seed.
async fn optimize_hits(addr: &str) -> Result<(), Failure> {
    let channel = connect_admin(addr, None, None, LIMIT).await.map_err(Failure::failed)?;
    let request = UpdateTenantRequest {
        name: "default".to_owned(),
        objective: Some("hits".to_owned()),
        ..UpdateTenantRequest::default()
    };
    TenantsClient::new(channel).update(request).await.map(drop).map_err(Failure::failed)
}

/// Trains beside the load for as long as that lasts; adds a bad model early, if there is one.
pub(crate) async fn beside(
    mut trainer: Trainer,
    addr: String,
    bad: Option<String>,
    journal: Arc<Journal>,
    requests: impl Fn() -> u64,
    learned: Sender<Learned>,
) {
    if let Some(document) = bad {
        tokio::time::sleep(BAD_AFTER).await;
        if let Err(failure) = add(&addr, document, &journal).await {
            journal.note(Severity::Bad, failure.to_string());
        }
    }
    loop {
        // While a node is missing it may not do its work; it tries again.
        for step in trainer.step().await.unwrap_or_default() {
            if learned.send(note(&journal, &step, requests())).is_err() {
                return;
            }
        }
        tokio::time::sleep(LIVE).await;
    }
}

/// The learning of a run that is driven by its requests.
pub(crate) struct Driven {
    trainer: Trainer,
    clock: Arc<ManualClock>,
    observer: Arc<dyn Observer>,
    journal: Arc<Journal>,
    /// What was done so far.
    pub(crate) learned: Vec<Learned>,
}

impl Driven {
    /// Creates the trainer, and stops the nodes from learning in the background.
    pub(crate) async fn start(
        observer: Arc<dyn Observer>,
        journal: Arc<Journal>,
        seed: u64,
    ) -> Result<Driven, Failure> {
        optimize_hits(&observer.admin_addr()).await?;
        let clock = Arc::new(ManualClock::new(0));
        let trainer = trainer(observer.as_ref(), seed, clock.clone())?.with_synchronous_searches();
        observer.drive_learning();
        observer.learn();
        Ok(Driven { trainer, clock, observer, journal, learned: Vec::new() })
    }

    /// Somebody adds a bad model.
    pub(crate) async fn sabotage(&mut self, document: String) -> Result<(), Failure> {
        add(&self.observer.admin_addr(), document, &self.journal).await?;
        self.settle().await;
        Ok(())
    }

    /// After a request; `requests` is how many there have been, `time_ms` when the last one was made.
    pub(crate) async fn after(&mut self, requests: u64, time_ms: u64) -> Result<(), Failure> {
        if requests.is_multiple_of(LEARN_EVERY) {
            self.observer.learn();
        }
        if !requests.is_multiple_of(POLL_EVERY) {
            return Ok(());
        }
        self.clock.advance_ms(time_ms.saturating_sub(self.clock.wall_ms()));
        let steps = self.step_trainer().await?;
        self.learned.extend(steps.iter().map(|step| note(&self.journal, step, requests)));
        if !steps.is_empty() {
            self.settle().await;
        }
        Ok(())
    }

    /// Has the trainer look, as soon as the cluster can answer.
    async fn step_trainer(&mut self) -> Result<Vec<Step>, Failure> {
        let asked = tokio::time::timeout(LIMIT, async {
            loop {
                match self.trainer.step().await {
                    Ok(steps) => return steps,
                    Err(_) => tokio::time::sleep(PAUSE).await,
                }
            }
        });
        asked
            .await
            .map_err(|_| Failure::failed(anyhow::anyhow!("the trainer timed out waiting for the cluster")))
    }

    /// Waits until all nodes go by what was agreed on.
    pub(crate) async fn settle(&self) {
        let settled = async {
            while !self.observer.models_are_applied() {
                tokio::time::sleep(PAUSE).await;
            }
        };
        // Otherwise it happens a little later.
        let _ = tokio::time::timeout(LIMIT, settled).await;
    }
}
