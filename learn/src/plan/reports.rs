//! The trainer's latest report on each model: those of its own experiments, and those that it took over from the nodes.

use std::collections::BTreeMap;

use predis_proto::admin::{ExperimentReport, ModelStatus, ProbationReport, ReportVersion};

use super::Snapshot;
use crate::evidence::is_under_test;

/// The reports by the id of their model. `updated_at_ms` rises with every change of a report, even if the clocks of two
/// trainers disagree, so the later of two versions is the one to keep.
#[derive(Default)]
pub(crate) struct Reports(BTreeMap<String, ExperimentReport>);

impl Reports {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &ExperimentReport> {
        self.0.values()
    }

    /// Returns true if there is a report on this model that is at least as recent as `version`.
    pub(crate) fn has(&self, version: &ReportVersion) -> bool {
        self.0.get(&version.model_id).is_some_and(|report| report.updated_at_ms >= version.updated_at_ms)
    }

    /// Takes over a report that an earlier trainer left on a node, unless there is a later one.
    pub(crate) fn adopt(&mut self, report: ExperimentReport) {
        if self.0.get(&report.model_id).is_none_or(|known| known.updated_at_ms < report.updated_at_ms) {
            self.0.insert(report.model_id.clone(), report);
        }
    }

    /// Records the reports of the `running` experiments, and brings the others up to date with their models' status.
    pub(super) fn update(&mut self, snapshot: &Snapshot, mut running: Vec<ExperimentReport>) {
        self.0.retain(|id, _| snapshot.model(id).is_some());
        let is_running = |report: &ExperimentReport| running.iter().any(|it| it.model_id == report.model_id);
        let idle = self.iter().filter(|report| report.ended_at_ms.is_none() && !is_running(report));
        let idle = idle.filter_map(|report| {
            let model = snapshot.model(&report.model_id)?;
            let mut report = report.clone();
            if is_under_test(model.status()) {
                "its turn: another model is being tested, or the tenant has no shadow cache for learned"
                    .clone_into(&mut report.waiting_for);
            } else {
                report.ended_at_ms = Some(model.changed_at_ms);
                report.waiting_for.clear();
            }
            Some(report)
        });
        let idle: Vec<ExperimentReport> = idle.collect();
        running.extend(idle);
        for report in running {
            self.set(report, snapshot.at_ms);
        }
    }

    /// Adds the figures of the `running` probations, by model id, and marks all other probations as ended.
    pub(super) fn update_probations(
        &mut self,
        snapshot: &Snapshot,
        mut running: BTreeMap<String, ProbationReport>,
    ) {
        let changed = self.iter().filter_map(|report| {
            let probation = running.remove(&report.model_id).or_else(|| {
                let mut ended = report.probation.clone().filter(|probation| probation.is_running)?;
                ended.is_running = false;
                let model = snapshot.model(&report.model_id)?;
                if model.status() != ModelStatus::Production {
                    ended.ends_at_ms = ended.ends_at_ms.min(model.changed_at_ms);
                }
                Some(ended)
            })?;
            Some(ExperimentReport { probation: Some(probation), ..report.clone() })
        });
        for report in changed.collect::<Vec<_>>() {
            self.set(report, snapshot.at_ms);
        }
    }

    /// Stores a report, and gives it a new version if it has changed.
    fn set(&mut self, mut report: ExperimentReport, now_ms: u64) {
        let previous = self.0.get(&report.model_id);
        report.updated_at_ms = previous.map_or(0, |previous| previous.updated_at_ms);
        if previous != Some(&report) {
            report.updated_at_ms = now_ms.max(report.updated_at_ms.saturating_add(1));
            self.0.insert(report.model_id.clone(), report);
        }
    }
}
