//! Changes the size and the storage class of the pods' volumes, which Helm cannot do.
//!
//! A StatefulSet's volume template is immutable, so the StatefulSet is recreated around its running pods. Their existing
//! claims are then expanded or, for another class, replaced one node at a time.

use super::{
    Kubernetes, NODES,
    objects::{Claim, ClaimSpec, Objects, Workload},
};
use crate::error::Error;
use predis_proto::admin::{NodeStatus, RaftRole};
use serde::Deserialize;
use serde_json::json;
use std::{
    thread,
    time::{Duration, Instant},
};

/// How long the cluster may take to transfer the vote of a node whose volume was replaced.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(300);

/// The number of voters with which a cluster survives the loss of one.
const MIN_VOTERS: usize = 3;

/// What a bound claim needs in order to match its StatefulSet's template.
#[derive(Debug, PartialEq)]
enum Change<'a> {
    Expand { size: &'a str },
    Replace { class: &'a str },
}

fn required_change<'a>(claim: &ClaimSpec, template: &'a ClaimSpec) -> Option<Change<'a>> {
    match &template.storage_class_name {
        // Without a class in the template, a claim keeps the class that was the default at its creation.
        Some(class) if claim.storage_class_name.as_ref() != Some(class) => Some(Change::Replace { class }),
        // A volume cannot shrink, and a larger one does no harm.
        _ => (claim.size_bytes() < template.size_bytes()).then(|| Change::Expand { size: template.size() }),
    }
}

fn is_same_volume(a: &ClaimSpec, b: &ClaimSpec) -> bool {
    a.storage_class_name == b.storage_class_name && a.size_bytes() == b.size_bytes()
}

fn claims_of<'a>(objects: &'a Objects, workload: &'a Workload) -> impl Iterator<Item = &'a Claim> {
    objects.claims.iter().filter(|claim| workload.spec.selector.matches(&claim.metadata.labels))
}

/// Deletes each StatefulSet whose volume template is about to change, so that Helm can create it again.
///
/// Its pods keep running, and the new StatefulSet adopts them. Only claims without a volume are deleted, with their pods.
pub(super) fn release_changed_stateful_sets(kubernetes: &Kubernetes<'_>) -> Result<(), Error> {
    let live = kubernetes.get("statefulsets,persistentvolumeclaims")?;
    for desired in &kubernetes.desired()?.workloads {
        let Some(template) = desired.volume() else { continue };
        let name = &desired.metadata.name;
        // If the StatefulSet is missing, an interrupted run may have deleted it and left its claims.
        if let Some(current) = live.workload(name).and_then(Workload::volume) {
            if is_same_volume(current, template) {
                continue;
            }
            // A misspelled class must not cost a running node its volume.
            let change = claims_of(&live, desired)
                .filter(|claim| !claim.is_pending())
                .find_map(|claim| required_change(&claim.spec, template));
            if let Some(Change::Replace { class }) = change {
                check_class_exists(kubernetes, class)?;
            }
            kubernetes.kubectl(&format!("delete statefulset/{name} --cascade=orphan")).run()?;
        }
        for claim in claims_of(&live, desired).filter(|claim| claim.is_pending()) {
            delete_with_pod(kubernetes, claim)?;
        }
    }
    Ok(())
}

/// Fails if the class is known not to exist. A user who may not read storage classes is not held up.
fn check_class_exists(kubernetes: &Kubernetes<'_>, class: &str) -> Result<(), Error> {
    let found =
        kubernetes.kubectl(&format!("get storageclass/{class} --ignore-not-found --output name")).run();
    if found.is_ok_and(|name| name.trim().is_empty()) {
        return Err(Error::Refused(format!(
            "the storage class {class} does not exist: set storageClass in custom-values.yaml to a class from \
             kubectl get storageclass"
        )));
    }
    Ok(())
}

fn delete_with_pod(kubernetes: &Kubernetes<'_>, claim: &Claim) -> Result<(), Error> {
    let line = format!("delete --ignore-not-found pvc/{} pod/{}", claim.metadata.name, claim.pod());
    kubernetes.kubectl(&line).run().map(drop)
}

/// Makes the bound claims match the templates of their StatefulSets. The nodes must be ready.
pub(super) fn update_claims(kubernetes: &Kubernetes<'_>) -> Result<(), Error> {
    let live = kubernetes.get("statefulsets,persistentvolumeclaims")?;
    for workload in &live.workloads {
        let Some(template) = workload.volume() else { continue };
        for claim in claims_of(&live, workload).filter(|claim| !claim.is_pending()) {
            let name = &claim.metadata.name;
            match required_change(&claim.spec, template) {
                None => {}
                Some(Change::Expand { size }) => expand(kubernetes, claim, size),
                Some(Change::Replace { class }) if workload.metadata.name == NODES => {
                    (kubernetes.log)(&format!("replacing the volume {name} with one of the class {class}"));
                    replace(kubernetes, claim)?;
                }
                // No other pod has a replica of what this volume holds.
                Some(Change::Replace { class }) => (kubernetes.log)(&format!(
                    "warning: the volume {name} keeps its storage class; to discard its contents and use {class}, \
                     run kubectl --namespace {} delete pvc/{name} pod/{}",
                    kubernetes.namespace,
                    claim.pod()
                )),
            }
        }
    }
    Ok(())
}

