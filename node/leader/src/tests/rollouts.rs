//! Every rollout can end, whichever group is lost in whichever state, and a node that joins takes nothing from a healthy group.

use super::{Fixture, PARTITIONS, member};
use crate::placement::count_pending_replicas;
use predis_meta::Action;
use predis_rollout::{Labels, Now, Order, Phase, Rollout, Steering, Terms, serving_group};
use predis_types::NodeId;

const BLUE: [u64; 2] = [1, 2];
const GREEN: [u64; 2] = [3, 4];

/// The states from which a rollout has to be able to end.
const STATES: [(Phase, u32); 5] = [
    (Phase::Running, 50),
    (Phase::Running, 100),
    (Phase::Paused, 50),
    (Phase::Returning, 0),
    (Phase::Returned, 0),
];

impl Fixture {
    /// Returns a cluster whose rollout from blue to green is in `phase` at `share`. A rollback has not moved anything back yet.
    fn rolling_out((phase, share): (Phase, u32)) -> (Fixture, Steering) {
        let mut fixture = Fixture::new(2, &[""; 4]);
        GREEN.into_iter().for_each(|node| fixture.label(node, "green"));
        fixture.settle();
        let (from, to) = ("blue".to_owned(), "green".to_owned());
        let terms =
            Terms { from, to, step: 50, until: 100, every_ms: 1_000, patience_ms: 3_000, health: 0.99 };
        fixture.apply(Rollout::start(&fixture.state, terms, 0).unwrap());
        let mut steering = Steering::new(&fixture.state, &fixture.rollout(), 0);
        while fixture.rollout().share < share.max(50) {
            fixture.steer(&mut steering);
        }
        match phase {
            Phase::Paused => fixture.order(Order::Pause).unwrap(),
            Phase::Returning | Phase::Returned => fixture.order(Order::Back).unwrap(),
            _ => {}
        }
        while fixture.rollout().phase != phase {
            fixture.steer(&mut steering);
        }
        (fixture, steering)
    }

    fn label(&mut self, node: u64, group: &str) {
        let labels = Labels { group: group.to_owned(), ..Labels::default() };
        if let Some(action) = labels.announce(&self.state, NodeId(node)) {
            self.apply(action);
        }
    }

    fn rollout(&self) -> Rollout {
        Rollout::of(&self.state).unwrap()
    }

    fn order(&mut self, order: Order) -> Result<(), String> {
        Rollout::order(&self.state, order, self.now_ms)?.into_iter().for_each(|action| self.apply(action));
        Ok(())
    }

    /// Lets one second pass, in which the leader decides and the partitions move.
    fn steer(&mut self, steering: &mut Steering) {
        self.now_ms += 1_000;
        let pending = self.state.partitions().iter().map(count_pending_replicas(&self.state)).sum();
        let now = Now { mono_ms: self.now_ms, at_ms: self.now_ms };
        let active = Some(self.rollout()).filter(|rollout| !rollout.is_over());
        if let Some(action) =
            active.and_then(|rollout| steering.decide(&self.state, rollout, pending, now).action)
        {
            self.apply(action);
        }
        self.settle();
    }

    /// Takes nodes down one after the other, so that the others take over their partitions.
    fn lose(&mut self, nodes: [u64; 2]) {
        for node in nodes {
            self.down(node);
            self.settle();
        }
    }

    fn forget(&mut self, nodes: [u64; 2]) {
        nodes.into_iter().for_each(|node| self.apply(Action::RemoveNode { node: NodeId(node) }));
    }

    /// Adds a node to a group, and returns how many replicas it gets.
    fn join(&mut self, group: &str) -> usize {
        let node = self.state.next_node_id();
        self.apply(Action::IssueNode { member: member(node.0, "") });
        self.label(node.0, group);
        self.boot(node.0, "");
        self.settle();
        self.state.assigned_partitions(node).count()
    }

