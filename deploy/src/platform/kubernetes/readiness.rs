//! Decides whether a workload's pods are ready, still starting, or stuck and why. It does no I/O.

use super::objects::{Claim, Event, Objects, Pod, Workload};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a pod may stay Pending before the reason is printed.
const NOTICE_DELAY: Duration = Duration::from_secs(30);

/// How long an obstacle that needs the user's help may last before the wait fails.
const STUCK_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the number of ready and of updated pods may stay the same. A pod's termination grace period is added, which
/// covers both saving and loading its keys.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(600);

/// After this many restarts, about 30 seconds after its first start, a container is not expected to recover.
const MAX_RESTARTS: u32 = 3;

const IMAGE_ERRORS: [&str; 4] = ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"];

/// The events with which Cluster Autoscaler and Karpenter announce a new machine for a pod.
const SCALE_UP_EVENTS: [&str; 2] = ["TriggeredScaleUp", "Nominated"];

/// The events of a claim that waits for its pod to be scheduled, and so is not the cause.
const DEFERRED_BINDING_EVENTS: [&str; 2] = ["WaitForFirstConsumer", "WaitForPodScheduled"];

/// What to do after a poll.
#[derive(Debug, PartialEq)]
pub(super) enum Progress {
    Ready,
    /// Keep waiting, and show these messages.
    Waiting {
        notices: Vec<String>,
    },
    /// Delete these pods. They cannot start with their old template, and a StatefulSet would wait for them forever.
    Outdated {
        pods: Vec<String>,
    },
    /// Give up. The log of `failing_pod` may say more.
    Failed {
        message: String,
        failing_pod: Option<String>,
    },
}

/// Why a pod does not start.
struct Obstacle {
    description: String,
    /// What the user can do. `None` if Kubernetes is working on it, such as by adding a machine or pulling the image.
    remedy: Option<&'static str>,
}

/// Follows one StatefulSet or Deployment over consecutive polls.
pub(super) struct Watch<'a> {
    workload: &'a str,
    /// When each pod was first seen Pending, by its UID. The workload's own UID stands for pods that are missing.
    pending_since: BTreeMap<String, Duration>,
    /// Since when each of them has had an obstacle that needs the user. A pod that has waited minutes for a new machine
    /// often gets a brief warning there, such as `NetworkNotReady`, which must not end the wait.
    stuck_since: BTreeMap<String, Duration>,
    /// The UIDs for which a notice has been shown.
    notified: BTreeSet<String>,
    /// The numbers of ready and of updated pods, and when they last changed.
    counts: [usize; 2],
    counts_changed_at: Duration,
}

impl Watch<'_> {
    pub(super) fn new(workload: &str) -> Watch<'_> {
        Watch {
            workload,
            pending_since: BTreeMap::new(),
            stuck_since: BTreeMap::new(),
            notified: BTreeSet::new(),
            counts: [0, 0],
            counts_changed_at: Duration::ZERO,
        }
    }

    /// Evaluates the namespace's objects. `now` is the time since the watch began.
    pub(super) fn observe(&mut self, objects: &Objects, now: Duration) -> Progress {
        let Some(workload) = objects.workload(self.workload) else {
            return Progress::Ready;
        };
        let Workload { metadata, spec, status } = workload;
        let pods: Vec<&Pod> =
            objects.pods.iter().filter(|pod| spec.selector.matches(&pod.metadata.labels)).collect();
        let ready = pods.iter().filter(|pod| pod.is_ready()).count();

        // Until the controller has seen the latest change, the status describes the previous template.
        if status.observed_generation >= metadata.generation {
            if [ready, status.updated_replicas, status.available_replicas] == [spec.replicas; 3] {
                return Progress::Ready;
            }
            let outdated = pods.iter().filter(|pod| is_stuck_on_old_template(pod, workload));
            let outdated: Vec<String> = outdated.map(|pod| pod.metadata.name.clone()).collect();
            if !outdated.is_empty() {
                return Progress::Outdated { pods: outdated };
            }
            // A Deployment's previous pod may be the one that crashes, until it has been replaced.
            let is_updated = status.update_revision.is_some() || status.updated_replicas == spec.replicas;
            if let Some(pod) = pods.iter().find(|pod| is_updated && is_crash_looping(pod)) {
                let name = &pod.metadata.name;
                return Progress::Failed {
                    message: format!("pod {name} keeps crashing"),
                    failing_pod: Some(name.clone()),
                };
            }
        }

        let obstacles = find_obstacles(objects, workload, &pods);
        self.pending_since.retain(|uid, _| obstacles.iter().any(|(blocked, _)| blocked == uid));
        self.stuck_since.retain(|uid, _| {
            obstacles.iter().any(|(blocked, obstacle)| blocked == uid && obstacle.remedy.is_some())
        });
        let mut notices = Vec::new();
        for (uid, obstacle) in &obstacles {
            let elapsed = |since: &mut BTreeMap<String, Duration>| {
                now.saturating_sub(*since.entry((*uid).to_owned()).or_insert(now))
            };
            if let Some(remedy) = obstacle.remedy
                && elapsed(&mut self.stuck_since) >= STUCK_TIMEOUT
            {
                return Progress::Failed {
                    message: format!("{}; {remedy}", obstacle.description),
                    failing_pod: None,
                };
            }
            if elapsed(&mut self.pending_since) >= NOTICE_DELAY && self.notified.insert((*uid).to_owned()) {
                notices.push(format!("still waiting: {}", obstacle.description));
            }
        }

        if self.counts != [ready, status.updated_replicas] {
            self.counts = [ready, status.updated_replicas];
            self.counts_changed_at = now;
        }
        let grace_period_s = pods.iter().map(|pod| pod.spec.termination_grace_period_seconds).max();
        let timeout = PROGRESS_TIMEOUT + Duration::from_secs(grace_period_s.unwrap_or_default());
        if now.saturating_sub(self.counts_changed_at) < timeout {
            return Progress::Waiting { notices };
        }
        let mut message = format!(
            "{} has made no progress for {} minutes: {ready} of {} pods are ready",
            self.workload,
            timeout.as_secs() / 60,
            spec.replicas
        );
        let mut failing_pod = None;
        if let Some((_, obstacle)) = obstacles.first() {
            message += &format!("; {}", obstacle.description);
        } else if let Some(pod) = pods.iter().find(|pod| !pod.is_ready()) {
            message += &format!("; pod {} is not", pod.metadata.name);
            failing_pod = Some(pod.metadata.name.clone());
        }
        Progress::Failed { message, failing_pod }
    }
}