/// Requests a larger volume. A rejection is only a warning, because the pod works as it did before.
fn expand(kubernetes: &Kubernetes<'_>, claim: &Claim, size: &str) {
    let name = &claim.metadata.name;
    let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
    let message = match kubernetes.kubectl(&format!("patch pvc/{name} --type merge --patch {patch}")).run() {
        Ok(_) => format!("expanding the volume {name} from {} to {size}", claim.spec.size()),
        Err(error) => format!(
            "warning: the volume {name} has {} instead of {size}, so saved keys or the append-only log may not fit: \
             {error}; enable allowVolumeExpansion for its class, or set another storageClass in custom-values.yaml",
            claim.spec.size()
        ),
    };
    (kubernetes.log)(&message);
}

/// Restarts a node with a new, empty volume. It joins as a new member, and gets its partitions from the other nodes.
fn replace(kubernetes: &Kubernetes<'_>, claim: &Claim) -> Result<(), Error> {
    wait_until_redundant(kubernetes)?;
    delete_with_pod(kubernetes, claim)?;
    kubernetes.wait_until_ready(NODES)?;
    wait_until_redundant(kubernetes)
}

/// The part of `predis ctl --json cluster status` that is needed here.
#[derive(Deserialize)]
struct Status {
    nodes: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    id: u64,
    name: String,
    status: String,
    role: String,
}

/// Whether the cluster's membership can survive the loss of a node's disk.
#[derive(Debug, PartialEq)]
enum Membership {
    Redundant,
    /// This member has been replaced by a node of the same name, and no longer votes.
    HasReplacedMember {
        id: u64,
    },
    NotRedundant,
}

impl Status {
    fn membership(&self) -> Membership {
        let is_up = |node: &Member| NodeStatus::from_wire(&node.status) == NodeStatus::Up;
        let is_voter =
            |node: &Member| matches!(RaftRole::from_wire(&node.role), RaftRole::Voter | RaftRole::Leader);
        let is_replaced = |node: &Member| {
            !is_up(node) && self.nodes.iter().any(|other| other.name == node.name && is_up(other))
        };
        if let Some(node) = self.nodes.iter().find(|node| is_replaced(node) && !is_voter(node)) {
            Membership::HasReplacedMember { id: node.id }
        } else if self.nodes.iter().all(is_up)
            && self.nodes.iter().filter(|node| is_voter(node)).count() >= MIN_VOTERS
        {
            Membership::Redundant
        } else {
            Membership::NotRedundant
        }
    }
}

/// Waits until every member is up and every replica is in sync, and forgets the members that were replaced.
fn wait_until_redundant(kubernetes: &Kubernetes<'_>) -> Result<(), Error> {
    let token = kubernetes.folder.read("tokens/admin.token")?;
    let ctl = |line: &str| {
        kubernetes
            .exec(&format!("ctl --json --addr 127.0.0.1:7379 --token-file /dev/stdin {line}"))
            .run_with_input(&token)
    };
    let attempt = || loop {
        let status: Status = serde_json::from_str(&ctl("cluster status")?)
            .map_err(|error| Error::Failed(format!("cannot parse the cluster's status: {error}")))?;
        match status.membership() {
            Membership::Redundant => return ctl("cluster wait --timeout 1h").map(drop),
            Membership::HasReplacedMember { id } => ctl(&format!("cluster forget {id}"))?,
            Membership::NotRedundant => {
                return Err(Error::Failed(format!(
                    "a member is down, or fewer than {MIN_VOTERS} members vote"
                )));
            }
        };
    };
    let started = Instant::now();
    loop {
        match attempt() {
            Err(_) if started.elapsed() < MEMBERSHIP_TIMEOUT => thread::sleep(Duration::from_secs(1)),
            outcome => {
                return outcome.map_err(|error| {
                    error.hint("no further volume was replaced: see predis ctl cluster status, then run this command again")
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(class: Option<&str>, size: &str) -> ClaimSpec {
        ClaimSpec::deserialize(
            json!({"storageClassName": class, "resources": {"requests": {"storage": size}}}),
        )
        .unwrap()
    }

    #[test]
    fn a_claim_is_replaced_only_for_a_class_that_was_asked_for() {
        let claim = volume(Some("gp2"), "2Gi");
        assert_eq!(required_change(&claim, &volume(None, "2048Mi")), None);
        assert_eq!(required_change(&claim, &volume(Some("gp2"), "1Gi")), None);
        assert_eq!(required_change(&claim, &volume(None, "10Gi")), Some(Change::Expand { size: "10Gi" }));
        assert_eq!(
            required_change(&claim, &volume(Some("gp3"), "2Gi")),
            Some(Change::Replace { class: "gp3" })
        );
    }

    /// Each member is written as `NAME STATUS ROLE`, and its ID is its position.
    fn membership(members: &[&str]) -> Membership {
        let nodes = members.iter().zip(1..).map(|(member, id)| {
            let fields: Vec<String> = member.split(' ').map(str::to_owned).collect();
            let [name, status, role] = fields.try_into().unwrap();
            Member { id, name, status, role }
        });
        Status { nodes: nodes.collect() }.membership()
    }

    #[test]
    fn the_next_volume_waits_until_the_last_one_has_passed_on_its_vote() {
        let with = |members: &[&str]| membership(&[&["a up leader", "b up voter"], members].concat());
        assert_eq!(with(&["c down voter", "c up learner"]), Membership::NotRedundant);
        assert_eq!(with(&["c down learner", "c up voter"]), Membership::HasReplacedMember { id: 3 });
        assert_eq!(with(&["c up learner"]), Membership::NotRedundant);
        assert_eq!(with(&["c up voter", "d down learner"]), Membership::NotRedundant);
        assert_eq!(with(&["c up voter"]), Membership::Redundant);
    }
}
