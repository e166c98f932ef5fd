//! The types and random choices from which faults are defined.

use crate::world::{RpcFaultRates, World};
use predis_types::{Rng, SplitMix64};
use std::{cell::Cell, ops::RangeInclusive, rc::Rc, time::Duration};

/// Something that is done to the world.
pub type Action = Box<dyn FnOnce(&mut World)>;

/// One occurrence of a fault.
pub struct Episode {
    /// Injects the fault.
    pub begin: Action,
    /// Heals the fault.
    pub end: Action,
}

/// A kind of fault that a scenario can draw.
#[derive(Clone, Copy)]
pub struct Fault {
    /// Its name.
    pub name: &'static str,
    /// How long one lasts, in milliseconds.
    pub lasts_ms: (u64, u64),
    /// Draws an episode, given the number of nodes.
    pub draw: fn(&mut SplitMix64, u64) -> Episode,
}

impl Fault {
    /// Draws an episode and its duration.
    pub fn episode(&self, rng: &mut SplitMix64, nodes: u64) -> (Duration, Episode) {
        let (least, most) = self.lasts_ms;
        let lasts = Duration::from_millis(within(rng, least..=most));
        (lasts, (self.draw)(rng, nodes))
    }
}

/// The target of a fault: a fixed node, or a role that is resolved when the fault fires.
#[derive(Clone)]
pub struct Victim {
    choice: Choice,
    hit: Rc<Cell<Option<u64>>>,
}

#[derive(Clone, Copy)]
enum Choice {
    Node(u64),
    Leader,
    Primary(u64),
}

impl Victim {
    /// Draws a random node half of the time, and otherwise the leader or a primary.
    pub fn draw(rng: &mut SplitMix64, nodes: u64) -> Victim {
        match rng.below(4) {
            0 => Victim::leader(),
            1 => Victim::primary(rng),
            _ => Victim::of(Choice::Node(1 + rng.below(nodes))),
        }
    }

    /// The Raft leader.
    pub fn leader() -> Victim {
        Victim::of(Choice::Leader)
    }

    /// A primary.
    pub fn primary(rng: &mut SplitMix64) -> Victim {
        Victim::of(Choice::Primary(rng.next_u64()))
    }

    fn of(choice: Choice) -> Victim {
        Victim { choice, hit: Rc::default() }
    }

    /// Creates an episode that calls `begin` and `end` on the same node. It does nothing if no node has the role.
    pub fn episode(
        self,
        begin: impl FnOnce(&mut World, u64) + 'static,
        end: impl FnOnce(&mut World, u64) + 'static,
    ) -> Episode {
        let (hit, then) = (self.hit.clone(), self.hit);
        let choice = self.choice;
        Episode {
            begin: Box::new(move |world| {
                hit.set(match choice {
                    Choice::Node(node) => Some(node),
                    Choice::Leader => world.leader(),
                    Choice::Primary(which) => world.primary(which),
                });
                if let Some(node) = hit.get() {
                    begin(world, node);
                }
            }),
            end: Box::new(move |world| {
                if let Some(node) = then.get() {
                    end(world, node);
                }
            }),
        }
    }
}

/// Creates an episode of gRPC faults on all nodes.
pub(super) fn calls(rates: RpcFaultRates) -> Episode {
    Episode {
        begin: Box::new(move |world| world.set_rpc_faults(rates)),
        end: Box::new(|world| world.set_rpc_faults(RpcFaultRates::default())),
    }
}

/// A number from a range.
pub(crate) fn within(rng: &mut SplitMix64, range: RangeInclusive<u64>) -> u64 {
    range.start() + rng.below(range.end() - range.start() + 1)
}

/// Draws two different nodes out of `nodes`.
pub(crate) fn pair(rng: &mut SplitMix64, nodes: u64) -> (u64, u64) {
    let a = 1 + rng.below(nodes);
    let b = 1 + (a + rng.below(nodes - 1)) % nodes;
    (a, b)
}

impl World {
    /// Sets the gRPC fault rates of all nodes.
    pub fn set_rpc_faults(&mut self, rates: RpcFaultRates) {
        self.hosts.values().for_each(|host| host.set_rpc_faults(rates));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_of_two() {
        let mut rng = SplitMix64::new(1);
        for nodes in 2..6 {
            for _ in 0..100 {
                let (a, b) = pair(&mut rng, nodes);
                assert!(a != b && (1..=nodes).contains(&a) && (1..=nodes).contains(&b), "{a} {b} of {nodes}");
            }
        }
    }
}