fn is_stuck_on_old_template(pod: &Pod, workload: &Workload) -> bool {
    let revision = pod.metadata.labels.get("controller-revision-hash");
    let is_old = workload.status.update_revision.as_ref().is_some_and(|latest| revision != Some(latest));
    is_old && !pod.is_terminating() && (pod.is_pending() || pod.waiting().is_some())
}

fn is_crash_looping(pod: &Pod) -> bool {
    !pod.is_terminating()
        && pod.waiting().is_some_and(|waiting| waiting.reason == "CrashLoopBackOff")
        && pod.status.container_statuses.iter().any(|container| container.restart_count >= MAX_RESTARTS)
}

/// Returns what holds up each Pending or missing pod, with the UID of the pod or else of the workload.
fn find_obstacles<'a>(
    objects: &Objects,
    workload: &'a Workload,
    pods: &[&'a Pod],
) -> Vec<(&'a str, Obstacle)> {
    let pending = pods.iter().filter(|pod| pod.is_pending() && !pod.is_terminating());
    let mut obstacles: Vec<_> =
        pending.map(|pod| (pod.metadata.uid.as_str(), pod_obstacle(objects, pod))).collect();
    if pods.len() < workload.spec.replicas {
        // A Deployment's pods are created by a ReplicaSet, whose name begins with the Deployment's.
        let name = &workload.metadata.name;
        let failures = objects.events.iter().filter(|event| {
            event.reason == "FailedCreate" && event.involved_object.name.starts_with(name.as_str())
        });
        let cause = describe(failures.max_by_key(|event| event.last_seen()));
        let obstacle = Obstacle {
            description: format!("{name} cannot create its pods: {cause}"),
            remedy: Some("check the namespace's quotas and admission policies"),
        };
        obstacles.push((&workload.metadata.uid, obstacle));
    }
    obstacles
}

fn pod_obstacle(objects: &Objects, pod: &Pod) -> Obstacle {
    let name = &pod.metadata.name;
    let events = objects.events_of(&pod.metadata);
    if let Some(waiting) = pod.waiting().filter(|waiting| IMAGE_ERRORS.contains(&waiting.reason.as_str())) {
        // During a back-off, only the event still has the registry's reply.
        let failure = events.iter().find(|event| event.message.starts_with("Failed to pull"));
        let cause = failure.map_or(&waiting.message, |event| &event.message);
        return Obstacle {
            description: format!("pod {name} cannot pull its image: {}: {cause}", waiting.reason),
            remedy: Some(
                "check --image, and set imagePullSecrets in custom-values.yaml if the registry is private",
            ),
        };
    }
    let claim = objects.claim_of(name).filter(|claim| claim.is_pending());
    if let Some(obstacle) = claim.and_then(|claim| claim_obstacle(objects, claim)) {
        return obstacle;
    }

    let pending =
        |cause: String, remedy| Obstacle { description: format!("pod {name} is Pending: {cause}"), remedy };
    if pod.spec.node_name.is_some() {
        // The pod is being set up on its machine, so earlier scheduling failures no longer matter.
        let event = events.iter().copied().find(|event| event.reason != "FailedScheduling");
        let is_failing = event.is_some_and(Event::is_warning);
        return pending(describe(event), is_failing.then_some("fix the cause and run this command again"));
    }
    if let Some(event) = events.iter().find(|event| SCALE_UP_EVENTS.contains(&event.reason.as_str())) {
        return pending(describe(Some(event)), None);
    }
    // A repeated event keeps its first message, even if the cause has changed. The pod's condition has the latest.
    let cause = match pod.scheduling_failure() {
        Some(message) => format!("FailedScheduling: {}", message.trim().trim_end_matches('.')),
        None => describe(events.first().copied()),
    };
    let remedy = "add machines, lower --cpus or --cache-memory, or set nodeSelector and tolerations in \
                  custom-values.yaml";
    pending(cause, Some(remedy))
}

