//! Builds a tenant's next candidate: fetches the nodes' traffic samples, and searches them for the best model.
//!
//! ```text
//!   summaries of all nodes --enough traffic?--> samples of up to four nodes --> search, on a thread --> a model
//!                                               access logs, if there are any ----^
//! ```
//! Without a replay, nothing shows that a model is better. The trainer then submits none, but an operator who asks for one gets
//! the nodes' merged statistics.

mod archive;
mod history;
mod samples;
mod searches;

use std::fmt;

use futures_util::future::BoxFuture;
use predis_model::Draft;
use predis_model::search::{Outcome, Ranking, Readiness, Row, Wait};
use predis_policy::Model;
use predis_proto::admin::{self, ListModelsRequest, ModelStatus, SearchReport, SearchRow};
use serde::Serialize;
use tokio::sync::oneshot;

use crate::members::{Nodes, reply_to};
use crate::merging::merge_training_stats;
use crate::{LearnError, Occasion, TrainerSettings};
use archive::Archive;
pub(crate) use history::AccessLogs;
use samples::Survey;
pub(crate) use searches::Searches;

/// Why no traffic could be replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NoReplay {
    /// A node does not have the `Models.Sample` method.
    OlderRelease,
    /// No node has a sample.
    NoSample,
    /// The samples are too short.
    TooLittleTraffic,
}

impl fmt::Display for NoReplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NoReplay::OlderRelease => "a node runs an older release, which keeps no traffic sample",
            NoReplay::NoSample => "no node has a traffic sample, because the cache has not been full",
            NoReplay::TooLittleTraffic => "the nodes have sampled too few reads of the present workload",
        })
    }
}

/// A candidate that is ready to be signed.
#[derive(Clone, Debug)]
pub struct Trained {
    /// The model.
    pub model: Model,
    /// Its origin, without a date.
    pub draft: Draft,
    /// What it was compared with, or why nothing was compared.
    pub replay: Result<Ranking, NoReplay>,
}

impl Trained {
    fn from_search(tenant: &str, occasion: Occasion, models: &[admin::Model], outcome: Outcome) -> Trained {
        let Outcome { model, intervals, ranking } = outcome;
        let parent =
            models.iter().find(|model| model.tenant == tenant && model.status() == ModelStatus::Production);
        let occasion = if occasion == Occasion::Drift { ", after a drift" } else { "" };
        let draft = Draft {
            source: format!("tenant {tenant}{occasion}: {}", ranking.summary()),
            made_at_ms: 0,
            intervals,
            parent: parent.map(|parent| parent.id.clone()),
        };
        Trained { model, draft, replay: Ok(ranking) }
    }

    async fn from_statistics(nodes: &Nodes, tenant: &str, reason: NoReplay) -> Result<Trained, LearnError> {
        let (model, draft) = merge_training_stats(nodes, tenant).await?;
        Ok(Trained { model, draft, replay: Err(reason) })
    }
}

/// What a search of the trainer has found: the best trained candidate, or why there is none.
#[derive(Clone, Debug)]
pub(crate) struct Finding(Result<Trained, NoReplay>);

impl Finding {
    fn replay(&self) -> Result<&Ranking, &NoReplay> {
        self.0.as_ref().and_then(|trained| trained.replay.as_ref())
    }

    /// Returns the candidate if it is better than what the nodes do without it.
    pub(crate) fn better_model(&self) -> Option<&Trained> {
        self.0.as_ref().ok().filter(|_| self.replay().is_ok_and(|ranking| ranking.is_better))
    }

    /// Says how the best candidate did, or why nothing was compared.
    pub(crate) fn summary(&self) -> String {
        match self.replay() {
            Ok(ranking) => format!("the best trained candidate was {}", ranking.summary()),
            Err(reason) => reason.to_string(),
        }
    }

    /// Returns the report for operators. `model_id` is empty if nothing was submitted.
    pub(crate) fn report(&self, tenant: &str, model_id: String, at_ms: u64) -> SearchReport {
        let row = |row: &Row| SearchRow {
            name: row.name.clone(),
            hit_ratio: row.hit_ratio,
            origin_ms: row.origin_ms,
            is_winner: row.is_winner,
        };
        let rows = self.replay().iter().flat_map(|ranking| &ranking.rows).map(row).collect();
        SearchReport { tenant: tenant.to_owned(), at_ms, model_id, summary: self.summary(), rows }
    }

    /// Logs what was compared.
    pub(crate) fn log(&self, tenant: &str) {
        let Ok(ranking @ Ranking { nodes, reads, rows, .. }) = self.replay() else { return };
        let plural = if *nodes == 1 { "" } else { "s" };
        tracing::info!("tenant {tenant}: replayed {reads} reads from {nodes} node{plural}");
        for (rank, row) in (1..).zip(rows) {
            let origin_time = row.origin_ms.map(|ms| format!(", {ms:.3} ms a read"));
            tracing::info!(
                "tenant {tenant}: {rank:>2}. hit ratio {:.2}%{} ({}) {}{}",
                100.0 * row.hit_ratio,
                origin_time.unwrap_or_default(),
                ranking.difference(row),
                row.name,
                if row.is_winner && ranking.is_better { ", submitted" } else { "" }
            );
        }
    }
}

/// Runs `work` on a detached thread. A runtime would wait for a blocking task when it shuts down.
async fn on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let (sender, receiver) = oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || drop(sender.send(work()))).map_err(|error| error.to_string())?;
    receiver.await.map_err(|_| "its thread has panicked".to_owned())
}

/// Builds a candidate from the traffic that the nodes have sampled so far. Unlike the trainer, it does not wait for more,
/// returns a model even if that is not better, and knows only the earlier models whose documents are in the cluster metadata.
///
/// # Errors
/// See [`LearnError`].
pub fn train_now<'a>(nodes: &'a Nodes, tenant: &'a str) -> BoxFuture<'a, Result<Trained, LearnError>> {
    Box::pin(async move {
        let Some(survey) = Survey::take(nodes.clients(), tenant).await? else {
            return Trained::from_statistics(nodes, tenant, NoReplay::OlderRelease).await;
        };
        let windows = match Wait::default().poll(&survey.summaries) {
            Readiness::Ready(windows) => windows,
            Readiness::NoSample => return Trained::from_statistics(nodes, tenant, NoReplay::NoSample).await,
            Readiness::Collecting => {
                return Trained::from_statistics(nodes, tenant, NoReplay::TooLittleTraffic).await;
            }
        };
        let models = reply_to(nodes.first.clone().list(ListModelsRequest {})).await?.models;
        let mut archive = Archive::default();
        archive.update(&models);
        let earlier = archive.models_of(tenant, &survey.trusted_signers);
        match survey.search(windows, earlier, None, None, TrainerSettings::default().min_gain).await? {
            Some(outcome) => Ok(Trained::from_search(tenant, Occasion::Schedule, &models, outcome)),
            None => Trained::from_statistics(nodes, tenant, NoReplay::TooLittleTraffic).await,
        }
    })
}