    fn assert_served_by(&self, group: &str, nodes: [u64; 2]) {
        assert!(self.rollout().is_over(), "{:?}", self.rollout());
        assert_eq!(serving_group(&self.state), group);
        let held: usize =
            nodes.iter().map(|node| self.state.assigned_partitions(NodeId(*node)).count()).sum();
        assert_eq!(held, 2 * usize::from(PARTITIONS));
    }
}

#[test]
fn the_leader_ends_a_rollout_whose_old_group_is_forgotten() {
    for state in STATES {
        let (mut fixture, mut steering) = Fixture::rolling_out(state);
        fixture.lose(BLUE);
        assert_eq!(fixture.join("blue"), 0, "{state:?}");
        fixture.forget(BLUE);
        fixture.steer(&mut steering);
        assert_eq!(fixture.join("blue"), 0, "{state:?}");
        fixture.assert_served_by("green", GREEN);
    }
}

#[test]
fn an_operator_finishes_a_rollout_whose_old_group_is_down() {
    for state in &STATES[..4] {
        let (mut fixture, mut steering) = Fixture::rolling_out(*state);
        fixture.lose(BLUE);
        assert!(
            fixture.rollout().advice(&fixture.state).contains("`predis ctl rollouts finish`"),
            "{state:?}"
        );
        fixture.steer(&mut steering);
        fixture.order(Order::Finish).unwrap();
        BLUE.into_iter().for_each(|node| fixture.boot(node, ""));
        fixture.steer(&mut steering);
        fixture.assert_served_by("green", GREEN);
    }
}

#[test]
fn a_stuck_rollback_continues_when_the_old_group_returns() {
    let (mut fixture, mut steering) = Fixture::rolling_out((Phase::Returning, 0));
    fixture.lose(BLUE);
    (0..6).for_each(|_| fixture.steer(&mut steering));
    assert!(fixture.rollout().is_stuck);
    assert!(fixture.order(Order::Resume).unwrap_err().contains("rollouts finish"));
    fixture.boot(BLUE[0], "");
    fixture.steer(&mut steering);
    assert_eq!(
        fixture.state.assigned_partitions(NodeId(BLUE[0])).count(),
        0,
        "one node is too few for two replicas"
    );
    fixture.boot(BLUE[1], "");
    (0..2).for_each(|_| fixture.steer(&mut steering));
    fixture.assert_served_by("blue", BLUE);
}

#[test]
fn the_leader_rolls_back_when_the_new_group_is_lost() {
    for state in STATES {
        let (mut fixture, mut steering) = Fixture::rolling_out(state);
        fixture.lose(GREEN);
        assert!(fixture.order(Order::Finish).is_err(), "{state:?}");
        (0..2).for_each(|_| fixture.steer(&mut steering));
        assert_eq!(fixture.join("green"), 0, "{state:?}");
        fixture.assert_served_by("blue", BLUE);
    }
}

#[test]
fn a_group_that_has_taken_over_after_a_rollout_keeps_the_partitions() {
    let (mut fixture, mut steering) = Fixture::rolling_out((Phase::Running, 100));
    (0..3).for_each(|_| fixture.steer(&mut steering));
    fixture.assert_served_by("green", GREEN);
    fixture.lose(GREEN);
    assert_eq!(fixture.join("green"), 0);
    fixture.assert_served_by("blue", BLUE);
    assert!(fixture.join("blue") > 0);
}

#[test]
fn a_new_leader_rolls_back_a_step_that_its_predecessor_proposed() {
    let (mut fixture, _) = Fixture::rolling_out((Phase::Running, 50));
    let before_the_step = Rollout { share: 0, ..fixture.rollout() };
    let mut successor = Steering::new(&fixture.state, &before_the_step, fixture.now_ms);
    fixture.steer(&mut successor);
    assert_eq!(fixture.rollout().reason, "the Raft leader that was driving it is gone");
}
