//! The configured rules: when one is due to act on an incident, and when an incident is escalated.

use super::{
    cause::{Cause, SubjectKind},
    record::Incident,
};
use crate::series::UnixSeconds;
use serde::{Deserialize, Serialize};
use std::fmt;

const HOUR_S: f64 = 3600.0;

/// The time after which an incident is escalated if no rule sets another.
pub(super) const DEFAULT_ESCALATE_AFTER_S: u32 = 300;

/// What a rule does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Action {
    Drain,
    LowerWeight,
    Forget,
    RaiseBudget,
    Throttle,
    RollBackModel,
    RollBackRollout,
}

impl Action {
    pub(super) const ALL: [Action; 7] = [
        Action::Drain,
        Action::LowerWeight,
        Action::Forget,
        Action::RaiseBudget,
        Action::Throttle,
        Action::RollBackModel,
        Action::RollBackRollout,
    ];

    /// Returns true if incidents with this cause name the node or tenant that the action needs.
    pub(super) fn fits(self, cause: Cause) -> bool {
        match self {
            Action::Forget => cause == Cause::NodeDown,
            Action::Drain | Action::LowerWeight => cause.subject_kind() == Some(SubjectKind::Node),
            Action::Throttle => cause == Cause::TenantBurst,
            Action::RaiseBudget | Action::RollBackModel => cause.subject_kind() == Some(SubjectKind::Tenant),
            Action::RollBackRollout => true,
        }
    }

    pub(super) fn uses_factor(self) -> bool {
        matches!(self, Action::LowerWeight | Action::RaiseBudget | Action::Throttle)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A `[[rule]]` table of `ops.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rule {
    pub(super) when: Cause,
    /// Restricts the rule to one node or tenant.
    pub(super) subject: Option<String>,
    /// A rule without an action only sets the escalation time.
    pub(super) action: Option<Action>,
    #[serde(default = "default_factor")]
    pub(super) factor: f64,
    #[serde(default)]
    pub(super) after_s: u32,
    #[serde(default = "default_cooldown_s")]
    pub(super) cooldown_s: u32,
    #[serde(default = "default_max_per_hour", alias = "most_per_hour")]
    pub(super) max_per_hour: usize,
    pub(super) escalate_after_s: Option<u32>,
    #[serde(default = "default_dry_run")]
    pub(super) dry_run: bool,
}

fn default_factor() -> f64 {
    2.0
}

fn default_cooldown_s() -> u32 {
    300
}

fn default_max_per_hour() -> usize {
    3
}

fn default_dry_run() -> bool {
    true
}

impl Rule {
    /// Checks what the types of the fields cannot express.
    pub(crate) fn check(&self) -> Result<(), String> {
        let Rule { when, factor, .. } = *self;
        if !(1.0..=100.0).contains(&factor) {
            return Err(format!("rule for {when}: factor must be 1 to 100, got {factor}"));
        }
        if self.action.is_some_and(|action| !action.fits(when)) {
            let fitting = Action::ALL.iter().filter(|action| action.fits(when)).map(Action::to_string);
            return Err(format!(
                "rule for {when}: the action cannot be used with this cause, which does not identify a suitable \
                 node or tenant; the possible actions are: {}",
                Vec::from_iter(fitting).join(", ")
            ));
        }
        Ok(())
    }

    pub(super) fn applies_to(&self, incident: &Incident) -> bool {
        self.when == incident.cause
            && self.subject.as_ref().is_none_or(|subject| *subject == incident.subject)
    }

    /// Returns true if the rule changes the cluster when it runs.
    pub(super) fn is_live(&self) -> bool {
        self.action.is_some() && !self.dry_run
    }
}

/// Returns when an incident is escalated next, or `None` if it is resolved or acknowledged. Cool-downs and hourly limits do not
/// delay an escalation.
pub(super) fn next_escalation(rules: &[Rule], incident: &Incident) -> Option<UnixSeconds> {
    if !incident.is_open() || incident.acknowledged_by.is_some() {
        return None;
    }
    let configured =
        rules.iter().filter(|rule| rule.applies_to(incident)).filter_map(|rule| rule.escalate_after_s);
    let first = incident.began + f64::from(configured.min().unwrap_or(DEFAULT_ESCALATE_AFTER_S));
    Some(incident.last_escalated.map_or(first, |last| last + HOUR_S))
}

/// Identifies a rule across restarts, although the configuration may have been edited in between.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RuleId {
    /// What the rule does. `twin` counts the earlier rules that do the same, with other times or factors.
    Purpose { when: Cause, subject: Option<String>, action: Option<Action>, twin: usize },
    /// The rule's position in the file, which is all that a JSON state file records.
    Position(usize),
}

impl RuleId {
    pub(super) fn of(rules: &[Rule], position: usize) -> RuleId {
        let Rule { when, subject, action, .. } = rules[position].clone();
        let is_twin =
            |other: &&Rule| other.when == when && other.subject == subject && other.action == action;
        let twin = rules[..position].iter().filter(is_twin).count();
        RuleId::Purpose { when, subject, action, twin }
    }
}

/// One time that a rule ran.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) rule: RuleId,
    pub(super) at: UnixSeconds,
    pub(super) was_dry_run: bool,
}

impl Run {
    /// Returns true if the run can no longer delay any of the rules.
    pub(super) fn has_expired(&self, rules: &[Rule], now: UnixSeconds) -> bool {
        let longest_cooldown_s = rules.iter().map(|rule| rule.cooldown_s).max().unwrap_or(0);
        now - self.at >= f64::from(longest_cooldown_s).max(24.0 * HOUR_S)
    }
}

/// Returns the times of the runs that count towards a rule's cool-down and hourly limit.
///
/// Dry runs count only while the rule is a dry run. So they are logged exactly when the rule would act, and yet do not delay it
/// once it is switched on.
pub(super) fn counted_runs<'r>(
    rules: &[Rule],
    position: usize,
    runs: impl IntoIterator<Item = &'r Run>,
) -> Vec<UnixSeconds> {
    let ids = [RuleId::of(rules, position), RuleId::Position(position)];
    let counts = |run: &&Run| ids.contains(&run.rule) && run.was_dry_run == rules[position].dry_run;
    runs.into_iter().filter(counts).map(|run| run.at).collect()
}

/// Returns true if a rule that last ran at the times `runs` may act on an incident now.
pub(super) fn is_due(rule: &Rule, runs: &[UnixSeconds], incident: &Incident, now: UnixSeconds) -> bool {
    let runs_within = |seconds: f64| runs.iter().filter(|at| now - **at < seconds).count();
    rule.applies_to(incident)
        && now - incident.began >= f64::from(rule.after_s)
        && runs_within(rule.cooldown_s.into()) == 0
        && runs_within(HOUR_S) < rule.max_per_hour
}
