//! The Kubernetes objects that a deployment reads from `kubectl`, reduced to the fields that it uses.

use crate::error::Error;
use serde::Deserialize;
use std::collections::BTreeMap;

pub(super) type Labels = BTreeMap<String, String>;

/// The result of one `kubectl` call, sorted by kind.
#[derive(Debug, Default)]
pub(super) struct Objects {
    /// StatefulSets and Deployments.
    pub(super) workloads: Vec<Workload>,
    pub(super) pods: Vec<Pod>,
    pub(super) claims: Vec<Claim>,
    pub(super) events: Vec<Event>,
    pub(super) prometheuses: Vec<Prometheus>,
    pub(super) service_monitors: Vec<Metadata>,
    pub(super) prometheus_rules: Vec<Metadata>,
    pub(super) namespaces: Vec<Metadata>,
}

#[derive(Deserialize)]
#[serde(tag = "kind")]
enum Object {
    List {
        items: Vec<Object>,
    },
    #[serde(alias = "Deployment")]
    StatefulSet(Workload),
    Pod(Pod),
    PersistentVolumeClaim(Claim),
    Event(Event),
    Prometheus(Prometheus),
    ServiceMonitor {
        metadata: Metadata,
    },
    PrometheusRule {
        metadata: Metadata,
    },
    Namespace {
        metadata: Metadata,
    },
    #[serde(other)]
    Other,
}

impl Objects {
    /// Parses a sequence of JSON objects and lists.
    pub(super) fn parse(json: &str) -> Result<Objects, Error> {
        let mut objects = Objects::default();
        for object in serde_json::Deserializer::from_str(json).into_iter() {
            objects.add(
                object.map_err(|error| Error::Failed(format!("cannot parse kubectl's output: {error}")))?,
            );
        }
        Ok(objects)
    }

    fn add(&mut self, object: Object) {
        match object {
            Object::List { items } => items.into_iter().for_each(|item| self.add(item)),
            Object::StatefulSet(workload) => self.workloads.push(workload),
            Object::Pod(pod) => self.pods.push(pod),
            Object::PersistentVolumeClaim(claim) => self.claims.push(claim),
            Object::Event(event) => self.events.push(event),
            Object::Prometheus(prometheus) => self.prometheuses.push(prometheus),
            Object::ServiceMonitor { metadata } => self.service_monitors.push(metadata),
            Object::PrometheusRule { metadata } => self.prometheus_rules.push(metadata),
            Object::Namespace { metadata } => self.namespaces.push(metadata),
            Object::Other => {}
        }
    }

    pub(super) fn workload(&self, name: &str) -> Option<&Workload> {
        self.workloads.iter().find(|workload| workload.metadata.name == name)
    }

    /// Returns the volume claim of a StatefulSet's pod.
    pub(super) fn claim_of(&self, pod: &str) -> Option<&Claim> {
        self.claims.iter().find(|claim| claim.pod() == pod)
    }

    /// Returns the events about an object, the latest first.
    pub(super) fn events_of(&self, object: &Metadata) -> Vec<&Event> {
        let mut events: Vec<_> =
            self.events.iter().filter(|event| event.involved_object.uid == object.uid).collect();
        events.sort_by_key(|event| event.last_seen());
        events.reverse();
        events
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) uid: String,
    pub(super) generation: u64,
    pub(super) labels: Labels,
    pub(super) deletion_timestamp: Option<String>,
}

/// A label selector. The empty one matches everything.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Selector {
    pub(super) match_labels: Labels,
    match_expressions: Vec<Requirement>,
}

#[derive(Debug, Deserialize)]
struct Requirement {
    key: String,
    operator: Operator,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Debug, Deserialize)]
enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

impl Selector {
    pub(super) fn matches(&self, labels: &Labels) -> bool {
        let is_met = |requirement: &Requirement| {
            let value = labels.get(&requirement.key);
            let is_listed = value.is_some_and(|value| requirement.values.contains(value));
            match requirement.operator {
                Operator::In => is_listed,
                Operator::NotIn => !is_listed,
                Operator::Exists => value.is_some(),
                Operator::DoesNotExist => value.is_none(),
            }
        };
        self.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.match_expressions.iter().all(is_met)
    }
}

