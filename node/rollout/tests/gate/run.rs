//! Runs one rollout through the real steering and gate, with modelled nodes.

use crate::{
    cluster::{BLUE, Cluster, GREEN},
    workload::{Load, Random, Shape, WINDOW_S, Workload},
};
use predis_rollout::{
    AddressProbe, Now, Phase, Rollout, Side, Steering, Terms, Traffic, Vitals, slow_bucket,
};
use predis_types::NodeId;
use std::collections::BTreeMap;

/// The number of windows for which the old nodes have served before the rollout.
const EARLIER_WINDOWS: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// They send each command to its primary.
    Cluster,
    /// They send all commands to the old nodes' proxy endpoints.
    Proxy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    None,
    /// Green replies with ERR to 5 % of the calls.
    Errors,
    /// Green does not serve 5 % of the calls.
    Outages,
    /// One green node replies with ERR to 15 % of its calls.
    ErrorsOnOneNode,
    /// Green replies with ERR to 5 % of the calls, and one blue node starts to fail all of its calls when they move.
    ErrorsBesideFailingBlue,
    /// Both groups reply with ERR to 30 % of the calls from the first step on.
    ErrorsEverywhere,
    /// Green replies with ERR to three quarters of the calls for 4 s of every minute.
    IntermittentErrors,
    /// Green takes 100 ms for 5 % of the calls.
    Slow,
    /// Green misses 20 % of the reads that would hit.
    Misses,
    /// Clients cannot connect to one green node, although the leader can.
    Unreachable,
    /// The leader cannot connect to the client address of one green node.
    WrongAddress,
    /// One green node gets so little CPU time that most of its replies to the leader take 80 ms.
    Starved,
}

pub const FAULTS: [Fault; 10] = [
    Fault::Errors,
    Fault::Outages,
    Fault::ErrorsOnOneNode,
    Fault::ErrorsBesideFailingBlue,
    Fault::IntermittentErrors,
    Fault::Slow,
    Fault::Misses,
    Fault::Unreachable,
    Fault::WrongAddress,
    Fault::Starved,
];

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub shape: Shape,
    pub clients: Clients,
    pub fault: Fault,
    pub calls_per_s: f64,
    pub partitions: u16,
    pub step: u32,
    pub every_s: u64,
    /// Whether the nodes run a release that does not count by partition.
    pub is_old_release: bool,
    /// Whether the leader can reach any client address.
    pub has_mapped_ports: bool,
}

impl Setup {
    /// Returns a healthy rollout with the default settings.
    pub fn new(shape: Shape, clients: Clients, calls_per_s: f64) -> Setup {
        Setup {
            shape,
            clients,
            fault: Fault::None,
            calls_per_s,
            partitions: 256,
            step: 10,
            every_s: 300,
            is_old_release: false,
            has_mapped_ports: false,
        }
    }
}

/// How a rollout ended.
#[derive(Debug)]
pub struct Ending {
    pub rollout: Rollout,
    /// The share that it had reached.
    pub share: u32,
    /// The time from its first step to its end.
    pub seconds: f64,
}

impl Ending {
    pub fn is_rolled_back(&self) -> bool {
        self.rollout.phase == Phase::Returning
    }
}

struct Model {
    setup: Setup,
    cluster: Cluster,
    workload: Workload,
    random: Random,
    vitals: BTreeMap<NodeId, Vitals>,
    windows: u64,
}

pub fn run(setup: Setup, seed: u64) -> Ending {
    let mut random = Random::new(seed);
    let workload = Workload::new(setup.shape, setup.partitions.into(), setup.calls_per_s, &mut random);
    let empty = Vitals { latency: vec![0; 24], traffic: Some(Traffic::default()), ..Vitals::default() };
    let vitals = BLUE.into_iter().chain(GREEN).map(|node| (node, empty.clone())).collect();
    let mut model =
        Model { setup, cluster: Cluster::new(setup.partitions), workload, random, vitals, windows: 0 };
    (0..EARLIER_WINDOWS).for_each(|_| model.serve(0));

    let terms = Terms {
        from: "blue".to_owned(),
        to: "green".to_owned(),
        step: setup.step,
        until: 100,
        every_ms: 1000 * setup.every_s,
        patience_ms: 600_000,
        health: 0.99,
    };
    model.cluster.apply(Rollout::start(&model.cluster.state, terms, 0).unwrap());
    let mut rollout = Rollout::of(&model.cluster.state).unwrap();
    let mut steering = Steering::new(&model.cluster.state, &rollout, 0);
    let mut seconds = 0.0;
    for window in 1.. {
        let share = rollout.share;
        model.serve(share);
        model.report(&mut steering, &rollout);
        seconds += WINDOW_S * f64::from(share > 0);
        let now = Now { mono_ms: window * (1000.0 * WINDOW_S) as u64, at_ms: window };
        let Some(action) = steering.decide(&model.cluster.state, rollout.clone(), 0, now).action else {
            continue;
        };
        model.cluster.apply(action);
        rollout = Rollout::of(&model.cluster.state).unwrap();
        if rollout.phase != Phase::Running {
            return Ending { rollout, share, seconds };
        }
        model.cluster.place();
    }
    unreachable!()
}

