//! Tracks the trainer's searches across its steps.
//!
//! A search takes seconds, and the wait for enough traffic can take hours. Each step only polls them, so the trainer goes
//! on renewing its lease and watching its experiments. One search runs at a time.

use std::collections::BTreeMap;

use predis_model::search::{Outcome, Readiness, Wait, min_gain_on};
use tokio::task::JoinHandle;

use super::archive::Archive;
use super::samples::Survey;
use super::{AccessLogs, Finding, NoReplay, Trained};
use crate::members::Nodes;
use crate::metrics::TrainerMetrics;
use crate::plan::{Occasion, Snapshot, Step};
use crate::{LearnError, Throttle};

/// The pause after a search that has failed or found too few reads. Each attempt transfers megabytes.
const RETRY_MS: u64 = 60_000;

/// How long the trainer tries to submit a candidate before it searches again.
const CANDIDATE_LIFETIME_MS: u64 = 600_000;

/// A running search. Dropping it discards the result.
struct Task(JoinHandle<Result<Option<Outcome>, LearnError>>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// How far the retraining of a tenant has come.
enum Progress {
    Collecting(Wait),
    Searching(Task),
    /// The finding is kept until the cluster has accepted its candidate.
    Found {
        finding: Box<Finding>,
        expires_at_ms: u64,
    },
    Paused {
        until_ms: u64,
    },
}

/// The retraining of all tenants that are due for it.
#[derive(Default)]
pub(crate) struct Searches {
    tenants: BTreeMap<String, Progress>,
    archive: Archive,
    /// The limits on searches that share a process with a server.
    pub(crate) throttle: Option<Throttle>,
    /// The source of the historical share of the training data.
    pub(crate) access_logs: Option<AccessLogs>,
    /// Whether [`Searches::poll`] waits for the result of a search that it starts.
    pub(crate) is_synchronous: bool,
}

impl Searches {
    /// Remembers the cluster's models, and forgets the progress that is outdated or that `steps` no longer ask for.
    pub(crate) fn update(&mut self, snapshot: &Snapshot, steps: &[Step]) {
        self.archive.update(&snapshot.models);
        self.tenants.retain(|name, progress| {
            let is_due =
                steps.iter().any(|step| matches!(step, Step::Train { tenant, .. } if tenant == name));
            match progress {
                Progress::Found { expires_at_ms: end_ms, .. } | Progress::Paused { until_ms: end_ms } => {
                    is_due && snapshot.at_ms < *end_ms
                }
                Progress::Collecting(_) | Progress::Searching(_) => is_due,
            }
        });
    }

    /// Forgets a tenant's finding, which has been acted on.
    pub(crate) fn finish(&mut self, tenant: &str) {
        self.tenants.remove(tenant);
    }

    /// Advances the retraining of a tenant, and returns its finding once there is one.
    pub(crate) async fn poll(
        &mut self,
        nodes: &Nodes,
        snapshot: &Snapshot,
        tenant: &str,
        occasion: Occasion,
        min_gain: f64,
        metrics: &TrainerMetrics,
    ) -> Result<Option<Finding>, LearnError> {
        let is_busy = self.tenants.values().any(|progress| matches!(progress, Progress::Searching(_)))
            || self.throttle.as_ref().is_some_and(Throttle::is_resting);
        let wait = || if occasion == Occasion::FirstModel { Wait::early() } else { Wait::default() };
        let progress = self.tenants.entry(tenant.to_owned()).or_insert_with(|| Progress::Collecting(wait()));
        let waits_for_traffic = occasion != Occasion::Schedule;

        if !is_busy && let Progress::Collecting(wait) = progress {
            // A node that has just failed to reply would cost each tenant another timeout.
            let has_replied = |node: &u64| snapshot.nodes.get(node).is_some_and(Option::is_some);
            let clients: Vec<_> = nodes.sampled_clients().filter(|(node, _)| has_replied(node)).collect();
            let Some(survey) = Survey::take(clients.into_iter(), tenant).await? else {
                return Ok(Some(Finding(Err(NoReplay::OlderRelease))));
            };
            match wait.poll(&survey.summaries) {
                // Miss costs can drift before the cache is full. The search then waits for that.
                Readiness::NoSample if waits_for_traffic => return Ok(None),
                Readiness::NoSample => return Ok(Some(Finding(Err(NoReplay::NoSample)))),
                Readiness::Collecting => return Ok(None),
                Readiness::Ready(windows) => {
                    if let Some(reason) = self.throttle.as_ref().and_then(Throttle::obstacle) {
                        return Err(LearnError::Postponed(reason));
                    }
                    let min_gain = min_gain_on(&windows, &survey.summaries, min_gain);
                    let earlier = self.archive.models_of(tenant, &survey.trusted_signers);
                    let logs = self.access_logs.clone().map(|logs| (logs, nodes.first_channel.clone()));
                    let run = metrics.clone().measure_run(survey.search(
                        windows,
                        earlier,
                        logs,
                        self.throttle.clone(),
                        min_gain,
                    ));
                    *progress = Progress::Searching(Task(tokio::spawn(run)));
                }
            }
        }

        if let Progress::Searching(Task(task)) = progress
            && (self.is_synchronous || task.is_finished())
        {
            let result = task.await.unwrap_or_else(|error| Err(LearnError::SearchFailed(error.to_string())));
            *progress = Progress::Paused { until_ms: snapshot.at_ms + RETRY_MS };
            let trained =
                result?.map(|outcome| Trained::from_search(tenant, occasion, &snapshot.models, outcome));
            if trained.is_none() && waits_for_traffic {
                return Ok(None);
            }
            *progress = Progress::Found {
                finding: Box::new(Finding(trained.ok_or(NoReplay::TooLittleTraffic))),
                expires_at_ms: snapshot.at_ms + CANDIDATE_LIFETIME_MS,
            };
        }

        match progress {
            Progress::Found { finding, .. } => Ok(Some(finding.as_ref().clone())),
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn learn(tenant: &str) -> Step {
        Step::Train { tenant: tenant.to_owned(), occasion: Occasion::Drift }
    }

    #[tokio::test]
    async fn a_search_is_cancelled_when_its_tenant_is_no_longer_due() {
        let (sender, cancelled) = tokio::sync::oneshot::channel::<()>();
        let task = tokio::spawn(async move {
            let _sender = sender;
            std::future::pending().await
        });
        let mut searches = Searches::default();
        searches.tenants.insert("shop".to_owned(), Progress::Searching(Task(task)));
        searches.update(&Snapshot::default(), &[learn("shop")]);
        assert_eq!(searches.tenants.len(), 1);
        searches.update(&Snapshot::default(), &[learn("other")]);
        assert!(searches.tenants.is_empty() && cancelled.await.is_err());
    }

    #[test]
    fn a_pause_ends_in_time() {
        let mut searches = Searches::default();
        searches.tenants.insert("shop".to_owned(), Progress::Paused { until_ms: 100 });
        for (at_ms, is_paused) in [(99, true), (100, false)] {
            searches.update(&Snapshot { at_ms, ..Snapshot::default() }, &[learn("shop")]);
            assert_eq!(searches.tenants.contains_key("shop"), is_paused);
        }
    }
}
