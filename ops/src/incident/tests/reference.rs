//! Generates the manual's reference of causes from the code, and fails if the page is out of date.

use crate::{
    incident::{
        cause::{Cause, SubjectKind},
        detector::TRAINING_POINTS,
        diagnose::NEW_MODEL_S,
        facts::CERTIFICATE_WARNING_DAYS,
        planned::{RESTART_GRACE_S, SETTLING_S},
        rules::Action,
        symptoms::*,
        thresholds::{self, SHARP_DROP, THRESHOLDS, Threshold, Unit},
        tracker::{OUTAGE_POLLS, RECENT_OUTAGE_S},
        window::Window,
    },
    series::{Metric, Scope},
};

/// Tests run in the crate's directory.
const PAGE: &str = "../docs/reference/incident-causes.md";
const POLLS: usize = Window::POLLS;

fn series(metric: Metric) -> String {
    let subject = match metric.scope() {
        Scope::Node => "/NODE",
        Scope::Tenant => "/TENANT",
        _ => "",
    };
    format!("`{}{subject}`", metric.name())
}

fn condition(metric: Metric, threshold: Threshold) -> String {
    let unit = Unit::of(metric);
    let amount = |value: f64| match unit {
        Unit::Ratio => format!("{:.0} percentage points", 100.0 * value),
        _ => unit.format(value),
    };
    let of_baseline = |min: f64| {
        if min > 0.0 {
            format!("a baseline of at least {}", unit.format(min))
        } else {
            "its baseline".to_owned()
        }
    };
    match threshold {
        Threshold::Below { share, min_baseline } => {
            format!("below {:.0}% of {}", 100.0 * share, of_baseline(min_baseline))
        }
        Threshold::LowerBy { margin } => format!("more than {} below its baseline", amount(margin)),
        Threshold::Above { factor, margin, min_baseline } => {
            format!("more than {} above {factor} times {}", amount(margin), of_baseline(min_baseline))
        }
    }
}

/// Returns a phrase such as "`calls` is below 30% of its baseline".
fn harmful(metric: Metric) -> String {
    let conditions = thresholds::thresholds_of(metric).map(|threshold| condition(metric, threshold));
    format!("{} is {}", series(metric), Vec::from_iter(conditions).join(", or "))
}

fn trigger(cause: Cause) -> String {
    let keys = harmful(Metric::Keys);
    let errors = harmful(Metric::Errors);
    match cause {
        Cause::Unreachable => format!("{OUTAGE_POLLS} of the last {POLLS} polls failed."),
        Cause::NoMajority => format!(
            "In {OUTAGE_POLLS} of the last {POLLS} polls, no queried node held a lease. This is also the cause if `errors` \
             is anomalous, most errors are `CLUSTERDOWN`, `TRYAGAIN` or `AMBIGUOUS`, and nothing else explains them."
        ),
        Cause::DataLost => "The cluster's count of lost partitions has risen since the previous poll.".to_owned(),
        Cause::DiskFailing => "A node that is up has recorded in the cluster metadata that its disk is failing.".to_owned(),
        Cause::SyncEviction => "`predis_evicting_syncs_total` has risen on a node since the previous poll.".to_owned(),
        Cause::NodeDown => format!(
            "A node is down or has restarted without a clean stop, or it stopped cleanly {RESTART_GRACE_S} s ago and has \
             not returned. It is also the cause if `calls`, `keys` or the cluster's own errors are anomalous while a node \
             is stopped."
        ),
        Cause::Certificate => format!("A node's certificate expires within {CERTIFICATE_WARNING_DAYS} days."),
        Cause::Rollout => "The cluster rolls a rollout back by itself, or a rollback is stuck. It is also the cause if \
            the hit ratio, errors, latency, response times, keys or evictions are anomalous while a rollout is running \
            and has moved partitions."
            .to_owned(),
        Cause::SlowNode => format!(
            "{}. The baseline is at least the response time of the faster nodes.",
            harmful(Metric::AnswerMs)
        ),
        Cause::Flush => {
            format!("`keys` or a hit ratio is anomalous, and a partition was flushed in the last {POLLS} polls.")
        }
        Cause::Deletes => format!("{keys}, and few keys were evicted or expired."),
        Cause::MemoryFull => format!(
            "{}, or {}. It is also the cause if `keys` is anomalous, and more keys were evicted than expired. \
             Evictions do not count if the tenant was full all along, has lost no memory, and misses explain them.",
            harmful(Metric::TenantEvictions),
            harmful(Metric::OomErrors)
        ),
        Cause::MassExpiry => format!("{keys}, and more keys expired than were evicted."),
        Cause::AuthFailures => format!("{}.", harmful(Metric::AuthFailures)),
        Cause::Quota => format!("{}.", harmful(Metric::QuotaRefusals)),
        Cause::ConnectionFlood => format!("{}.", harmful(Metric::Connections)),
        Cause::ClientErrors => format!("{errors}, and no other cause explains it."),
        Cause::HotKey => format!("{}.", harmful(Metric::HottestKeyShare)),
        Cause::TenantBurst => format!("{}, and no key is hot.", harmful(Metric::TenantReads)),
        Cause::Model => format!(
            "A hit ratio is anomalous within {NEW_MODEL_S} s of a model's promotion, and LRU would have had more hits in \
             the last {POLLS} polls. If the tenant optimizes origin time, LRU would have saved more of that."
        ),
        Cause::Move => "`latency_us` or the cluster's own errors are anomalous while partitions are not in place, and \
            no other cause explains it."
            .to_owned(),
        Cause::SlowCommands => format!("{}, and no other cause explains it.", harmful(Metric::LatencyUs)),
        Cause::NewKeys => format!(
            "{}; or {}. No other cause explains it.",
            harmful(Metric::HitRatio),
            harmful(Metric::TenantHitRatio)
        ),
        Cause::TrafficDrop => format!("{}, and no other cause explains it.", harmful(Metric::Calls)),
    }
}

