//! Guesses the cause of an anomaly from the other anomalies and the cluster's state at that time.

use super::{
    cause::{Cause, Diagnosis},
    planned::are_partitions_moving,
    symptoms::Symptoms,
    window::Window,
};
use crate::{
    series::{Metric, SeriesId, Signals},
    snapshot::Snapshot,
};
use predis_client::Metrics;
use predis_proto::admin::{Model, ModelStatus, RolloutPhase};
use std::collections::{BTreeMap, VecDeque};

/// A model is suspected for this long after its promotion.
pub(super) const NEW_MODEL_S: f64 = 600.0;

/// Evictions or expirations explain missing keys if their rates in the last polls add up to this.
const MIN_REMOVALS: f64 = 50.0;

/// A tenant has lost memory if it uses less than this share of what it used a few polls ago.
const SHRUNK_SHARE: f64 = 0.95;

/// The figures of one poll that tell causes apart.
#[derive(Clone, Debug, Default)]
pub(super) struct Rates {
    errors: f64,
    cluster_errors: f64,
    flushes: f64,
    evictions: f64,
    expirations: f64,
    misses: f64,
    hits_beyond_lru: f64,
    saved_beyond_lru_s: f64,
    /// The memory of each tenant's keys.
    tenant_bytes: BTreeMap<String, f64>,
}

/// The rates of the last polls.
#[derive(Default)]
pub(super) struct RecentRates(VecDeque<Rates>);

impl RecentRates {
    pub(super) fn observe(&mut self, signals: &Signals) {
        let rate = |metric: Metric| signals.get(&metric.id()).unwrap_or(0.0);
        self.0.truncate(Window::POLLS - 1);
        self.0.push_front(Rates {
            errors: rate(Metric::Errors),
            cluster_errors: rate(Metric::ClusterErrors),
            flushes: rate(Metric::Flushes),
            evictions: rate(Metric::Evictions),
            expirations: rate(Metric::Expirations),
            misses: rate(Metric::Misses),
            hits_beyond_lru: rate(Metric::HitsBeyondLru) + rate(Metric::DrillHitsBeyondLru),
            saved_beyond_lru_s: rate(Metric::OriginSavedBeyondLru),
            tenant_bytes: signals
                .of_metric(Metric::TenantMemoryBytes)
                .map(|(tenant, bytes)| (tenant.to_owned(), bytes))
                .collect(),
        });
    }

    fn sum(&self, rate: impl Fn(&Rates) -> f64) -> f64 {
        self.0.iter().map(rate).sum()
    }

    fn has_shrunk(&self, tenant: &str) -> bool {
        let mut bytes = self.0.iter().filter_map(|rates| rates.tenant_bytes.get(tenant));
        bytes.next().is_some_and(|latest| bytes.any(|earlier| *latest < SHRUNK_SHARE * earlier))
    }
}

/// Everything that may explain an anomaly.
pub(super) struct Evidence<'a> {
    /// The series to be explained.
    pub(super) series: &'a SeriesId,
    /// All series that are anomalous.
    pub(super) anomalous: Vec<&'a SeriesId>,
    /// The most severe outage that began or ended a moment ago.
    pub(super) outage: Option<Diagnosis>,
    /// A node that has been stopped cleanly, and is still within its grace period.
    pub(super) stopped_node: Option<&'a str>,
    pub(super) symptoms: &'a Symptoms,
    pub(super) rates: &'a RecentRates,
    pub(super) snapshot: &'a Snapshot,
}

