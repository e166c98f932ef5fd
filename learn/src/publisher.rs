//! Keeps the trainer's reports on experiments on every node, and takes over those that earlier trainers left there.
//!
//! A node lists the reports that it holds in each reply, so only what it lacks is sent (ADR 47). Nothing depends on
//! this but what operators are shown, so a failure is only retried at the next step.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use predis_client::AdminChannel;
use predis_proto::admin::{
    ExperimentReport, ListExperimentsRequest, ReportExperimentsRequest, ReportVersion, SearchReport,
    models_client::ModelsClient,
};

use crate::LearnError;
use crate::members::{Nodes, reply_to};
use crate::plan::{Reports, Snapshot};

/// How often a node is asked what it holds while there is nothing to send. It may have restarted.
const CHECK_MS: u64 = 10_000;

/// The maximum number of reports in one request.
const REPORTS_PER_CALL: usize = 32;

/// The reports that a node has listed.
struct Holdings {
    checked_at_ms: u64,
    /// The `updated_at_ms` of each report, by the id of its model.
    versions: BTreeMap<String, u64>,
}

#[derive(Default)]
pub(crate) struct Publisher {
    /// What each node holds, by its id.
    holdings: BTreeMap<u64, Holdings>,
    /// The latest search of each tenant. They are few and small, so every request has all of them.
    searches: BTreeMap<String, SearchReport>,
}

impl Publisher {
    /// Adds a search, which the next call of [`Publisher::publish`] sends to every node.
    pub(crate) fn add_search(&mut self, search: SearchReport) {
        self.searches.insert(search.tenant.clone(), search);
        self.holdings.values_mut().for_each(|holdings| holdings.checked_at_ms = 0);
    }

    /// Exchanges reports with the nodes that replied in `snapshot`.
    pub(crate) async fn publish(
        &mut self,
        nodes: &Nodes,
        snapshot: &Snapshot,
        token: u64,
        reports: &mut Reports,
    ) {
        self.holdings.retain(|node, _| snapshot.nodes.contains_key(node));
        if snapshot.have_all_replied() {
            let tenants = snapshot.tenants();
            self.searches.retain(|tenant, _| tenants.contains(tenant.as_str()));
        }
        let exchanges =
            snapshot.nodes.iter().filter(|(_, reply)| reply.is_some()).filter_map(|(&node, _)| {
                let request = ReportExperimentsRequest {
                    reports: self.due(node, reports, snapshot.at_ms)?,
                    token,
                    searches: self.searches.values().cloned().collect(),
                };
                let exchange = exchange(nodes.client(node)?, request, reports);
                Some(async move { (node, exchange.await) })
            });
        let exchanges: Vec<_> = exchanges.collect();
        let results = join_all(exchanges).await;
        for (node, result) in results {
            match result {
                Ok(Exchanged { held, unknown }) => {
                    self.note(node, held, snapshot.at_ms);
                    unknown.into_iter().for_each(|report| reports.adopt(report));
                }
                // A node of an older release does not have the method.
                Err(error) => tracing::debug!(node, %error, "cannot publish the reports on experiments"),
            }
        }
    }

    /// Returns the reports to send to a node, or `None` if it need not be called.
    fn due(&self, node: u64, reports: &Reports, now_ms: u64) -> Option<Vec<ExperimentReport>> {
        // Nothing is sent before the node has said what it holds, which may be more recent.
        let Some(holdings) = self.holdings.get(&node) else { return Some(Vec::new()) };
        let is_lacking = |report: &&ExperimentReport| {
            holdings.versions.get(&report.model_id).is_none_or(|held| *held < report.updated_at_ms)
        };
        let lacking: Vec<_> = reports.iter().filter(is_lacking).take(REPORTS_PER_CALL).cloned().collect();
        (!lacking.is_empty() || now_ms >= holdings.checked_at_ms + CHECK_MS).then_some(lacking)
    }

    fn note(&mut self, node: u64, held: Vec<ReportVersion>, now_ms: u64) {
        let versions = held.into_iter().map(|version| (version.model_id, version.updated_at_ms)).collect();
        self.holdings.insert(node, Holdings { checked_at_ms: now_ms, versions });
    }
}

/// The result of one exchange with a node.
struct Exchanged {
    held: Vec<ReportVersion>,
    /// The reports of the node that the trainer lacks.
    unknown: Vec<ExperimentReport>,
}

async fn exchange(
    mut client: ModelsClient<AdminChannel>,
    request: ReportExperimentsRequest,
    reports: &Reports,
) -> Result<Exchanged, LearnError> {
    let held = reply_to(client.report(request)).await?.held;
    let known: Vec<ReportVersion> = held.iter().filter(|version| reports.has(version)).cloned().collect();
    let unknown = if known.len() < held.len() {
        reply_to(client.experiments(ListExperimentsRequest { known })).await?.reports
    } else {
        Vec::new()
    };
    Ok(Exchanged { held, unknown })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(id: &str, updated_at_ms: u64) -> ExperimentReport {
        ExperimentReport { model_id: id.to_owned(), updated_at_ms, ..ExperimentReport::default() }
    }

    fn version(id: &str, updated_at_ms: u64) -> ReportVersion {
        ReportVersion { model_id: id.to_owned(), updated_at_ms }
    }

    #[test]
    fn a_node_is_sent_only_what_it_lacks() {
        let mut reports = Reports::default();
        ["older", "same", "newer", "missing"].into_iter().for_each(|id| reports.adopt(report(id, 5)));
        let mut publisher = Publisher::default();
        assert_eq!(publisher.due(1, &reports, 0), Some(Vec::new()), "the first call only asks");

        publisher.note(1, vec![version("older", 4), version("same", 5), version("newer", 6)], 0);
        assert_eq!(publisher.due(1, &reports, 0), Some(vec![report("missing", 5), report("older", 5)]));
    }

    #[test]
    fn a_node_that_restarted_gets_the_reports_again() {
        let mut reports = Reports::default();
        reports.adopt(report("a", 5));
        let mut publisher = Publisher::default();
        publisher.note(1, vec![version("a", 5)], 0);
        assert_eq!(publisher.due(1, &reports, CHECK_MS - 1), None);
        assert_eq!(publisher.due(1, &reports, CHECK_MS), Some(Vec::new()));

        publisher.note(1, Vec::new(), CHECK_MS);
        assert_eq!(publisher.due(1, &reports, CHECK_MS), Some(vec![report("a", 5)]));
    }
}
