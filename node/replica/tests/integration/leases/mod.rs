//! Checks that two nodes never serve a partition at once, in every interleaving of a small cluster.
//!
//! ```text
//! node A: the primary. Its renewals may be lost, delayed or duplicated, and leader 2 may replace leader 1 at any time.
//! node B: serves as soon as it has applied its promotion. Its lease is always valid, which is the worst case.
//! ```
//! Raft is modelled by its guarantees: there is one log, and only the leader of the latest term can confirm its leadership or
//! commit. Leases and ownership checks use the production code.

mod cases;

use crate::explore::{Step, World};
use predis_replica::{
    Decision, Grantor, Hold, Holder, LeaseConfig, Local, Ownership, Renewal, RenewalOutcome, Ticket, decide,
};
use predis_types::{Epoch, Incarnation, NodeId, Replica};
use std::collections::BTreeSet;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

/// A deliberate violation of one assumption or rule of the lease argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mutation {
    None,
    /// Clocks drift by more than the configured bound (A1).
    DriftBeyondBound,
    /// A new leader skips its waiting period (R5).
    NoWaitingTime,
    /// A leader grants leases without confirming its leadership (R3).
    NoMajorityRound,
    /// An incarnation that was declared dead is still granted leases (R4, R7).
    GrantedAfterDeath,
    /// A new leader waits only for its own lease duration, although earlier leases were longer.
    OwnLengthOnly,
}

/// Each machine's clock rate, in ticks per tick of real time, and the limits of the search.
#[derive(Clone, Copy, Debug, Hash)]
struct Bounds {
    rate_a: u64,
    rate_leaders: [u64; 2],
    /// Each leader's lease duration. The longer one is committed in the metadata, and is the one that A uses.
    leases_us: [u64; 2],
    ticks: u64,
    renewals: u64,
    duplicates: u8,
    crashes: u8,
    mutation: Mutation,
}

impl Bounds {
    fn longest_us(&self) -> u64 {
        self.leases_us[0].max(self.leases_us[1])
    }

    fn config(&self, lease_us: u64) -> LeaseConfig {
        let drift_ppm = if self.mutation == Mutation::DriftBeyondBound { 0 } else { 500_000 };
        LeaseConfig { lease_us, drift_ppm, renew_every_us: 2 }
    }
}

/// An entry of the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Entry {
    Down(Incarnation),
    Boot(Incarnation),
}

/// The cluster metadata after a prefix of the log: the primary, and A's incarnation and status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Metadata {
    owner: Ownership,
    incarnation: Incarnation,
    up: bool,
}