/// Returns why a Pending claim has no volume, or `None` if its events do not point to the claim itself.
fn claim_obstacle(objects: &Objects, claim: &Claim) -> Option<Obstacle> {
    let mut events = objects.events_of(&claim.metadata);
    events.retain(|event| !DEFERRED_BINDING_EVENTS.contains(&event.reason.as_str()));
    let warning = events.iter().find(|event| event.is_warning());
    // A running provisioner reports `Provisioning`. Without one, there is only the controller's `ExternalProvisioning`.
    let provisioning = events.iter().find(|event| event.reason == "Provisioning");
    let event = warning.or(provisioning).or(events.first())?;
    let is_in_progress = warning.is_none() && provisioning.is_some();
    let remedy = "set storageClass in custom-values.yaml to a class from kubectl get storageclass whose driver is \
                  installed";
    Some(Obstacle {
        description: format!("volume claim {} is Pending: {}", claim.metadata.name, describe(Some(event))),
        remedy: (!is_in_progress).then_some(remedy),
    })
}

fn describe(event: Option<&Event>) -> String {
    match event {
        Some(event) => format!("{}: {}", event.reason, event.message.trim().trim_end_matches('.')),
        None => "Kubernetes has reported no event".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn stateful_set(available: usize) -> Value {
        json!({
            "kind": "StatefulSet",
            "metadata": {"name": "blue", "uid": "set", "generation": 2},
            "spec": {"replicas": 1, "selector": {"matchLabels": {"group": "blue"}}},
            "status": {"observedGeneration": 2, "updatedReplicas": 1, "availableReplicas": available, "updateRevision": "2"},
        })
    }

    fn pod(machine: Option<&str>, status: Value) -> Value {
        json!({
            "kind": "Pod",
            "metadata": {"name": "blue-1", "uid": "pod", "labels": {"group": "blue", "controller-revision-hash": "2"}},
            "spec": {"nodeName": machine, "terminationGracePeriodSeconds": 240},
            "status": status,
        })
    }

    fn unscheduled() -> Value {
        let condition = json!({"type": "PodScheduled", "status": "False", "message": "untolerated taint."});
        pod(None, json!({"phase": "Pending", "conditions": [condition]}))
    }

    fn waiting(phase: &str, reason: &str, restarts: u32) -> Value {
        let container = json!({"restartCount": restarts, "state": {"waiting": {"reason": reason, "message": "back-off"}}});
        pod(Some("machine"), json!({"phase": phase, "containerStatuses": [container]}))
    }

    fn claim() -> Value {
        json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data-blue-1", "uid": "claim"}})
    }

    fn event(uid: &str, kind: &str, reason: &str, message: &str) -> Value {
        json!({
            "kind": "Event", "involvedObject": {"uid": uid, "name": "blue"}, "type": kind, "reason": reason,
            "message": message, "lastTimestamp": null, "eventTime": "2026-01-01T00:00:00.000000Z",
        })
    }

    /// Polls unchanging objects every two seconds. Returns the notices, then the failure, each with its second.
    fn reports(items: &[Value]) -> Vec<(u64, String)> {
        let objects = Objects::of(&[&[stateful_set(0)], items].concat());
        let mut watch = Watch::new("blue");
        let mut reports = Vec::new();
        for second in (0..3600).step_by(2) {
            match watch.observe(&objects, Duration::from_secs(second)) {
                Progress::Waiting { notices } => {
                    reports.extend(notices.into_iter().map(|notice| (second, notice)))
                }
                Progress::Failed { message, .. } => {
                    reports.push((second, message));
                    return reports;
                }
                other => panic!("{other:?}"),
            }
        }
        panic!("the watch never ends");
    }

    #[test]
    fn a_stuck_pod_or_claim_fails_within_a_minute_with_its_event_and_a_remedy() {
        let no_machine = event("pod", "Warning", "FailedScheduling", "an earlier cause");
        let no_class = event("claim", "Normal", "FailedBinding", "no storage class is set");
        let no_driver = event("claim", "Normal", "ExternalProvisioning", "waiting for ebs.csi.aws.com");
        let deferred = event("claim", "Normal", "WaitForFirstConsumer", "waiting");
        let denied = event("pod", "Warning", "Failed", "Failed to pull image: 401");
        let no_secret = event("pod", "Warning", "FailedMount", "secret not found");
        let over_quota = event("set", "Warning", "FailedCreate", "exceeded quota");
        let cases = [
            (
                vec![unscheduled(), claim(), no_machine.clone(), no_class],
                "no storage class is set; set storageClass",
            ),
            (vec![unscheduled(), claim(), no_driver], "ebs.csi.aws.com; set storageClass"),
            (vec![unscheduled(), claim(), no_machine, deferred], "untolerated taint; add machines"),
            (vec![waiting("Pending", "ImagePullBackOff", 0), denied], "401; check --image"),
            (vec![waiting("Pending", "ContainerCreating", 0), no_secret], "FailedMount: secret not found"),
            (vec![over_quota], "blue cannot create its pods: FailedCreate: exceeded quota"),
        ];
        for (items, expected) in cases {
            let reports = reports(&items);
            assert!(matches!(&reports[..], [(30, message)] if message.contains(expected)), "{reports:?}");
        }
    }

    #[test]
    fn slow_progress_is_reported_once_and_awaited() {
        let no_machine = event("pod", "Warning", "FailedScheduling", "Insufficient memory");
        let cases = [
            vec![
                unscheduled(),
                event("pod", "Normal", "TriggeredScaleUp", "in progress"),
                no_machine.clone(),
            ],
            vec![
                waiting("Pending", "ContainerCreating", 0),
                event("pod", "Normal", "Pulling", "in progress"),
                no_machine,
            ],
            vec![unscheduled(), claim(), event("claim", "Normal", "Provisioning", "in progress")],
        ];
        for items in cases {
            let reports = reports(&items);
            assert_eq!(
                reports.iter().map(|(second, _)| *second).collect::<Vec<_>>(),
                [30, 840],
                "{reports:?}"
            );
            assert!(reports.iter().all(|(_, message)| message.ends_with("in progress")), "{reports:?}");
        }
    }

    #[test]
    fn a_warning_after_a_long_wait_fails_only_if_it_lasts() {
        let starting = |kind: &str, reason: &str| {
            let pod = waiting("Pending", "ContainerCreating", 0);
            Objects::of(&[stateful_set(0), pod, event("pod", kind, reason, "details")])
        };
        let pulling = starting("Normal", "Pulling");
        let no_network = starting("Warning", "NetworkNotReady");
        let mut watch = Watch::new("blue");
        let mut fails = |objects: &Objects, second: u64| {
            matches!(watch.observe(objects, Duration::from_secs(second)), Progress::Failed { .. })
        };
        assert!(!fails(&pulling, 0));
        assert!(!fails(&no_network, 120));
        assert!(!fails(&pulling, 130));
        assert!(!fails(&no_network, 160));
        assert!(!fails(&no_network, 188));
        assert!(fails(&no_network, 190));
    }

    #[test]
    fn a_crashing_pod_fails_after_a_few_restarts() {
        assert_eq!(
            reports(&[waiting("Running", "CrashLoopBackOff", 3)]),
            [(0, "pod blue-1 keeps crashing".to_owned())]
        );
        assert_eq!(reports(&[waiting("Running", "CrashLoopBackOff", 1)])[0].0, 840);
    }

    #[test]
    fn only_a_pod_that_does_not_run_is_deleted_for_its_old_template() {
        let observe = |mut pod: Value| {
            pod["metadata"]["labels"]["controller-revision-hash"] = json!("1");
            Watch::new("blue").observe(&Objects::of(&[stateful_set(0), pod]), Duration::ZERO)
        };
        assert_eq!(observe(unscheduled()), Progress::Outdated { pods: vec!["blue-1".to_owned()] });
        assert_eq!(
            observe(pod(Some("machine"), json!({"phase": "Running"}))),
            Progress::Waiting { notices: Vec::new() }
        );
    }

    #[test]
    fn a_stale_status_does_not_count_as_ready() {
        let ready = pod(
            Some("machine"),
            json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}),
        );
        let is_ready = |set: &Value, pod: &Value| {
            Watch::new("blue").observe(&Objects::of(&[set.clone(), pod.clone()]), Duration::ZERO)
                == Progress::Ready
        };
        assert!(is_ready(&stateful_set(1), &ready));
        let mut changed = stateful_set(1);
        changed["metadata"]["generation"] = json!(3);
        assert!(!is_ready(&changed, &ready));
        let mut terminating = ready;
        terminating["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert!(!is_ready(&stateful_set(1), &terminating));
    }
}