impl Evidence<'_> {
    /// Returns the first candidate cause that the evidence supports. Each metric has its own candidates, best first.
    pub(super) fn probable_cause(&self) -> Diagnosis {
        let first = |candidates: &[fn(&Self) -> Option<Diagnosis>], otherwise: Cause| {
            candidates.iter().find_map(|candidate| candidate(self)).unwrap_or_else(|| otherwise.of_cluster())
        };
        match self.series.metric {
            Metric::AuthFailures => Cause::AuthFailures.of_cluster(),
            Metric::QuotaRefusals => Cause::Quota.of_cluster(),
            Metric::Connections => first(&[Self::outage], Cause::ConnectionFlood),
            Metric::AnswerMs => first(&[Self::rollout, Self::slow_node], Cause::SlowNode),
            Metric::TenantEvictions if self.do_misses_explain_evictions(&self.series.subject) => {
                first(&[Self::outage, Self::rollout, Self::burst, Self::model], Cause::NewKeys)
            }
            Metric::TenantEvictions | Metric::OomErrors => {
                first(&[Self::outage, Self::rollout, Self::memory_full], Cause::MemoryFull)
            }
            Metric::Errors if self.are_most_errors_from_the_cluster() => first(
                &[Self::outage, Self::stopped_node, Self::rollout, Self::slow_node, Self::moving],
                Cause::NoMajority,
            ),
            Metric::Errors => first(
                &[Self::rejections, Self::outage, Self::rollout, Self::memory_full, Self::slow_node],
                Cause::ClientErrors,
            ),
            Metric::LatencyUs => first(
                &[Self::outage, Self::rollout, Self::slow_node, Self::burst, Self::memory_full, Self::moving],
                Cause::SlowCommands,
            ),
            Metric::Keys => {
                first(&[Self::outage, Self::stopped_node, Self::rollout, Self::missing_keys], Cause::Deletes)
            }
            Metric::HitRatio | Metric::TenantHitRatio => first(
                &[
                    Self::outage,
                    Self::rollout,
                    Self::flush,
                    Self::missing_keys,
                    Self::memory_full,
                    Self::burst,
                    Self::model,
                ],
                Cause::NewKeys,
            ),
            Metric::Calls => first(
                &[Self::outage, Self::stopped_node, Self::slow_node, Self::rejections, Self::slow_commands],
                Cause::TrafficDrop,
            ),
            _ => first(&[Self::burst], Cause::TenantBurst),
        }
    }

    /// Returns `cause` if a series of `metric` is anomalous, with that series' subject. The series to be explained comes first.
    fn shown_by(&self, metric: Metric, cause: Cause) -> Option<Diagnosis> {
        let mut candidates = [self.series].into_iter().chain(self.anomalous.iter().copied());
        candidates.find(|series| series.metric == metric).map(|series| cause.of(&series.subject))
    }

    fn are_most_errors_from_the_cluster(&self) -> bool {
        2.0 * self.rates.sum(|rates| rates.cluster_errors) > self.rates.sum(|rates| rates.errors)
    }

    /// Returns true if a cache that was full all along, and has as much memory as before, evicts more because more reads miss.
    fn do_misses_explain_evictions(&self, tenant: &str) -> bool {
        self.symptoms.is_full_cache(tenant)
            && !self.rates.has_shrunk(tenant)
            && 2.0 * self.rates.sum(|rates| rates.misses) > self.rates.sum(|rates| rates.evictions)
    }

    fn outage(&self) -> Option<Diagnosis> {
        self.outage.clone()
    }

    fn stopped_node(&self) -> Option<Diagnosis> {
        self.stopped_node.map(|name| Cause::NodeDown.of(name))
    }

    fn rollout(&self) -> Option<Diagnosis> {
        let rollout = self.snapshot.rollout.as_ref()?;
        (rollout.moved > 0 && rollout.phase() == RolloutPhase::Running).then(|| Cause::Rollout.of_cluster())
    }

    fn moving(&self) -> Option<Diagnosis> {
        are_partitions_moving(self.snapshot).then(|| Cause::Move.of_cluster())
    }

    fn slow_node(&self) -> Option<Diagnosis> {
        self.shown_by(Metric::AnswerMs, Cause::SlowNode)
    }

    fn slow_commands(&self) -> Option<Diagnosis> {
        self.shown_by(Metric::LatencyUs, Cause::SlowCommands)
    }

    fn rejections(&self) -> Option<Diagnosis> {
        self.shown_by(Metric::AuthFailures, Cause::AuthFailures)
            .or_else(|| self.shown_by(Metric::QuotaRefusals, Cause::Quota))
    }

    fn burst(&self) -> Option<Diagnosis> {
        self.shown_by(Metric::HottestKeyShare, Cause::HotKey)
            .or_else(|| self.shown_by(Metric::TenantReads, Cause::TenantBurst))
    }

    fn memory_full(&self) -> Option<Diagnosis> {
        let evicting = self.shown_by(Metric::TenantEvictions, Cause::MemoryFull);
        evicting.filter(|diagnosis| !self.do_misses_explain_evictions(&diagnosis.subject)).or_else(|| {
            self.shown_by(Metric::OomErrors, Cause::MemoryFull)?;
            Some(Cause::MemoryFull.of(fullest_tenant(self.snapshot)))
        })
    }

    fn flush(&self) -> Option<Diagnosis> {
        (self.rates.sum(|rates| rates.flushes) > 0.0).then(|| Cause::Flush.of_cluster())
    }

    fn missing_keys(&self) -> Option<Diagnosis> {
        let deletes = self.shown_by(Metric::Keys, Cause::Deletes)?;
        let evictions = self.rates.sum(|rates| rates.evictions);
        let expirations = self.rates.sum(|rates| rates.expirations);
        self.flush().or(Some(if evictions.max(expirations) < MIN_REMOVALS {
            deletes
        } else if evictions > expirations {
            Cause::MemoryFull.of(fullest_tenant(self.snapshot))
        } else {
            Cause::MassExpiry.of_cluster()
        }))
    }

    fn model(&self) -> Option<Diagnosis> {
        let is_suspect = |model: &&Model| {
            model.status() == ModelStatus::Production
                && self.snapshot.at - model.changed_at_ms as f64 / 1e3 < NEW_MODEL_S
                && (self.series.subject.is_empty() || self.series.subject == model.tenant)
        };
        let model = self.snapshot.models.iter().find(is_suspect)?;
        // A model that weighs miss costs gives up hits on purpose.
        let weighs_costs =
            self.snapshot.labelled_sum("predis_optimizes_origin_time", "tenant", &model.tenant) > Some(0.0);
        let lead = self
            .rates
            .sum(|rates| if weighs_costs { rates.saved_beyond_lru_s } else { rates.hits_beyond_lru });
        (lead < 0.0).then(|| Cause::Model.of(&model.tenant))
    }
}

/// Returns the tenant that uses the largest share of its memory limit on any node, or "" if none has a limit.
fn fullest_tenant(snapshot: &Snapshot) -> &str {
    fn shares(node: &Metrics) -> impl Iterator<Item = (&str, f64)> {
        node.named("predis_memory_limit_bytes").filter(|limit| limit.value > 0.0).filter_map(|limit| {
            let used = node.named("predis_memory_used_bytes").find(|used| used.labels == limit.labels)?;
            Some((limit.label("tenant"), used.value / limit.value))
        })
    }
    let fullest =
        snapshot.metrics.values().flat_map(shares).max_by(|(_, left), (_, right)| left.total_cmp(right));
    fullest.map_or("", |(tenant, _)| tenant)
}
