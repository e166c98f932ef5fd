//! The reports of `predis trainer` on its searches and A/B tests. Every node holds them in memory, so that any can return them.
//!
//! The trainer sends a node whatever it lacks, so a node that restarts has them again within seconds (ADR 47).

use predis_proto::admin::{ExperimentReport, ReportVersion, SearchReport};
use prost::Message;
use std::collections::BTreeMap;
use tonic::Status;

/// The maximum size of an encoded report. The reports on all models of a cluster then fit into one gRPC message.
const MAX_REPORT_BYTES: usize = 15 * 1024;

#[derive(Default)]
pub(super) struct Reports {
    /// The latest report on each model, by the model's id.
    experiments: BTreeMap<String, ExperimentReport>,
    /// The latest search of each tenant, by the tenant's name.
    searches: BTreeMap<String, SearchReport>,
}

fn ensure_small(field: &str, reports: &[impl Message]) -> Result<(), Status> {
    match reports.iter().map(Message::encoded_len).find(|size| *size > MAX_REPORT_BYTES) {
        Some(size) => Err(Status::invalid_argument(format!(
            "{field}: each must be at most {MAX_REPORT_BYTES} bytes, got {size}"
        ))),
        None => Ok(()),
    }
}

impl Reports {
    /// Stores the reports on models that exist. If one report is too large, none is stored.
    pub(super) fn store(
        &mut self,
        reports: Vec<ExperimentReport>,
        model_exists: impl Fn(&str) -> bool,
    ) -> Result<(), Status> {
        ensure_small("reports", &reports)?;
        self.experiments.extend(reports.into_iter().map(|report| (report.model_id.clone(), report)));
        self.retain(model_exists);
        Ok(())
    }

    /// Stores the searches of tenants that exist. If one is too large, none is stored.
    pub(super) fn store_searches(
        &mut self,
        searches: Vec<SearchReport>,
        tenant_exists: impl Fn(&str) -> bool,
    ) -> Result<(), Status> {
        ensure_small("searches", &searches)?;
        self.searches.extend(searches.into_iter().map(|search| (search.tenant.clone(), search)));
        self.searches.retain(|tenant, _| tenant_exists(tenant));
        Ok(())
    }

    /// Returns the latest search of each tenant that exists.
    pub(super) fn searches(&self, tenant_exists: impl Fn(&str) -> bool) -> Vec<SearchReport> {
        self.searches.values().filter(|search| tenant_exists(&search.tenant)).cloned().collect()
    }

    /// Drops the reports on models that are no longer in the cluster metadata.
    pub(super) fn retain(&mut self, model_exists: impl Fn(&str) -> bool) {
        self.experiments.retain(|id, _| model_exists(id));
    }

    pub(super) fn versions(&self) -> Vec<ReportVersion> {
        let version = |report: &ExperimentReport| ReportVersion {
            model_id: report.model_id.clone(),
            updated_at_ms: report.updated_at_ms,
        };
        self.experiments.values().map(version).collect()
    }

    /// Returns the A/B test reports that are new or changed, compared with the versions in `known`.
    pub(super) fn changed_since(&self, known: &[ReportVersion]) -> Vec<ExperimentReport> {
        let known: BTreeMap<&str, u64> =
            known.iter().map(|version| (version.model_id.as_str(), version.updated_at_ms)).collect();
        let has_changed =
            |report: &&ExperimentReport| known.get(report.model_id.as_str()) != Some(&report.updated_at_ms);
        self.experiments.values().filter(has_changed).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(id: &str, updated_at_ms: u64) -> ExperimentReport {
        ExperimentReport { model_id: id.to_owned(), updated_at_ms, ..ExperimentReport::default() }
    }

    #[test]
    fn a_reader_gets_only_the_reports_that_changed() {
        let mut reports = Reports::default();
        reports.store(vec![report("a", 1), report("b", 1)], |_| true).unwrap();
        let known = reports.versions();
        assert_eq!(reports.changed_since(&known), []);

        reports.store(vec![report("b", 2), report("c", 2)], |_| true).unwrap();
        assert_eq!(reports.changed_since(&known), [report("b", 2), report("c", 2)]);
    }

    #[test]
    fn memory_is_bounded_by_the_models_and_the_size_of_a_report() {
        let mut reports = Reports::default();
        reports.store(vec![report("a", 1), report("unknown", 1)], |id| id == "a").unwrap();
        assert_eq!(reports.changed_since(&[]), [report("a", 1)]);

        let large = ExperimentReport { explanation: "x".repeat(MAX_REPORT_BYTES), ..report("b", 2) };
        let error = reports.store(vec![report("a", 2), large], |_| true).unwrap_err();
        assert!(error.message().contains("at most 15360 bytes"), "{error}");
        assert_eq!(reports.changed_since(&[]), [report("a", 1)]);

        reports.retain(|_| false);
        assert_eq!(reports.versions(), []);
    }
}