fn metadata_after(log: &[Entry]) -> Metadata {
    let a = Replica { node: A, incarnation: Incarnation(1) };
    let b = Replica { node: B, incarnation: Incarnation(1) };
    let mut state = Metadata {
        owner: Ownership { primary: Some(a), epoch: Epoch(1) },
        incarnation: Incarnation(1),
        up: true,
    };
    for &entry in log {
        let (incarnation, up) = match entry {
            Entry::Down(incarnation) => (incarnation, false),
            Entry::Boot(incarnation) => (incarnation, true),
        };
        state.incarnation = incarnation;
        state.up = up;
        if state.owner.primary.is_some_and(|primary| primary.node == A) {
            state.owner = Ownership { primary: Some(b), epoch: Epoch(state.owner.epoch.0 + 1) };
        }
    }
    state
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Message {
    Renewal { leader: usize, renewal: Renewal },
    Granted { incarnation: Incarnation, seq: u64, lease_us: u64 },
}

impl Message {
    fn arrives(&self) -> Step {
        match self {
            Message::Renewal { leader, .. } => ("a renewal arrives at leader", *leader as u64 + 1),
            Message::Granted { seq, .. } => ("a grant arrives at A for renewal", *seq),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Leader {
    grantor: Grantor,
    /// The renewals whose ReadIndex round has begun, each with whether a majority has confirmed it.
    rounds: BTreeSet<(Ticket, bool)>,
    proposes_down: Option<Incarnation>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    identity: Replica,
    applied: usize,
    shard: Option<Epoch>,
}

impl Node {
    fn local(&self, lease_valid: bool) -> Local {
        Local { identity: self.identity, lease_valid, hold: Hold::Open, shard: self.shard }
    }

    fn apply(&mut self, log: &[Entry]) {
        self.applied += 1;
        let owner = metadata_after(&log[..self.applied]).owner;
        self.shard = served_in(self.identity, &owner);
    }

    fn serves(&self, log: &[Entry], lease_valid: bool) -> bool {
        let owner = metadata_after(&log[..self.applied]).owner;
        matches!(decide(&self.local(lease_valid), &owner), Decision::Serve { .. })
    }
}

#[derive(Clone, Hash)]
struct Cluster {
    bounds: Bounds,
    real: u64,
    log: Vec<Entry>,
    leaders: Vec<Leader>,
    a: Node,
    /// A's lease; `None` while A is down.
    holder: Option<Holder>,
    b: Node,
    net: BTreeSet<Message>,
    duplicates: u8,
    crashes: u8,
}

impl Cluster {
    fn new(bounds: Bounds) -> Cluster {
        let identity = |node| Replica { node, incarnation: Incarnation(1) };
        let mut cluster = Cluster {
            bounds,
            real: 0,
            log: Vec::new(),
            leaders: Vec::new(),
            a: Node { identity: identity(A), applied: 0, shard: Some(Epoch(1)) },
            holder: Some(Holder::new(A, Incarnation(1), bounds.config(bounds.longest_us()))),
            b: Node { identity: identity(B), applied: 0, shard: None },
            net: BTreeSet::new(),
            duplicates: bounds.duplicates,
            crashes: bounds.crashes,
        };
        cluster.elect();
        cluster
    }

    /// Returns A's time. Each clock has a different offset, to expose code that compares two machines' times.
    fn a_now(&self) -> u64 {
        500 + self.real * self.bounds.rate_a
    }

    fn leader_now(&self, leader: usize) -> u64 {
        100 * (leader as u64 + 1) + self.real * self.bounds.rate_leaders[leader]
    }

    fn elect(&mut self) {
        let leader = self.leaders.len();
        let now = self.leader_now(leader);
        let config = self.bounds.config(self.bounds.leases_us[leader]);
        let early = if self.bounds.mutation == Mutation::NoWaitingTime { config.wait_us() } else { 0 };
        let mut grantor = Grantor::new(leader as u64 + 1, now - early, config);
        if !matches!(self.bounds.mutation, Mutation::OwnLengthOnly | Mutation::NoWaitingTime) {
            grantor.wait_for_earlier_leases(self.bounds.longest_us());
        }
        let state = metadata_after(&self.log);
        grantor.observe(A, state.incarnation, state.up, now - early);
        if self.bounds.mutation != Mutation::NoMajorityRound {
            // Renewals that the old leader can no longer confirm have no effect. Dropping them reduces the number of states.
            self.leaders.iter_mut().for_each(|old| old.rounds.retain(|&(_, confirmed)| confirmed));
            self.net.retain(|message| !matches!(message, Message::Renewal { .. }));
        }
        self.leaders.push(Leader { grantor, rounds: BTreeSet::new(), proposes_down: None });
    }

    fn is_current_leader(&self, leader: usize) -> bool {
        leader + 1 == self.leaders.len()
    }

    /// Appends an entry to the log, and applies it on the current leader.
    fn commit(&mut self, entry: Entry) {
        self.log.push(entry);
        let state = metadata_after(&self.log);
        let leader = self.leaders.len() - 1;
        let now = self.leader_now(leader);
        if self.bounds.mutation != Mutation::GrantedAfterDeath || state.up {
            self.leaders[leader].grantor.observe(A, state.incarnation, state.up, now);
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Renewal { leader, renewal } => {
                let now = self.leader_now(leader);
                if let Ok(ticket) = self.leaders[leader].grantor.renewal_arrived(renewal, now) {
                    let skips_round = self.bounds.mutation == Mutation::NoMajorityRound;
                    self.leaders[leader].rounds.insert((ticket, skips_round));
                }
            }
            Message::Granted { incarnation, seq, lease_us } => {
                let now = self.a_now();
                if let Some(holder) = self.holder.as_mut().filter(|h| h.incarnation() == incarnation) {
                    holder.granted(seq, now, lease_us);
                }
            }
        }
    }

    fn time_and_node_steps(&self, step: &mut impl FnMut(Step, &dyn Fn(&mut Cluster))) {
        if self.real < self.bounds.ticks {
            step(("time", self.real + 1), &|c| c.real += 1);
        }
        let now = self.a_now();
        let polled = self.holder.clone().and_then(|mut holder| Some((holder.poll(now)?, holder)));
        if let Some((renewal, holder)) = polled.filter(|(renewal, _)| renewal.seq <= self.bounds.renewals) {
            step(("A sends", renewal.seq), &|c| {
                c.holder = Some(holder.clone());
                // A deposed leader also receives the renewal if the mutation would let it grant one.
                let every = c.bounds.mutation == Mutation::NoMajorityRound;
                let first = if every { 0 } else { c.leaders.len() - 1 };
                let leaders = first..c.leaders.len();
                c.net.extend(leaders.map(|leader| Message::Renewal { leader, renewal }));
            });
        }
        if self.holder.is_some() && self.a.applied < self.log.len() {
            step(("A applies", 0), &|c| c.a.apply(&c.log));
        }
        if self.b.applied < self.log.len() {
            step(("B applies", 0), &|c| c.b.apply(&c.log));
        }
        if self.holder.is_some() && self.crashes > 0 {
            step(("A crashes", 0), &|c| {
                c.crashes -= 1;
                c.holder = None;
                c.a.shard = None;
            });
        }
        if self.holder.is_none() {
            step(("A boots", 0), &|c| {
                let incarnation = Incarnation(metadata_after(&c.log).incarnation.0 + 1);
                c.commit(Entry::Boot(incarnation));
                c.a.identity.incarnation = incarnation;
                while c.a.applied < c.log.len() {
                    c.a.apply(&c.log);
                }
                c.holder = Some(Holder::new(A, incarnation, c.bounds.config(c.bounds.longest_us())));
            });
        }
    }

    fn leader_steps(&self, at: usize, step: &mut impl FnMut(Step, &dyn Fn(&mut Cluster))) {
        let leader = &self.leaders[at];
        for &(ticket, confirmed) in &leader.rounds {
            if !confirmed && self.is_current_leader(at) {
                step(("a majority follows leader", at as u64 + 1), &|c| {
                    c.leaders[at].rounds.remove(&(ticket, false));
                    c.leaders[at].rounds.insert((ticket, true));
                });
            }
            if confirmed {
                step(("an answer by leader", at as u64 + 1), &|c| {
                    c.leaders[at].rounds.remove(&(ticket, true));
                    let RenewalOutcome::Granted(grant) = c.leaders[at].grantor.majority_confirmed(ticket)
                    else {
                        return;
                    };
                    let Renewal { incarnation, seq, .. } = grant.renewal;
                    c.net.insert(Message::Granted { incarnation, seq, lease_us: grant.lease_us });
                });
            }
        }
        let mut after_detection = leader.grantor.clone();
        if let Some(&(_, incarnation)) = after_detection.declare_dead(self.leader_now(at)).first()
            && leader.proposes_down.is_none()
        {
            step(("A is declared dead by leader", at as u64 + 1), &|c| {
                if c.bounds.mutation != Mutation::GrantedAfterDeath {
                    c.leaders[at].grantor = after_detection.clone();
                }
                c.leaders[at].proposes_down = Some(incarnation);
            });
        }
        if let Some(incarnation) = leader.proposes_down.filter(|_| self.is_current_leader(at)) {
            step(("NodeDown is committed by leader", at as u64 + 1), &|c| {
                c.leaders[at].proposes_down = None;
                let state = metadata_after(&c.log);
                if state.up && state.incarnation == incarnation {
                    c.commit(Entry::Down(incarnation));
                }
            });
        }
    }
}

impl World for Cluster {
    fn steps(&self) -> Vec<(Step, Self)> {
        let mut steps = Vec::new();
        let mut step = |name: Step, change: &dyn Fn(&mut Cluster)| {
            let mut next = self.clone();
            change(&mut next);
            steps.push((name, next));
        };
        self.time_and_node_steps(&mut step);
        if self.leaders.len() == 1 {
            step(("leader 2 is elected", 0), &|c| c.elect());
        }
        (0..self.leaders.len()).for_each(|at| self.leader_steps(at, &mut step));
        // Loss is modelled by never delivering a message, and duplication by delivering it without removing it.
        for &message in &self.net {
            step(message.arrives(), &|c| {
                c.net.remove(&message);
                c.deliver(message);
            });
            if self.duplicates > 0 {
                step(message.arrives(), &|c| {
                    c.duplicates -= 1;
                    c.deliver(message);
                });
            }
        }
        steps
    }

    fn violation(&self) -> Option<String> {
        let valid = self.holder.as_ref().is_some_and(|holder| holder.is_valid(self.a_now()));
        let both = self.a.serves(&self.log, valid) && self.b.serves(&self.log, true);
        both.then(|| format!("A and B both serve at time {}", self.real))
    }
}

/// Returns the partition's epoch if `identity` is its primary.
fn served_in(identity: Replica, owner: &Ownership) -> Option<Epoch> {
    (owner.primary == Some(identity)).then_some(owner.epoch)
}
