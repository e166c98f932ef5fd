//! When to act on an incident, and when to call somebody; pure.

use crate::{causes::Cause, incidents::Incident};
use serde::{Deserialize, Serialize};

/// An incident without a rule is escalated after so many seconds, and any again after so many.
const ESCALATE_AFTER: u32 = 300;
const HOUR: f64 = 3600.0;

/// The first word of an escalation in an incident's story. Stories are stored as text and exporters recognize an
/// escalation by this prefix, also in state files of earlier releases, so it must not change.
pub(crate) const ESCALATED: &str = "escalated";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    Drain,
    LowerWeight,
    Forget,
    RaiseBudget,
    Throttle,
    RollBackModel,
    RollBackRollout,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rule {
    pub(crate) when: Cause,
    /// The one node or tenant that it is for.
    subject: Option<String>,
    pub(crate) action: Option<Action>,
    pub(crate) factor: Option<f64>,
    #[serde(default)]
    after_s: u32,
    cooldown_s: Option<u32>,
    #[serde(alias = "most_per_hour")]
    max_per_hour: Option<usize>,
    escalate_after_s: Option<u32>,
    pub(crate) dry_run: Option<bool>,
}

/// When which rule acted in the last day.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Acts(Vec<(f64, usize)>);

impl Rule {
    pub(crate) fn check(&self) -> Result<(), String> {
        let fits = match self.action {
            Some(Action::Forget) => self.when == Cause::NodeDown,
            Some(Action::Drain | Action::LowerWeight) => {
                matches!(self.when, Cause::NodeDown | Cause::SlowNode | Cause::Certificate)
            }
            Some(Action::Throttle) => self.when == Cause::TenantBurst,
            Some(Action::RaiseBudget | Action::RollBackModel) => {
                matches!(self.when, Cause::MemoryFull | Cause::Model | Cause::TenantBurst)
            }
            Some(Action::RollBackRollout) | None => true,
        };
        match self.factor.filter(|factor| !(1.0..=100.0).contains(factor)) {
            Some(factor) => Err(format!("rule for {}: factor must be 1 to 100, got {factor}", self.when)),
            None if fits => Ok(()),
            None => Err(format!(
                "rule for {}: the action cannot be used with this cause, which does not identify a \
                 suitable node or tenant",
                self.when
            )),
        }
    }

    fn is_for(&self, incident: &Incident) -> bool {
        self.when == incident.cause
            && self.subject.as_ref().is_none_or(|subject| *subject == incident.subject)
    }
}

impl Acts {
    /// The first rule that is to act now; it is counted as if it had.
    pub(crate) fn due<'r>(&mut self, rules: &'r [Rule], incident: &Incident, at: f64) -> Option<&'r Rule> {
        let (index, rule) = rules.iter().enumerate().find(|(index, rule)| {
            let within =
                |seconds: f64| self.0.iter().filter(|(then, of)| of == index && at - then < seconds).count();
            rule.is_for(incident)
                && rule.action.is_some()
                && at - incident.began >= rule.after_s.into()
                && within(rule.cooldown_s.unwrap_or(300).into()) == 0
                && within(HOUR) < rule.max_per_hour.unwrap_or(3)
        })?;
        self.0.retain(|(then, _)| at - then < 24.0 * HOUR);
        self.0.push((at, index));
        Some(rule)
    }
}

/// Escalates an incident if it is time; neither cool-down nor rate holds that back.
pub(crate) fn escalate(rules: &[Rule], incident: &mut Incident, at: f64) {
    let after = rules
        .iter()
        .filter(|rule| rule.is_for(incident))
        .filter_map(|rule| rule.escalate_after_s)
        .min()
        .unwrap_or(ESCALATE_AFTER);
    if at >= incident.escalated.map_or(incident.began + f64::from(after), |last| last + HOUR) {
        incident.escalated = Some(at);
        incident.story.push((at, format!("{ESCALATED}: open for {:.0} s", at - incident.began)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_stays_is_acted_on_within_bounds_and_escalated_for_ever() {
        let (rules, mut acts) = (crate::Config::parse(crate::Config::DEFAULT).unwrap().rule, Acts::default());
        let mut incident = Incident {
            cause: Cause::SlowNode,
            subject: "n".to_owned(),
            began: 0.0,
            ended: None,
            series: [].into(),
            story: Vec::new(),
            escalated: None,
            told: 0,
        };
        let acted = (0..4_500).filter(|at| {
            escalate(&rules, &mut incident, f64::from(*at));
            acts.due(&rules, &incident, f64::from(*at)).is_some()
        });
        assert_eq!(Vec::from_iter(acted), [60, 360, 660, 3_660, 3_960, 4_260]);
        assert_eq!(Vec::from_iter(incident.story.iter().map(|line| line.0)), [600.0, 4_200.0]);
    }
}
