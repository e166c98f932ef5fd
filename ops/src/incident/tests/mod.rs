//! Tests of incidents on a simulated cluster, from its polls to the events that are exported.

mod causes;
mod detection;
mod planned;
mod plans;
mod reference;
mod rules;
mod storage;
mod views;

use super::{
    cause::{Cause, Diagnosis},
    record::{Event, Incident},
    rules::Rule,
    tracker::{Incidents, Observation},
};
use crate::{
    Config,
    series::{Metric, SeriesId, Signals, UnixSeconds},
    snapshot::Snapshot,
    store::Store,
};
use predis_client::Metrics;
use predis_proto::admin::{self, Model, Node, Rollout, StatusReply, Tenant};
use std::collections::BTreeMap;

const POLL_S: f64 = 5.0;
const START: UnixSeconds = 1_800_000_000.0;

fn parse_rules(toml: &str) -> Vec<Rule> {
    Config::parse(toml).unwrap().rule
}

/// Three healthy nodes with the tenant `shop`. A test changes the fields, and then polls.
struct Cluster {
    at: UnixSeconds,
    status: StatusReply,
    /// The metrics of each node, in the Prometheus format.
    metrics: &'static str,
    evicting_syncs: u64,
    evicting_syncs_per_poll: u64,
    rollout: Option<Rollout>,
    models: Vec<Model>,
    values: BTreeMap<SeriesId, f64>,
    error: Option<&'static str>,
    rules: Vec<Rule>,
    store: Store,
    incidents: Incidents,
    previous: Snapshot,
}

impl Cluster {
    fn new() -> Cluster {
        let node = |id| Node {
            id,
            name: format!("node-{id}"),
            status: "up".to_owned(),
            mode: "active".to_owned(),
            incarnation: 1,
            last_clean_stop: Some(0),
            weight: 100,
            primaries: 10,
            ..Node::default()
        };
        let shop = Tenant {
            name: "shop".to_owned(),
            placement: "spread".to_owned(),
            memory_bytes: Some(1000),
            ..Tenant::default()
        };
        let status = StatusReply {
            answered_by: 1,
            partition_count: 30,
            partitions_in_place: Some(30),
            nodes: (1..=3).map(node).collect(),
            tenants: vec![shop],
            ..StatusReply::default()
        };
        let values = [
            (Metric::Calls.id(), 1000.0),
            (Metric::Keys.id(), 50_000.0),
            (Metric::HitRatio.id(), 0.9),
            (Metric::TenantHitRatio.of("shop"), 0.9),
            (Metric::TenantReads.of("shop"), 800.0),
            (Metric::TenantEvictions.of("shop"), 0.0),
            (Metric::HottestKeyShare.id(), 0.01),
            (Metric::LatencyUs.id(), 10.0),
            (Metric::AnswerMs.of("node-1"), 2.0),
            (Metric::AnswerMs.of("node-2"), 2.0),
            (Metric::AnswerMs.of("node-3"), 2.0),
            (Metric::Connections.id(), 20.0),
            (Metric::Errors.id(), 0.0),
            (Metric::OomErrors.id(), 0.0),
            (Metric::AuthFailures.id(), 0.0),
            (Metric::QuotaRefusals.id(), 0.0),
        ];
        let store = Store::in_memory();
        Cluster {
            at: START,
            status,
            metrics: "predis_lease_valid 1",
            evicting_syncs: 0,
            evicting_syncs_per_poll: 0,
            rollout: None,
            models: Vec::new(),
            values: values.into(),
            error: None,
            rules: Vec::new(),
            incidents: Incidents::open(&store, None),
            store,
            previous: Snapshot::default(),
        }
    }

    /// Returns a cluster whose detectors have finished their training.
    fn trained() -> Cluster {
        let mut cluster = Cluster::new();
        cluster.poll(70);
        cluster
    }

