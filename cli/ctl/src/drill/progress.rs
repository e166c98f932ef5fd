//! Interprets what the cluster reports about the drill's model. It has no side effects.

use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_learn::evidence::{Evidence, Figures};
use predis_model::document::short;
use predis_proto::admin::{ListExperimentsReply, Model, ModelStatus};
use std::time::{Duration, Instant};

/// How long the cluster or its trainer may be unavailable. A trainer that restarts waits up to 30 s for the lease.
const MAX_OUTAGE: Duration = Duration::from_secs(60);

/// The statuses that the drill's model goes through, in order.
const EXPECTED_STATUSES: [ModelStatus; 4] =
    [ModelStatus::Candidate, ModelStatus::Trial, ModelStatus::Production, ModelStatus::RolledBack];

/// The state of the drill's model at one poll.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub(super) model: Model,
    /// `None` until the trainer has reported on the model.
    pub(super) evidence: Option<Evidence>,
    has_trainer: bool,
}

impl Observation {
    pub(super) fn new(model: Model, reply: &ListExperimentsReply) -> Observation {
        let report = reply.reports.iter().find(|report| report.model_id == model.id);
        let evidence = report.map(|report| Evidence::from(report).given(model.status(), reply.has_trainer));
        Observation { model, evidence, has_trainer: reply.has_trainer }
    }

    /// Returns true if the model has reached `wanted` or a later status. Fails if it never will.
    pub(super) fn has_reached(&self, wanted: ModelStatus) -> Result<bool, Failure> {
        let position = |status| EXPECTED_STATUSES.iter().position(|expected| *expected == status);
        let status = self.model.status();
        // A rollback before the traffic has changed is not the one that the drill is to show.
        if position(status).is_none() || status == ModelStatus::RolledBack && wanted != status {
            return Err(self.unexpected_end());
        }
        Ok(position(status) >= position(wanted))
    }

    pub(super) fn losing_streak(&self) -> Option<Figures> {
        self.evidence.as_ref()?.probation.as_ref()?.losing_streak
    }

    /// Returns true if the trainer has found the model significantly behind the one that it replaced.
    pub(super) fn has_significant_loss(&self) -> bool {
        let intervals = self.losing_streak().map(|streak| [streak.lift_interval, streak.win_margin_interval]);
        intervals.into_iter().flatten().flatten().any(|interval| interval.high < 0.0)
    }

    pub(super) fn unexpected_end(&self) -> Failure {
        let Model { id, status, reason, .. } = &self.model;
        Failure::failed(anyhow!(
            "model {} got the status {status} before the guard could measure a loss of hits: {reason}",
            short(id)
        ))
    }

    /// Describes the test that is running, with its figures so far.
    pub(super) fn describe(&self) -> String {
        let Some(evidence) = &self.evidence else {
            return "the trainer has not reported on the model yet".to_owned();
        };
        if self.model.status() == ModelStatus::Production {
            let figures =
                self.losing_streak().or(evidence.probation.as_ref().map(|probation| probation.total));
            return format!(
                "on probation: {}",
                figures.as_ref().map_or("no figures yet".to_owned(), comparison)
            );
        }
        let waiting = evidence.waiting_for.as_ref().map(|need| format!("; waiting for {need}"));
        format!("{}{}", comparison(&evidence.latest), waiting.unwrap_or_default())
    }
}

/// Formats the hit ratios of both arms.
pub(super) fn comparison(figures: &Figures) -> String {
    match figures.treatment.hit_ratio.zip(figures.control.hit_ratio) {
        Some((treatment, control)) => format!(
            "{:.1}% hits with the model, {:.1}% without, on {} sampled reads",
            100.0 * treatment,
            100.0 * control,
            figures.reads
        ),
        None => "no reads have been compared yet".to_owned(),
    }
}

/// Lets the drill outlast a leader election or a restart of the trainer.
#[derive(Default)]
pub(super) struct Outages {
    began_at: Option<Instant>,
}

impl Outages {
    /// Returns the result of a poll, or `None` during a short outage. Fails once an outage has lasted for [`MAX_OUTAGE`].
    pub(super) fn tolerate(
        &mut self,
        poll: Result<Observation, Failure>,
        now: Instant,
    ) -> Result<Option<Observation>, Failure> {
        let failure = match poll {
            Ok(observation) if observation.has_trainer => {
                self.began_at = None;
                return Ok(Some(observation));
            }
            Ok(_) => Failure::failed(anyhow!("the trainer has stopped, and no other has taken over")),
            Err(failure) => failure,
        };
        if now - *self.began_at.get_or_insert(now) >= MAX_OUTAGE { Err(failure) } else { Ok(None) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::{ConfidenceInterval, ExperimentPoint, ExperimentReport, ProbationReport};

    fn observation(status: &str, losing_streak: Option<ExperimentPoint>, has_trainer: bool) -> Observation {
        let model =
            Model { id: "ab".into(), status: status.into(), reason: "the cause".into(), ..Model::default() };
        let probation = Some(ProbationReport { losing_streak, ..ProbationReport::default() });
        let report = ExperimentReport { model_id: "ab".into(), probation, ..ExperimentReport::default() };
        Observation::new(
            model,
            &ListExperimentsReply { reports: vec![report], has_trainer, ..Default::default() },
        )
    }

    #[test]
    fn a_status_off_the_expected_path_fails_with_its_reason() {
        let reached = |status, wanted| observation(status, None, true).has_reached(wanted);
        assert!(!reached("candidate", ModelStatus::Trial).unwrap());
        assert!(reached("production", ModelStatus::Trial).unwrap(), "a poll may miss a status");
        assert!(!reached("production", ModelStatus::RolledBack).unwrap());
        assert!(reached("rolled_back", ModelStatus::RolledBack).unwrap());
        for (status, wanted) in [
            ("refused", ModelStatus::Trial),
            ("retired", ModelStatus::RolledBack),
            ("rolled_back", ModelStatus::Production),
        ] {
            let message = reached(status, wanted).unwrap_err().to_string();
            assert!(message.contains(status) && message.ends_with("the cause"), "{message}");
        }
    }

    #[test]
    fn a_rollback_by_an_operator_is_not_a_success() {
        let streak = |high: Option<f64>| ExperimentPoint {
            reads: 1_000,
            control_hits: 700,
            treatment_hits: 400,
            lift: high.map(|high| ConfidenceInterval { mean: -0.3, low: -0.6, high }),
            ..ExperimentPoint::default()
        };
        assert!(observation("rolled_back", Some(streak(Some(-0.1))), true).has_significant_loss());
        for inconclusive in [None, Some(streak(None)), Some(streak(Some(0.1)))] {
            assert!(!observation("rolled_back", inconclusive, true).has_significant_loss());
        }
        assert_eq!(
            observation("production", Some(streak(None)), true).describe(),
            "on probation: 40.0% hits with the model, 70.0% without, on 1000 sampled reads"
        );
    }

    #[test]
    fn only_a_lasting_outage_ends_the_drill() {
        let start = Instant::now();
        let mut outages = Outages::default();
        let mut poll = |has_trainer, seconds| {
            outages
                .tolerate(Ok(observation("trial", None, has_trainer)), start + Duration::from_secs(seconds))
        };
        assert!(poll(false, 0).unwrap().is_none() && poll(false, 59).unwrap().is_none());
        assert!(poll(true, 60).unwrap().is_some());
        assert!(poll(false, 61).unwrap().is_none());
        assert!(poll(false, 121).unwrap_err().to_string().contains("the trainer has stopped"));
    }
}
