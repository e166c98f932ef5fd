//! Property tests: the placement guarantees hold after every step of a random sequence of joins, leaves, weight changes and
//! changes of the replication factor.

use predis_router::{Balance, Moves, PlacementNode, place};
use predis_types::NodeId;
use proptest::prelude::*;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
enum Event {
    Join { zone: u8, region: u8, weight: u32 },
    Drain(usize),
    Remove(usize),
    SetWeight(usize, u32),
    SetReplicationFactor(u8),
}

fn event(weights: impl Strategy<Value = u32> + Clone) -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => (0u8..4, 0u8..2, weights.clone())
            .prop_map(|(zone, region, weight)| Event::Join { zone, region, weight }),
        2 => any::<usize>().prop_map(Event::Drain),
        2 => any::<usize>().prop_map(Event::Remove),
        2 => (any::<usize>(), weights).prop_map(|(at, weight)| Event::SetWeight(at, weight)),
        1 => (1u8..=4).prop_map(Event::SetReplicationFactor),
    ]
}

struct History {
    nodes: Vec<PlacementNode>,
    next: u64,
    replication_factor: u8,
    replicas: Vec<Vec<NodeId>>,
}

impl History {
    fn new(partitions: usize, replication_factor: u8) -> History {
        History { nodes: Vec::new(), next: 1, replication_factor, replicas: vec![Vec::new(); partitions] }
    }

    fn join(&mut self, zone: String, region: String, weight: u32) {
        self.nodes.push(PlacementNode { id: NodeId(self.next), weight, zone, region, eligible: true });
        self.next += 1;
    }

    fn apply(&mut self, event: &Event) {
        let node_count = self.nodes.len().max(1);
        match *event {
            Event::Join { zone, region, weight } => self.join(zone.to_string(), region.to_string(), weight),
            Event::Drain(at) => {
                self.nodes.get_mut(at % node_count).into_iter().for_each(|node| node.eligible = false);
            }
            Event::Remove(at) if !self.nodes.is_empty() => _ = self.nodes.remove(at % node_count),
            Event::Remove(_) => {}
            Event::SetWeight(at, weight) => {
                self.nodes.get_mut(at % node_count).into_iter().for_each(|node| node.weight = weight);
            }
            Event::SetReplicationFactor(replication_factor) => self.replication_factor = replication_factor,
        }
    }

    fn place(&mut self) -> Moves {
        let after = place(&self.nodes, self.replication_factor, &self.replicas);
        let moves = Moves::between(&self.replicas, &after);
        self.replicas = after;
        moves
    }

    fn balance(&self) -> Balance {
        Balance::of(&self.nodes, self.replication_factor, &self.replicas)
    }

    /// Checks that every node's primary count is its weighted share, rounded down or up.
    fn check_primary_shares(&self) -> Result<(), String> {
        let mut primary_counts: BTreeMap<NodeId, u128> = BTreeMap::new();
        self.replicas
            .iter()
            .filter_map(|assigned| assigned.first())
            .for_each(|id| *primary_counts.entry(*id).or_default() += 1);
        let eligible = || self.nodes.iter().filter(|node| node.eligible && node.weight > 0);
        let weights: u128 = eligible().map(|node| u128::from(node.weight)).sum();
        for node in eligible() {
            let scaled = u128::from(node.weight) * self.replicas.len() as u128;
            let actual = primary_counts.get(&node.id).copied().unwrap_or(0);
            if actual < scaled / weights || actual > scaled.div_ceil(weights) {
                return Err(format!("{} has {actual} primaries, share {scaled}/{weights}", node.id));
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_history_keeps_replicas_apart_and_primaries_even(
        replication_factor in 1u8..=4,
        events in prop::collection::vec(event(prop_oneof![Just(100u32), 1u32..300]), 1..20),
    ) {
        let mut history = History::new(64, replication_factor);
        for event in &events {
            history.apply(event);
            let before = history.replicas.clone();
            history.place();
            let balance = history.balance();
            prop_assert_eq!(balance.replica_violations, 0, "{:?}", event);
            prop_assert_eq!(balance.zone_violations, 0, "{:?}", event);
            if let Err(uneven) = history.check_primary_shares() {
                prop_assert!(false, "{:?}: {}", event, uneven);
            }
            prop_assert_eq!(&place(&history.nodes, history.replication_factor, &before), &history.replicas, "not deterministic");
            prop_assert_eq!(history.place(), Moves::default(), "placing again moves");
        }
    }

    #[test]
    fn equal_nodes_move_little_and_stay_even(zones in 1u64..=4, joins in 3u64..13, leaver in any::<prop::sample::Index>()) {
        let mut history = History::new(512, 2);
        for number in 0..joins {
            history.join((number % zones).to_string(), String::new(), 100);
            let moves = history.place();
            let min_moves = 1024 / history.nodes.len();
            if history.nodes.len() > 2 && (zones == 1 || number >= zones) {
                prop_assert!(moves.replicas as f64 <= 1.1 * min_moves as f64, "{} nodes: {:?}", number + 1, moves);
            }
            prop_assert!(history.balance().primaries_max_over_mean <= 1.05);
        }
        let at = leaver.index(history.nodes.len());
        let id = history.nodes[at].id;
        let assigned = history.replicas.iter().filter(|assigned| assigned.contains(&id)).count();
        history.nodes[at].eligible = false;
        let moves = history.place();
        // With several zones, a leave also changes the other zones' shares, so these bounds hold only for one zone.
        if zones == 1 {
            prop_assert!(moves.replicas as f64 <= 1.1 * assigned as f64, "{:?} for {}", moves, assigned);
            prop_assert!(history.balance().replicas_max_over_mean <= 1.05);
        }
        prop_assert!(history.balance().primaries_max_over_mean <= 1.05);
        prop_assert!(history.replicas.iter().all(|assigned| !assigned.contains(&id)));
    }
}
