//! The reports of `predis trainer` on A/B tests of eviction models. Every node holds them in memory, so that any can return them.
//!
//! The trainer sends a node whatever it lacks, so a node that restarts has them again within seconds (ADR 47).

use predis_proto::admin::{ExperimentReport, ReportVersion};
use prost::Message;
use std::collections::BTreeMap;
use tonic::Status;

/// The maximum size of an encoded report. The reports on all models of a cluster then fit into one gRPC message.
const MAX_REPORT_BYTES: usize = 15 * 1024;

/// The latest report on each model, by the model's id.
#[derive(Default)]
pub(super) struct Reports(BTreeMap<String, ExperimentReport>);

impl Reports {
    /// Stores the reports on models that exist. If one report is too large, none is stored.
    pub(super) fn store(
        &mut self,
        reports: Vec<ExperimentReport>,
        model_exists: impl Fn(&str) -> bool,
    ) -> Result<(), Status> {
        if let Some(size) = reports.iter().map(Message::encoded_len).find(|size| *size > MAX_REPORT_BYTES) {
            return Err(Status::invalid_argument(format!(
                "reports: each must be at most {MAX_REPORT_BYTES} bytes, got {size}"
            )));
        }
        self.0.extend(reports.into_iter().map(|report| (report.model_id.clone(), report)));
        self.retain(model_exists);
        Ok(())
    }

    /// Drops the reports on models that are no longer in the cluster metadata.
    pub(super) fn retain(&mut self, model_exists: impl Fn(&str) -> bool) {
        self.0.retain(|id, _| model_exists(id));
    }

    pub(super) fn versions(&self) -> Vec<ReportVersion> {
        let version = |report: &ExperimentReport| ReportVersion {
            model_id: report.model_id.clone(),
            updated_at_ms: report.updated_at_ms,
        };
        self.0.values().map(version).collect()
    }

    /// Returns the A/B test reports that are new or changed, compared with the versions in `known`.
    pub(super) fn changed_since(&self, known: &[ReportVersion]) -> Vec<ExperimentReport> {
        let known: BTreeMap<&str, u64> =
            known.iter().map(|version| (version.model_id.as_str(), version.updated_at_ms)).collect();
        let has_changed =
            |report: &&ExperimentReport| known.get(report.model_id.as_str()) != Some(&report.updated_at_ms);
        self.0.values().filter(has_changed).cloned().collect()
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
