//! Which nodes hold a seat in which partition: kept, dropped, filled and evened out.
//!
//! Who is primary is decided later. But a seat that is taken from a primary with too many, by a node with too
//! few, carries the primaryship along: otherwise two nodes of one zone, which never share a partition, could
//! only pass it on by way of a third.

use super::layout::Layout;
use super::offers::Offers;
use super::paths::{self, Cost, Gives, Step};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The seats while they are worked on. Nodes and partitions are indices.
pub(super) struct Seats<'a> {
    layout: &'a Layout,
    ranks: &'a [Vec<u16>],
    /// What eligible nodes held before.
    before: Vec<Vec<usize>>,
    held: Vec<Vec<usize>>,
    of: Vec<BTreeSet<usize>>,
    /// Where each partition's primary was, as long as it has a seat; or the one that took its seat and place.
    leads: Vec<Option<usize>>,
    /// How many partitions each node leads by that.
    led: Vec<usize>,
    /// Whether only seats that are new anyway may be moved.
    only_new: bool,
    offers: Offers,
}

/// Offers of seats apart from each other: whether a primaryship goes along changes with how many the two lead.
const FOLLOWS: usize = 0;
const LEADS: usize = 1;

impl<'a> Seats<'a> {
    /// Everything as it was, each node once in a partition; `was` is each partition's primary, if eligible.
    pub(super) fn new(
        layout: &'a Layout,
        ranks: &'a [Vec<u16>],
        before: Vec<Vec<usize>>,
        was: &[Option<usize>],
    ) -> Self {
        let mut held = before.clone();
        for seats in &mut held {
            let mut seen = BTreeSet::new();
            seats.retain(|&at| seen.insert(at));
        }
        let mut of = vec![BTreeSet::new(); layout.nodes.len()];
        for (partition, seats) in held.iter().enumerate() {
            seats.iter().for_each(|&at| _ = of[at].insert(partition));
        }
        let mut led = vec![0; layout.nodes.len()];
        was.iter().flatten().for_each(|&at| led[at] += 1);
        let offers = Offers::new(layout.nodes.len(), 2);
        Seats { layout, ranks, before, held, of, leads: was.to_vec(), led, only_new: false, offers }
    }

    /// The seats of a partition: those it had before first, in their order.
    pub(super) fn held(&self, partition: usize) -> &[usize] {
        &self.held[partition]
    }

    /// Who leads a partition so far.
    pub(super) fn leader(&self, partition: usize) -> Option<usize> {
        self.leads[partition]
    }

    /// Whether a seat was there before.
    pub(super) fn was_held(&self, partition: usize, node: usize) -> bool {
        self.before[partition].contains(&node)
    }

    /// Drops seats beyond `copies`, and as many as must go for the zones to be distinct.
    pub(super) fn drop_misplaced(&mut self) {
        for partition in 0..self.held.len() {
            loop {
                let seats = &self.held[partition];
                if seats.len() <= self.layout.copies && self.layout.shortfall(seats.iter().copied()) == 0 {
                    break;
                }
                let Some(&worst) = seats.iter().min_by_key(|&&at| {
                    let rest = seats.iter().copied().filter(|&other| other != at);
                    (
                        self.layout.shortfall(rest),
                        self.leads[partition] == Some(at),
                        Reverse(self.excess(at)),
                        at,
                    )
                }) else {
                    break;
                };
                self.remove(partition, worst);
            }
        }
    }

    /// Gives every partition the seats it lacks, to nodes with room, by preference.
    pub(super) fn fill(&mut self) {
        for partition in 0..self.held.len() {
            while self.held[partition].len() < self.layout.copies {
                let candidates = (0..self.layout.nodes.len())
                    .filter(|at| !self.held[partition].contains(at))
                    .map(|at| (self.fill_cost(partition, at), at));
                let Some((_, best)) = candidates.min() else { break };
                self.held[partition].push(best);
                self.of[best].insert(partition);
            }
        }
    }

    /// Moves seats until every node is within its bounds, as few as will do: those that are new first.
    pub(super) fn balance(&mut self) {
        for only_new in [true, false] {
            self.only_new = only_new;
            self.offers.clear();
            while let Some(path) = self.next_path() {
                path.into_iter().for_each(|step| self.give(step));
            }
        }
    }

    fn next_path(&mut self) -> Option<Vec<Step>> {
        let counts: Vec<usize> = self.of.iter().map(BTreeSet::len).collect();
        let bounds = &self.layout.seats;
        paths::rebalancing(bounds, &counts, |sources, targets| paths::shortest(self, sources, targets))
    }

