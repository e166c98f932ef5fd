//! Counts the instructions that a whole `predis server` process executes for each command, under callgrind.
//!
//! The count includes the runtime, the sockets' user-space side and the replication log. It leaves out the tasks that
//! timers wake, such as learning, expiry and Raft's heartbeats.

use crate::{
    figures::Figures,
    options::Options,
    process::{Cluster, Server, connect, exchange, replies},
    workloads::{self, SCRIPT, Workload, command},
};
use anyhow::Context;
use predis_resp::Reply;
use predis_types::SplitMix64;
use std::{net::SocketAddr, path::Path};

const KEYS: usize = 16_000;
const VALUE_BYTES: usize = 64;

/// The pipeline depth of commands that are not counted.
const FILL_DEPTH: usize = 64;

/// The number of hash tags that are tried to find one that a given node serves.
const TAG_ATTEMPTS: usize = 100;

/// The commands that are sent to a server.
#[derive(Clone, Copy)]
enum Traffic {
    Get,
    /// Overwrites keys.
    Set,
    /// Reads keys at the proxy endpoint. Half of them are on a second node, which is not counted.
    ProxyGet,
    /// Overwrites those keys.
    ProxySet,
    /// Reads keys of a partition that has a replica on a second node.
    PrimaryGet,
    /// Overwrites those keys.
    PrimarySet,
    /// Overwrites keys on the second node, so that the counted one is their replica.
    ReplicaSet,
    Other(Workload),
}

/// One figure of a kind of traffic.
#[derive(Clone, Copy)]
struct Case {
    depth: usize,
    /// The number of commands in one measurement.
    commands: usize,
}

/// The counted server, and where the commands go.
struct Target {
    server: Server,
    addr: SocketAddr,
    /// The hash tag with which all keys begin, or empty.
    tag: String,
}

impl Traffic {
    fn all() -> impl Iterator<Item = Traffic> {
        [
            Traffic::Get,
            Traffic::Set,
            Traffic::ProxyGet,
            Traffic::ProxySet,
            Traffic::PrimaryGet,
            Traffic::PrimarySet,
            Traffic::ReplicaSet,
        ]
        .into_iter()
        .chain(Workload::ALL.map(Traffic::Other))
    }

    fn name(self) -> &'static str {
        match self {
            Traffic::Get => "get",
            Traffic::Set => "set",
            Traffic::ProxyGet => "proxy_get",
            Traffic::ProxySet => "proxy_set",
            Traffic::PrimaryGet => "primary_get",
            Traffic::PrimarySet => "primary_set",
            Traffic::ReplicaSet => "replica_set",
            Traffic::Other(workload) => workload.name(),
        }
    }

    fn cases(self) -> &'static [Case] {
        match self {
            Traffic::Get | Traffic::Set => {
                &[Case { depth: 1, commands: KEYS }, Case { depth: 16, commands: 8 * KEYS }]
            }
            Traffic::Other(Workload::Evalsha) => {
                &[Case { depth: 1, commands: 8_000 }, Case { depth: 16, commands: 16_000 }]
            }
            // A message crosses threads, whose wake-ups depend on the load. A deeper pipeline keeps their share small.
            Traffic::PrimarySet | Traffic::ReplicaSet => &[Case { depth: 64, commands: 2 * KEYS }],
            Traffic::ProxyGet | Traffic::ProxySet => {
                &[Case { depth: 1, commands: 8_000 }, Case { depth: 16, commands: 32_000 }]
            }
            Traffic::PrimaryGet | Traffic::Other(_) => &[Case { depth: 16, commands: 32_000 }],
        }
    }

    /// Returns a name such as `server_get_16`, after the command and the pipeline depth.
    fn figure(self, case: Case) -> String {
        format!("server_{}_{}", self.name(), case.depth)
    }

    /// Starts the nodes that this traffic needs.
    fn start(self, predis: &Path) -> anyhow::Result<Target> {
        match self {
            Traffic::ProxyGet | Traffic::ProxySet => {
                let mut server = Server::start(predis, Cluster { replication_factor: 1, ..Cluster::BASE })?;
                server.add_peer(predis)?;
                Ok(Target { addr: server.proxy, server, tag: String::new() })
            }
            Traffic::PrimaryGet | Traffic::PrimarySet | Traffic::ReplicaSet => {
                // Under quorum, each pipeline is one message. Asynchronous messages are batched by time, which is not repeatable.
                // The same tasks send the periodic keepalives, whose cost grows with the number of partitions.
                let mut server =
                    Server::start(predis, Cluster { ack: "quorum", partitions: 4, ..Cluster::BASE })?;
                let peer = server.add_peer(predis)?;
                let addr = if matches!(self, Traffic::ReplicaSet) { peer } else { server.cluster_port };
                let mut tags = (0..TAG_ATTEMPTS).map(|number| format!("{{{number:02}}}"));
                let tag = tags
                    .find(|tag| replies(addr, &["SET", tag, "1"], |reply| *reply == Reply::ok()))
                    .context("the primary accepts no writes")?;
                Ok(Target { server, addr, tag })
            }
            Traffic::Get | Traffic::Set | Traffic::Other(_) => {
                let server = Server::start(predis, Cluster::BASE)?;
                Ok(Target { addr: server.cluster_port, server, tag: String::new() })
            }
        }
    }

    fn fill(self, tag: &str, rng: &mut SplitMix64) -> Vec<workloads::Command> {
        match self {
            Traffic::Other(workload) => workload.fill(rng),
            _ => Traffic::Set.draw(KEYS, tag, rng),
        }
    }

    fn draw(self, count: usize, tag: &str, rng: &mut SplitMix64) -> Vec<workloads::Command> {
        let value = "v".repeat(VALUE_BYTES);
        let key = |index: usize| format!("{tag}key:{:08}", index % KEYS);
        let commands = (0..count).map(|index| match self {
            Traffic::Get | Traffic::ProxyGet | Traffic::PrimaryGet => command(&["GET", &key(index)]),
            Traffic::Set | Traffic::ProxySet | Traffic::PrimarySet | Traffic::ReplicaSet => {
                command(&["SET", &key(index), &value])
            }
            Traffic::Other(workload) => workload.draw(rng),
        });
        commands.collect()
    }

    fn expects(self, reply: &Reply) -> bool {
        match self {
            Traffic::Get | Traffic::ProxyGet | Traffic::PrimaryGet => {
                matches!(reply, Reply::Bulk(value) if value[..] == [b'v'; VALUE_BYTES])
            }
            Traffic::Set | Traffic::ProxySet | Traffic::PrimarySet | Traffic::ReplicaSet => {
                *reply == Reply::ok()
            }
            Traffic::Other(workload) => workload.expects(reply),
        }
    }
}