impl Model {
    /// Counts the calls of one window.
    fn serve(&mut self, share: u32) {
        self.windows += 1;
        for (partition, mut load) in self.workload.next_window(&mut self.random).into_iter().enumerate() {
            let primary = self.cluster.primary(partition);
            let outage_ratio = self.apply_fault(&mut load, primary, share);
            let calls = self.random.poisson(load.calls);
            if calls == 0 {
                continue;
            }
            let outages = self.random.binomial(calls, outage_ratio);
            let errors = self.random.binomial(calls - outages, load.error_ratio);
            let slow = self.random.binomial(calls, load.slow_ratio);
            let reads = calls - outages - errors;
            let misses = self.random.binomial(reads, load.miss_ratio);

            let own = self.vitals.get_mut(&primary).unwrap();
            own.calls += calls;
            own.errors += errors + outages;
            own.latency[17] += slow;
            let counts = own.reads.entry(partition as u16).or_default();
            *counts = (counts.0 + reads, counts.1 + misses);

            let entry = if self.setup.clients == Clients::Proxy { BLUE[partition % 2] } else { primary };
            let traffic = self.vitals.get_mut(&entry).unwrap().traffic.as_mut().unwrap();
            traffic.lifetime_calls += calls;
            let seen = traffic.partitions.entry(partition as u16).or_default();
            seen.calls += calls;
            seen.errors += errors;
            seen.outages += outages;
            seen.slow[slow_bucket(100_000).unwrap()] += slow;
        }
    }

    /// Changes a partition's load by the fault, and returns the share of its calls that are not served.
    fn apply_fault(&self, load: &mut Load, primary: NodeId, share: u32) -> f64 {
        let add = |ratio: &mut f64, more: f64| *ratio += more * (1.0 - *ratio);
        match self.setup.fault {
            Fault::ErrorsBesideFailingBlue if primary == BLUE[0] && share > 0 => return 1.0,
            Fault::ErrorsEverywhere if share > 0 => add(&mut load.error_ratio, 0.3),
            _ if BLUE.contains(&primary) => {}
            Fault::IntermittentErrors => {
                add(&mut load.error_ratio, if self.windows % 30 < 2 { 0.75 } else { 0.0 })
            }
            Fault::Errors | Fault::ErrorsBesideFailingBlue => add(&mut load.error_ratio, 0.05),
            Fault::Outages => return 0.05,
            Fault::Slow => add(&mut load.slow_ratio, 0.05),
            Fault::Misses => add(&mut load.miss_ratio, 0.2),
            _ if primary != GREEN[0] => {}
            Fault::ErrorsOnOneNode => add(&mut load.error_ratio, 0.15),
            Fault::Unreachable if self.setup.clients == Clients::Proxy => return 1.0,
            Fault::Unreachable => load.calls = 0.0,
            Fault::None | Fault::ErrorsEverywhere | Fault::WrongAddress | Fault::Starved => {}
        }
        0.0
    }

    /// Passes the measurements of one window to the gate.
    fn report(&mut self, steering: &mut Steering, rollout: &Rollout) {
        let state = &self.cluster.state;
        for (node, side) in Steering::watched(state, rollout) {
            let mut vitals = self.vitals[&node].clone();
            vitals.traffic.take_if(|_| self.setup.is_old_release && side == Side::Old);
            steering.gate.record_vitals(node, side, vitals);
            let slow_ratio = if self.setup.fault == Fault::Starved && node == GREEN[0] { 0.8 } else { 0.02 };
            for _ in 0..19 {
                let took_us = if self.random.uniform() < slow_ratio { 80_000 } else { 300 };
                steering.gate.record_response_time(node, side, took_us);
            }
        }
        for (member, side) in steering.addresses_to_probe(state, rollout, BLUE[0]) {
            let is_wrong = self.setup.has_mapped_ports
                || self.setup.fault == Fault::WrongAddress && member.id == GREEN[0];
            steering.gate.record_address(AddressProbe {
                node: member.id,
                side,
                region: member.region.clone(),
                address: member.addrs.resp.clone(),
                error: is_wrong.then(|| "connection refused".to_owned()),
            });
        }
    }
}
