//! Executes plans on cluster metadata as a cluster would: assignments first, then full syncs, then switchovers.

mod damping;
mod failover;
mod failure_detector;
mod rollouts;
mod standby;
mod stopping;
mod switchover;
mod vacancy;
mod voters;

use crate::regions::{
    DECISIONS, RECOVERIES, async_holders, awaiting_recovery, decision, is_recovery, with_decision,
    with_recovery,
};
use crate::{
    damping::{Damping, quarantined_nodes},
    members,
    placement::{Plan, Planner, plan, progress},
    vacancies::VacancyTracker,
};
use predis_meta::{
    Ack, Action, Addresses, ClusterState, Expect, InSyncChange, MetaCommand, Mode, NewMember, NewTenant,
    PartitionState, PlacementChange, PlacementKind, TenantPlacement, TenantSettings, VERSION,
};
use predis_settings::{HOME_REGION, REGION_COPIES};
use predis_types::{ClusterId, Incarnation, NodeId, PartitionCount, PartitionId, Replica, TenantId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const PARTITIONS: u16 = 16;

struct Fixture {
    state: ClusterState,
    planner: Planner,
    vacancies: VacancyTracker,
    now_ms: u64,
}

fn addresses(node: u64) -> Addresses {
    Addresses { resp: format!("h{node}:1"), grpc: format!("h{node}:2"), metrics: format!("h{node}:3") }
}

fn member(node: u64, region: &str) -> NewMember {
    NewMember {
        id: NodeId(node),
        name: format!("node-{node}"),
        addrs: addresses(node),
        zone: format!("z{node}"),
        region: region.to_owned(),
        weight: 100,
        metadata_version: VERSION,
    }
}

impl Fixture {
    /// Creates nodes 1, 2, ... in the given regions. All are up, and all partitions are assigned to node 1.
    fn new(copies: u8, regions: &[&str]) -> Fixture {
        let mut fixture = Fixture {
            state: ClusterState::new(),
            planner: Planner::default(),
            vacancies: VacancyTracker::default(),
            now_ms: 0,
        };
        let partitions = PartitionCount::new(PARTITIONS).unwrap();
        fixture.apply(Action::create_test_cluster(ClusterId(1), partitions, copies, member(1, regions[0])));
        for (node, region) in (2..).zip(&regions[1..]) {
            fixture.apply(Action::IssueNode { member: member(node, region) });
            fixture.boot(node, region);
        }
        fixture
    }

    fn boot(&mut self, node: u64, region: &str) {
        let incarnation = Incarnation(self.state.node(NodeId(node)).unwrap().incarnation.0 + 1);
        self.apply(Action::Boot {
            node: NodeId(node),
            incarnation,
            addrs: addresses(node),
            zone: format!("z{node}"),
            region: region.to_owned(),
            metadata_version: VERSION,
        });
    }

    fn down(&mut self, node: u64) {
        let incarnation = self.state.node(NodeId(node)).unwrap().incarnation;
        self.apply(Action::NodeDown { node: NodeId(node), incarnation });
    }

    fn set(&mut self, key: &str, value: &str) {
        let value = Some(value.to_owned());
        self.apply(Action::SetConfig { key: key.to_owned(), value, expect: Expect::Any });
    }

    fn apply(&mut self, action: Action) {
        self.apply_as("test", action);
    }

    fn apply_as(&mut self, actor: &str, action: Action) {
        let index = self.state.applied_index() + 1;
        let command = MetaCommand { at_ms: self.now_ms.max(index), actor: actor.into(), action };
        self.state.apply(index, &command).unwrap();
        self.state.check().unwrap();
    }

    /// Returns the quarantined nodes, each with its remaining seconds.
    fn quarantined(&self) -> BTreeMap<u64, u64> {
        let quarantined = quarantined_nodes(&self.state, &Damping::default(), self.now_ms);
        quarantined.into_iter().map(|(node, until_ms)| (node.0, (until_ms - self.now_ms) / 1000)).collect()
    }

    fn is_settled(&self) -> bool {
        let quarantined = quarantined_nodes(&self.state, &Damping::default(), self.now_ms);
        progress(&self.state, self.planner.settings, quarantined).in_place == usize::from(PARTITIONS)
    }

    fn home(&self) -> Option<String> {
        crate::regions::home(&self.state).map(str::to_owned)
    }

    fn region(&self, node: NodeId) -> &str {
        &self.state.node(node).unwrap().region
    }

    /// Executes plans until there is nothing left to do.
    fn settle(&mut self) {
        for _ in 0..50 {
            let Plan { changes, moves } = plan(&self.state, &mut self.planner);
            let idle = changes.is_empty() && moves.is_empty();
            if !changes.is_empty() {
                self.apply(Action::Place { changes });
            } else {
                moves
                    .into_values()
                    .flatten()
                    .for_each(|switchover| self.promote(switchover.partition, switchover.to));
            }
            if !self.sync_replicas() && idle {
                return;
            }
        }
        panic!("the placement does not converge");
    }

    fn promote(&mut self, id: PartitionId, to: NodeId) {
        let partition = self.state.partition(id).unwrap();
        let to = *partition.in_sync.iter().find(|replica| replica.node == to).unwrap();
        let others = partition.replicas.iter().copied().filter(|node| *node != to.node);
        let change = PlacementChange {
            partition: id,
            epoch: partition.epoch,
            version: partition.version,
            replicas: std::iter::once(to.node).chain(others).collect(),
            kind: PlacementKind::Promote { to },
        };
        self.apply(Action::Place { changes: vec![change] });
    }

    /// Acts as the primaries: adds assigned replicas to the in-sync sets, and removes remote ones once the primary is in the
    /// home region. Returns true if any set changed.
    fn sync_replicas(&mut self) -> bool {
        let mut changes = Vec::new();
        for (id, partition) in (0..).map(PartitionId).zip(self.state.partitions()) {
            let Some(primary) = partition.primary else { continue };
            let up =
                partition.replicas.iter().filter_map(|node| self.state.node(*node)).filter(|m| m.is_up());
            let assigned: BTreeSet<Replica> =
                up.map(|m| Replica { node: m.id, incarnation: m.incarnation }).collect();
            let home = self.home();
            let is_remote =
                |replica: &Replica| home.as_deref().is_some_and(|home| self.region(replica.node) != home);
            let mut in_sync = partition.in_sync.clone();
            in_sync.extend(assigned.iter().filter(|replica| !is_remote(replica)));
            if !is_remote(&primary) {
                in_sync.retain(|replica| !is_remote(replica));
            }
            if in_sync != partition.in_sync {
                let PartitionState { epoch, version, .. } = *partition;
                changes.push(InSyncChange { partition: id, epoch, version, in_sync });
            }
        }
        let changed = !changes.is_empty();
        if changed {
            self.apply(Action::ChangeInSync { changes });
        }
        changed
    }

    /// Returns the partitions' distinct layouts: the regions of the in-sync replicas, primary first, and those of the others.
    fn layouts(&self) -> BTreeSet<(Vec<&str>, Vec<&str>)> {
        let layouts = |partition: &PartitionState| {
            let in_sync = |node: &&NodeId| partition.in_sync.iter().any(|replica| replica.node == **node);
            let (synced, others): (Vec<_>, Vec<_>) = partition.replicas.iter().partition(in_sync);
            let regions = |nodes: Vec<&NodeId>| nodes.into_iter().map(|node| self.region(*node)).collect();
            (regions(synced), regions(others))
        };
        self.state.partitions().iter().map(layouts).collect()
    }
}

#[test]
fn without_a_home_region_replicas_are_placed_anywhere() {
    let mut fixture = Fixture::new(2, &["a", "b"]);
    fixture.set(REGION_COPIES.name, "1");
    fixture.settle();
    let everywhere: BTreeSet<_> = [(vec!["a", "b"], vec![]), (vec!["b", "a"], vec![])].into();
    assert_eq!(fixture.layouts(), everywhere);
    fixture.set(HOME_REGION.name, "nowhere");
    fixture.settle();
    assert_eq!(fixture.layouts(), everywhere, "a home region without members is ignored");
    assert!(fixture.is_settled());
}

#[test]
fn only_replicas_in_the_home_region_are_in_sync() {
    let mut fixture = Fixture::new(2, &["a", "a", "b", "b", "c"]);
    fixture.set(HOME_REGION.name, "a");
    fixture.settle();
    assert_eq!(fixture.layouts(), [(vec!["a", "a"], vec![])].into());
    fixture.set(REGION_COPIES.name, "1");
    fixture.settle();
    assert_eq!(fixture.layouts(), [(vec!["a", "a"], vec!["b", "c"])].into());
    assert!(fixture.is_settled());
    for node in [3, 4] {
        let assigned = fixture.state.assigned_partitions(NodeId(node)).count();
        assert_eq!(assigned, usize::from(PARTITIONS) / 2, "evenly over the nodes of a region");
    }
    fixture.set(REGION_COPIES.name, "2");
    fixture.settle();
    assert_eq!(fixture.layouts(), [(vec!["a", "a"], vec!["b", "b", "c"])].into());
    fixture.set(REGION_COPIES.name, "0");
    fixture.settle();
    assert_eq!(fixture.layouts(), [(vec!["a", "a"], vec![])].into());
}

#[test]
fn moving_the_home_region_takes_one_switchover_and_loses_nothing() {
    let mut fixture = Fixture::new(2, &["a", "a", "b", "b"]);
    fixture.set(HOME_REGION.name, "a");
    fixture.set(REGION_COPIES.name, "1");
    fixture.settle();
    let epochs: Vec<_> = fixture.state.partitions().iter().map(|partition| partition.epoch.0).collect();
    fixture.set(HOME_REGION.name, "b");
    fixture.settle();
    assert_eq!(fixture.layouts(), [(vec!["b", "b"], vec!["a"])].into());
    for (partition, before) in fixture.state.partitions().iter().zip(epochs) {
        assert_eq!((partition.epoch.0, partition.lost), (before + 1, 0));
    }
}

#[test]
fn asynchronous_replicas_are_found_after_the_home_region_changes() {
    for (home, copies) in [("a", "1"), ("b", "1"), ("none", "1"), ("b", "0"), ("none", "0")] {
        let mut fixture = Fixture::new(2, &["a", "a", "b"]);
        fixture.set(HOME_REGION.name, "a");
        fixture.set(REGION_COPIES.name, "1");
        fixture.settle();
        fixture.down(1);
        fixture.down(2);
        // Both settings were changed while the home region was failing.
        fixture.set(HOME_REGION.name, home);
        fixture.set(REGION_COPIES.name, copies);
        // With neither `home-region` nor `region-copies` set, the cluster is treated as having no asynchronous replicas.
        let may_have_async_replicas = (home, copies) != ("none", "0");
        let async_only = if may_have_async_replicas { vec![NodeId(3)] } else { vec![] };
        for partition in fixture.state.partitions() {
            // Node 1 counts too if it fell out of sync before the primary failed, and is now outside the home region.
            let is_outdated_remote = home == "b" && !partition.is_last_holder(NodeId(1));
            let outdated = is_outdated_remote.then_some(NodeId(1));
            let expected: Vec<NodeId> = outdated.into_iter().chain(async_only.clone()).collect();
            let holders: Vec<NodeId> =
                async_holders(&fixture.state, partition).map(|member| member.id).collect();
            assert_eq!(holders, expected, "{home} {copies}");
        }
        assert_eq!(awaiting_recovery(&fixture.state).count(), async_only.len() * usize::from(PARTITIONS));
    }
}

#[test]
fn a_clean_stop_is_distinguished_from_a_failure() {
    let mut fixture = Fixture::new(1, &["a", "a", "a"]);
    let stopped = |fixture: &Fixture, node| {
        members::declared_itself_down(&fixture.state, fixture.state.node(NodeId(node)).unwrap())
    };
    fixture.apply_as("node:1", Action::NodeDown { node: NodeId(2), incarnation: Incarnation(1) });
    fixture.apply_as("node:3", Action::NodeDown { node: NodeId(3), incarnation: Incarnation(1) });
    assert_eq!((stopped(&fixture, 2), stopped(&fixture, 3)), (false, true));
    fixture.boot(3, "a");
    fixture.down(3);
    assert!(!stopped(&fixture, 3), "the clean stop was of an earlier incarnation");
}

#[test]
fn only_the_latest_recoveries_are_kept() {
    let mut fixture = Fixture::new(1, &["a"]);
    for at_ms in 1..=20 {
        let times = with_recovery(&fixture.state, at_ms);
        fixture.set(RECOVERIES, &times);
    }
    let known: Vec<u64> = (0..=21).filter(|at_ms| is_recovery(&fixture.state, *at_ms)).collect();
    assert_eq!(known, (5..=20).collect::<Vec<_>>());
}

#[test]
fn the_latest_decisions_can_be_looked_up() {
    let mut fixture = Fixture::new(1, &["a"]);
    for at_ms in 1..=20 {
        let decisions = with_decision(&fixture.state, at_ms, &format!("{at_ms}\n{}", "x".repeat(300)));
        fixture.set(DECISIONS, &decisions);
    }
    let known: Vec<u64> = (0..=21).filter(|at_ms| decision(&fixture.state, *at_ms).is_some()).collect();
    assert_eq!(known, (8..=20).collect::<Vec<_>>());
    assert_eq!(decision(&fixture.state, 20).map(|description| &description[..5]), Some("20 xx"));
    let decisions = with_decision(&fixture.state, 21, &"x".repeat(5000));
    fixture.set(DECISIONS, &decisions);
    assert!(decision(&fixture.state, 21).is_some());
}