fn actions(cause: Cause) -> String {
    let is_listed = |action: &&Action| {
        action.fits(cause) && (**action != Action::RollBackRollout || cause == Cause::Rollout)
    };
    Vec::from_iter(Action::ALL.iter().filter(is_listed).map(|action| format!("`{action}`"))).join(", ")
}

/// Breaks a paragraph into lines. Those of a list item are indented.
fn wrap(paragraph: &str) -> String {
    let indent = if paragraph.starts_with("- ") { "  " } else { "" };
    let options = textwrap::Options::new(120).subsequent_indent(indent).break_words(false);
    textwrap::fill(paragraph, options.word_splitter(textwrap::WordSplitter::NoHyphenation))
}

fn page() -> String {
    let overview = Cause::ALL.iter().map(|cause| {
        let subject = match cause.subject_kind() {
            Some(SubjectKind::Node) => "a node",
            Some(SubjectKind::Tenant) => "a tenant",
            None => "",
        };
        format!(
            "| [`{cause}`](#{cause}) | {} | {subject} | {} |\n",
            cause.description().title,
            actions(*cause)
        )
    });
    let sections = Cause::ALL.iter().map(|cause| {
        let description = cause.description();
        let actions = Some(actions(*cause)).filter(|actions| !actions.is_empty());
        format!(
            "### {cause}\n\n{}\n\n- **Trigger:** {}\n- **What to do:** {}\n{}\n",
            description.meaning,
            trigger(*cause),
            description.advice,
            actions.map_or_else(String::new, |actions| format!("- **Actions for rules:** {actions}.\n"))
        )
    });
    let thresholds = THRESHOLDS.iter().map(|(metric, threshold)| {
        let tolerated = if thresholds::is_disturbed_by_planned_changes(*metric) { "yes" } else { "no" };
        let label = thresholds::label(&metric.id());
        format!("| {} | {label} | {} | {tolerated} |\n", series(*metric), condition(*metric, *threshold))
    });
    let text = format!(
        "# Incident causes\n\n\
         <!-- Generated from ops/src/incident by `PREDIS_BLESS=1 cargo test -p predis-ops`. -->\n\n\
         Every [incident](../guides/incidents.md) has one of these causes. A rule selects incidents by the name in the \
         first column, and can run the actions in the last. The action `roll-back-rollout` is allowed for every cause.\n\n\
         | Cause | Title in the console | Subject | Actions |\n|---|---|---|---|\n{overview}\n\
         ## Causes\n\n\
         A trigger that compares a series with its baseline must also meet the [conditions for an anomaly](#anomalies). \
         An anomaly that begins within {RECENT_OUTAGE_S} s of the start or end of an incident with the cause \
         `unreachable`, `no-majority`, `data-lost`, `node-down` or `rollout` usually joins that incident.\n\n\
         {sections}\
         ## Anomalies\n\n\
         A series is anomalous when it is both harmful and unusual in {BAD_POLLS} of the last {POLLS} polls. It stops \
         being so after {POLLS} polls without harm, or after {hours} hours, when its value becomes the new baseline.\n\n\
         ### Harmful values\n\n\
         | Series | Measures | Harmful when it is | Tolerated during planned changes |\n|---|---|---|---|\n{thresholds}\n\
         During a [planned change](../guides/incidents.md#planned-changes), and for {SETTLING_S} s after it, a tolerated \
         series must also be harmful for {TOLERATED_S} s without a break.\n\n\
         ### Unusual values\n\n\
         A value is unusual if it passes one of two tests, and no similar value occurred in the same half hour on two of \
         the last seven days.\n\n\
         The general test needs {TRAINING_POINTS} polls of training after each start of `predis ops`. It passes if the \
         value, its smoothed level, its variability or its deviation from earlier days leaves its recent range. It is not \
         used for the hit ratios of single tenants.\n\n\
         The test for a sharp drop applies to hit ratios, and needs only {MIN_RECENT_POLLS} polls. It passes if all of \
         the following hold:\n\n\
         - The ratio is below {sharp:.0}% of its recent level, which is the upper quartile of the last {RECENT_POLLS} \
         normal polls.\n\
         - The drop exceeds {SIGNIFICANT_ERRORS} standard errors, given the number of lookups.\n\
         - The lookups have not risen more than {NEW_WORKLOAD_FACTOR} times, as they do when a new workload warms up.\n\n\
         A hit ratio that has had more than {MAX_DIPS} separate sharp drops in the last {DIP_POLLS} polls is volatile, and is \
         anomalous only after {POLLS} bad polls in a row.\n\n\
         Neither test passes for `hit_ratio` if the tenants' own hit ratios explain less than half of its drop, as when a \
         new tenant warms up.",
        overview = String::from_iter(overview),
        sections = String::from_iter(sections),
        thresholds = String::from_iter(thresholds),
        hours = NEW_NORMAL_S / 3600.0,
        sharp = 100.0 * SHARP_DROP,
    );
    text.lines().map(|line| if line.starts_with('|') { line.to_owned() } else { wrap(line) } + "\n").collect()
}

#[test]
fn the_reference_describes_every_cause_and_threshold() {
    if std::env::var_os("PREDIS_BLESS").is_some() {
        std::fs::write(PAGE, page()).unwrap();
    }
    let is_current = std::fs::read_to_string(PAGE).is_ok_and(|stored| stored == page());
    assert!(is_current, "{PAGE} is out of date: run `PREDIS_BLESS=1 cargo test -p predis-ops`");
}