/// A StatefulSet or a Deployment.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Workload {
    pub(super) metadata: Metadata,
    pub(super) spec: WorkloadSpec,
    pub(super) status: WorkloadStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct WorkloadSpec {
    pub(super) replicas: usize,
    pub(super) selector: Selector,
    pub(super) volume_claim_templates: Vec<Claim>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct WorkloadStatus {
    pub(super) observed_generation: u64,
    pub(super) updated_replicas: usize,
    pub(super) available_replicas: usize,
    /// The revision that a StatefulSet's pods are updated to.
    pub(super) update_revision: Option<String>,
}

impl Workload {
    /// Returns the volume that each pod of a StatefulSet gets.
    pub(super) fn volume(&self) -> Option<&ClaimSpec> {
        self.spec.volume_claim_templates.first().map(|template| &template.spec)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Pod {
    pub(super) metadata: Metadata,
    pub(super) spec: PodSpec,
    pub(super) status: PodStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PodSpec {
    /// The machine, once the pod is scheduled.
    pub(super) node_name: Option<String>,
    pub(super) termination_grace_period_seconds: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PodStatus {
    phase: Phase,
    conditions: Vec<Condition>,
    pub(super) container_statuses: Vec<ContainerStatus>,
}

/// The phase of a pod or of a volume claim.
#[derive(Debug, Default, Deserialize, PartialEq)]
enum Phase {
    #[default]
    Pending,
    #[serde(other)]
    Later,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ContainerStatus {
    pub(super) restart_count: u32,
    pub(super) state: ContainerState,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ContainerState {
    pub(super) waiting: Option<Waiting>,
}

/// Why a container is not running.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Waiting {
    pub(super) reason: String,
    pub(super) message: String,
}

impl Pod {
    pub(super) fn is_pending(&self) -> bool {
        self.status.phase == Phase::Pending
    }

    pub(super) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    pub(super) fn is_ready(&self) -> bool {
        let is_ready = |condition: &Condition| condition.r#type == "Ready" && condition.status == "True";
        !self.is_terminating() && self.status.conditions.iter().any(is_ready)
    }

    /// Returns why the scheduler's latest attempt found no machine.
    pub(super) fn scheduling_failure(&self) -> Option<&str> {
        let is_failure =
            |condition: &&Condition| condition.r#type == "PodScheduled" && condition.status == "False";
        self.status.conditions.iter().find(is_failure).map(|condition| condition.message.as_str())
    }

    pub(super) fn waiting(&self) -> Option<&Waiting> {
        self.status.container_statuses.iter().find_map(|container| container.state.waiting.as_ref())
    }
}

/// A PersistentVolumeClaim, or a StatefulSet's template for one.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Claim {
    pub(super) metadata: Metadata,
    pub(super) spec: ClaimSpec,
    status: ClaimStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ClaimSpec {
    pub(super) storage_class_name: Option<String>,
    resources: Resources,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Resources {
    requests: Requests,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Requests {
    storage: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ClaimStatus {
    phase: Phase,
}

impl Claim {
    /// Returns true until a volume is bound to the claim.
    pub(super) fn is_pending(&self) -> bool {
        self.status.phase == Phase::Pending
    }

    /// Returns the name of the pod that uses the claim.
    pub(super) fn pod(&self) -> &str {
        self.metadata.name.strip_prefix("data-").unwrap_or_default()
    }
}

impl ClaimSpec {
    /// Returns the requested size as a Kubernetes quantity, such as `3Gi`.
    pub(super) fn size(&self) -> &str {
        &self.resources.requests.storage
    }

    /// Returns the requested size. Sizes cannot be compared as text, because the API server rewrites `1024Gi` as `1Ti`.
    pub(super) fn size_bytes(&self) -> Option<u64> {
        let size = self.size();
        let (count, unit) = size.split_at(size.find(|c: char| !c.is_ascii_digit()).unwrap_or(size.len()));
        let (prefix, base) = unit.strip_suffix('i').map_or((unit, 1000_u64), |prefix| (prefix, 1024));
        let power =
            ["", "K", "M", "G", "T", "P"].iter().position(|known| known.eq_ignore_ascii_case(prefix))?;
        count.parse::<u64>().ok()?.checked_mul(base.pow(power as u32))
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Event {
    pub(super) involved_object: Metadata,
    pub(super) reason: String,
    pub(super) message: String,
    r#type: String,
    last_timestamp: Option<String>,
    event_time: Option<String>,
    series: Option<Series>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Series {
    last_observed_time: Option<String>,
}

impl Event {
    pub(super) fn is_warning(&self) -> bool {
        self.r#type == "Warning"
    }

    /// Returns the RFC 3339 time at which the event last occurred. Components differ in which field they set.
    pub(super) fn last_seen(&self) -> Option<&String> {
        let repeated = self.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
        repeated.max(self.last_timestamp.as_ref()).max(self.event_time.as_ref())
    }
}

/// A Prometheus server of Prometheus Operator.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Prometheus {
    pub(super) metadata: Metadata,
    pub(super) spec: PrometheusSpec,
}

/// A missing object selector matches nothing. A missing namespace selector matches the server's own namespace.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PrometheusSpec {
    pub(super) service_monitor_selector: Option<Selector>,
    pub(super) service_monitor_namespace_selector: Option<Selector>,
    pub(super) rule_selector: Option<Selector>,
    pub(super) rule_namespace_selector: Option<Selector>,
}

#[cfg(test)]
impl Objects {
    pub(super) fn of(items: &[serde_json::Value]) -> Objects {
        Objects::parse(&serde_json::json!({"kind": "List", "items": items}).to_string()).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn consecutive_objects_are_parsed_and_other_kinds_are_skipped() {
        let objects =
            Objects::parse(r#"{"kind": "Service"} {"kind": "Deployment"} {"kind": "StatefulSet"}"#).unwrap();
        assert_eq!(objects.workloads.len(), 2);
        assert!(Objects::parse("No resources found").is_err());
    }

    #[test]
    fn sizes_are_read_in_every_unit() {
        let bytes = |size: &str| {
            ClaimSpec::deserialize(json!({"resources": {"requests": {"storage": size}}}))
                .unwrap()
                .size_bytes()
        };
        assert_eq!(bytes("1Ti"), bytes("1024Gi"));
        assert_eq!(
            [bytes("3Mi"), bytes("2G"), bytes("5k"), bytes("7")],
            [3 << 20, 2_000_000_000, 5000, 7].map(Some)
        );
        assert_eq!([bytes(""), bytes("1x"), bytes("99999999Pi")], [None; 3]);
    }

    #[test]
    fn selectors_evaluate_expressions() {
        let labels = Labels::from([("team".to_owned(), "cache".to_owned())]);
        let matches = |key: &str, operator: &str| {
            let expression = json!({"key": key, "operator": operator, "values": ["cache"]});
            Selector::deserialize(json!({"matchExpressions": [expression]})).unwrap().matches(&labels)
        };
        let operators = ["In", "NotIn", "Exists", "DoesNotExist"];
        assert_eq!(operators.map(|operator| matches("team", operator)), [true, false, true, false]);
        assert_eq!(operators.map(|operator| matches("other", operator)), [false, true, false, true]);
    }
}