    fn give(&mut self, step: Step) {
        let carried = self.leads[step.partition] == Some(step.from) && self.carries(step.from, step.to);
        self.remove(step.partition, step.from);
        self.held[step.partition].push(step.to);
        self.of[step.to].insert(step.partition);
        if carried {
            self.leads[step.partition] = Some(step.to);
            self.led[step.to] += 1;
        }
        for at in self.held[step.partition].clone() {
            self.offer(step.partition, at);
        }
    }

    /// Notes to whom a node could give its seat in a partition, if anybody has asked it for something.
    fn offer(&mut self, partition: usize, from: usize) {
        if !self.offers.knows(from) || (self.only_new && self.was_held(partition, from)) {
            return;
        }
        let class = if self.leads[partition] == Some(from) { LEADS } else { FOLLOWS };
        for to in (0..self.layout.nodes.len()).filter(|&to| to != from) {
            if self.permits(partition, from, to) {
                self.offers.note(from, to, class, self.cost(partition, from, to));
            }
        }
    }

    /// What a node can best give to another, and at what cost as things are now.
    fn best(&mut self, from: usize, to: usize, used: &[usize]) -> Option<Cost> {
        let carried = if self.carries(from, to) { -1 } else { 1 };
        let mut offers = std::mem::replace(&mut self.offers, Offers::new(0, 0));
        let mut best = |class, leader| {
            let holds = |cost: Cost| self.holds(cost, (from, to, class));
            let (moved, _, region, rank, partition) = offers.best((from, to, class), used, holds)?;
            Some((moved, leader, region, rank, partition))
        };
        let found = best(FOLLOWS, 0).into_iter().chain(best(LEADS, carried)).min();
        self.offers = offers;
        found
    }

    /// Whether an offer is as it was when it was noted.
    fn holds(&self, cost: Cost, (from, to, class): (usize, usize, usize)) -> bool {
        let partition = cost.4;
        self.held[partition].contains(&from)
            && (self.leads[partition] == Some(from)) == (class == LEADS)
            && self.permits(partition, from, to)
            && self.cost(partition, from, to) == cost
    }

    fn remove(&mut self, partition: usize, node: usize) {
        self.held[partition].retain(|&at| at != node);
        self.of[node].remove(&partition);
        if self.leads[partition] == Some(node) {
            self.leads[partition] = None;
            self.led[node] -= 1;
        }
    }

    /// Whether a primaryship that goes along with a seat helps both.
    fn carries(&self, from: usize, to: usize) -> bool {
        let bounds = &self.layout.primaries;
        self.led[from] > bounds[from].least && self.led[to] < bounds[to].least
    }

    fn excess(&self, node: usize) -> isize {
        self.of[node].len() as isize - self.layout.seats[node].most as isize
    }

    fn fill_cost(&self, partition: usize, node: usize) -> (usize, u8, bool, u16) {
        let seats = &self.held[partition];
        let shortfall = self.layout.shortfall(seats.iter().copied().chain([node]));
        let count = self.of[node].len();
        let bounds = self.layout.seats[node];
        // By how much one is beyond does not count: nodes that are full would take turns, partition by partition.
        let room = u8::from(count >= bounds.least) + u8::from(count >= bounds.most);
        (shortfall, room, self.shares_region(seats.iter().copied(), node), self.ranks[partition][node])
    }

    fn shares_region(&self, mut seats: impl Iterator<Item = usize>, node: usize) -> bool {
        let region = self.layout.nodes[node].region;
        seats.any(|at| self.layout.nodes[at].region == region)
    }

    /// What it costs that a seat goes to another node, but for what becomes of the primaryship.
    fn cost(&self, partition: usize, from: usize, to: usize) -> Cost {
        let seats = &self.held[partition];
        let moved = i8::from(self.was_held(partition, from)) - i8::from(self.was_held(partition, to));
        let rest = seats.iter().copied().filter(|&at| at != from);
        (moved, 0, self.shares_region(rest, to), self.ranks[partition][to], partition)
    }

    fn permits(&self, partition: usize, from: usize, to: usize) -> bool {
        let seats = &self.held[partition];
        if seats.contains(&to) {
            return false;
        }
        let after = seats.iter().map(|&at| if at == from { to } else { at });
        self.layout.shortfall(after) <= self.layout.shortfall(seats.iter().copied())
    }
}

impl Gives for Seats<'_> {
    fn gives(&mut self, from: usize, wanted: &[bool], used: &[usize]) -> BTreeMap<usize, Cost> {
        if !self.offers.knows(from) {
            self.offers.begin(from);
            let held: Vec<usize> = self.of[from].iter().copied().collect();
            held.into_iter().for_each(|partition| self.offer(partition, from));
        }
        let wanted = (0..wanted.len()).filter(|&to| wanted[to] && to != from);
        wanted.filter_map(|to| Some((to, self.best(from, to, used)?))).collect()
    }
}