    fn set(&mut self, series: &str, value: f64) {
        self.values.insert(series.parse().unwrap(), value);
    }

    fn set_hit_ratio(&mut self, ratio: f64) {
        self.set("hit_ratio", ratio);
        self.set("tenant_hit_ratio/shop", ratio);
    }

    fn node(&mut self, id: usize) -> &mut Node {
        &mut self.status.nodes[id - 1]
    }

    fn kill(&mut self, id: usize) {
        self.node(id).status = "down".to_owned();
    }

    fn stop(&mut self, id: usize) {
        self.kill(id);
        let node = self.node(id);
        node.last_clean_stop = node.last_clean_stop.and(Some(node.incarnation));
    }

    fn start(&mut self, id: usize) {
        self.node(id).status = "up".to_owned();
        self.node(id).incarnation += 1;
    }

    fn set_rollout(&mut self, phase: &str, reason: &str) {
        self.rollout = Some(Rollout {
            number: 1,
            phase: phase.to_owned(),
            moved: 10,
            reason: reason.to_owned(),
            history: vec![admin::Event { at_ms: (self.at * 1e3) as u64, ..admin::Event::default() }],
            ..Rollout::default()
        });
    }

    fn promote_model(&mut self) {
        self.models.push(Model {
            id: "abc".to_owned(),
            tenant: "shop".to_owned(),
            status: "production".to_owned(),
            changed_at_ms: (self.at * 1e3) as u64,
            ..Model::default()
        });
    }

    fn snapshot(&self) -> Snapshot {
        let page = format!(
            "{}\npredis_evicting_syncs_total{{tenant=\"shop\"}} {}",
            self.metrics, self.evicting_syncs
        );
        Snapshot {
            at: self.at,
            status: self.status.clone(),
            metrics: self.status.up_nodes().map(|node| (node.id, Metrics::parse(&page))).collect(),
            rollout: self.rollout.clone(),
            models: self.models.clone(),
            ..Snapshot::default()
        }
    }

    /// A hit ratio weighs as much as the lookups behind it.
    fn signals(&self) -> Signals {
        let mut signals = Signals::new(POLL_S);
        let reads = |tenant: &str| -> f64 {
            let is_counted = |series: &SeriesId| {
                series.metric == Metric::TenantReads && (tenant.is_empty() || series.subject == tenant)
            };
            self.values.iter().filter(|(series, _)| is_counted(series)).map(|(_, reads)| reads).sum()
        };
        for (series, value) in self.values.iter().filter(|_| self.error.is_none()) {
            match series.metric {
                Metric::HitRatio | Metric::TenantHitRatio => {
                    signals.set_weighted(series.clone(), *value, reads(&series.subject) * POLL_S);
                }
                _ => signals.set(series.clone(), *value),
            }
        }
        signals
    }

    fn poll(&mut self, count: usize) {
        for _ in 0..count {
            self.at += POLL_S;
            self.evicting_syncs += self.evicting_syncs_per_poll;
            let snapshot = self.snapshot();
            let observation = Observation {
                at: self.at,
                snapshot: self.error.map_or(Ok(&snapshot), Err),
                previous: &self.previous,
                signals: &self.signals(),
            };
            self.incidents.observe(observation, &self.rules);
            if self.error.is_none() {
                self.previous = snapshot;
            }
        }
    }

    /// Simulates a restart of `predis ops`.
    fn restart_ops(&mut self) {
        self.incidents = Incidents::open(&self.store, None);
        self.previous = Snapshot::default();
    }

    fn all(&self) -> Vec<Incident> {
        self.incidents.journal().all().cloned().collect()
    }

    fn diagnoses(&self) -> Vec<Diagnosis> {
        self.all().iter().map(Incident::diagnosis).collect()
    }

    /// Returns the texts that were logged since the last call.
    fn log(&mut self) -> Vec<String> {
        self.incidents.take_events().into_iter().map(|event| event.text).collect()
    }
}