/// Returns the names of a server's commands and figures.
pub(crate) fn names() -> impl Iterator<Item = String> {
    let figures = |traffic: Traffic| traffic.cases().iter().map(move |&case| traffic.figure(case));
    Traffic::all().flat_map(figures).chain(Traffic::all().map(|traffic| traffic.name().to_owned()))
}

/// Returns the instructions per command of each selected figure. Each command gets a new server, so that its figures do not
/// depend on what else is selected.
pub(crate) fn count(predis: &Path, options: &Options) -> anyhow::Result<Figures> {
    let mut figures = Figures::new();
    for traffic in Traffic::all() {
        let is_selected = |case: &Case| options.selects(&traffic.figure(*case), traffic.name());
        let cases: Vec<Case> = traffic.cases().iter().copied().filter(is_selected).collect();
        if !cases.is_empty() {
            eprintln!("counting {} in a server", traffic.name());
            figures.extend(count_traffic(predis, traffic, &cases, options)?);
        }
    }
    Ok(figures)
}

fn count_traffic(
    predis: &Path,
    traffic: Traffic,
    cases: &[Case],
    options: &Options,
) -> anyhow::Result<Figures> {
    let Target { mut server, addr, tag } = traffic.start(predis)?;
    let mut client = connect(addr)?;
    let mut rng = SplitMix64::new(1);
    let succeeded = |reply: &Reply| !reply.is_error();
    if matches!(traffic, Traffic::Other(Workload::Evalsha)) {
        exchange(&mut client, &[command(&["SCRIPT", "LOAD", SCRIPT])], 1, succeeded)?;
    }
    exchange(&mut client, &traffic.fill(&tag, &mut rng), FILL_DEPTH, succeeded)?;
    let scheduler = server.instrument()?;

    let mut figures = Figures::new();
    for &case in cases {
        // Waking up for timers adds a little to each round, and more on a busy machine.
        let mut lowest = f64::INFINITY;
        for _ in 0..options.rounds {
            let commands = traffic.draw(case.commands, &tag, &mut rng);
            let counted = server.measure(&scheduler, case.commands / case.depth, || {
                exchange(&mut client, &commands, case.depth, |reply| traffic.expects(reply))
            })?;
            lowest = lowest.min(counted.instructions / case.commands as f64);
            options.keep_profile(&traffic.figure(case), &counted.dump)?;
            if let Traffic::Other(workload) = traffic {
                let undo: Vec<_> = commands.iter().filter_map(|counted| workload.undo(counted)).collect();
                exchange(&mut client, &undo, FILL_DEPTH, succeeded)?;
            }
        }
        figures.insert(traffic.figure(case), lowest);
    }
    Ok(figures)
}
