//! The table `everyday`: CPU time and latency of replicated and sharded deployments at fixed rates, far below saturation.
//!
//! At such rates most of the time goes to waking threads. So the servers are not pinned, and start their default number of threads.

use crate::{
    arguments::Arguments,
    client::Client,
    cores::Affinity,
    deployments::{CATCH_UP, Deployment, Launcher, Layout, idle_percent, is_available},
    load::{Clients, FILL_DEPTH, Flow, offer},
    report::{Cell, Table, median, median_and_range, quantiles},
    requests::{Keys, Requests, VALUE_BYTES},
    servers::{Kind, Setup},
    setups, stop,
};
use anyhow::{Context, ensure};
use predis_types::{Rng, SplitMix64, key_slot};
use std::{collections::BTreeMap, time::Duration};

/// How long each round offers its rate.
const ROUND: Duration = Duration::from_secs(2);

const KEYS: usize = 100_000;
const CONNECTIONS: usize = 32;
const LARGE_KEYS: usize = 2_000;
const LARGE_BYTES: usize = 30_000;
const BITMAP_BYTES: usize = 100_000;

/// [`KEYS`] values of this size exceed the budget in [`FULL_CACHE`].
const EVICTING_BYTES: usize = 1_000;
const FULL_CACHE: &str = "--maxmemory 64mb --maxmemory-policy allkeys-lru";

const COLUMNS: [&str; 9] =
    ["load", "per second", "peer CPU", "predis CPU", "ratio", "min", "max", "peer p99 ms", "predis p99 ms"];

/// What a load sends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Command {
    Get,
    Set,
    LargeSet,
    /// SET of a new key into a full cache.
    EvictingSet,
    /// SET under `quorum`. The peer's is followed by a WAIT for both replicas.
    QuorumSet,
    Publish,
    Bitop,
}

/// One row of the table.
pub(crate) struct Load {
    pub(crate) name: &'static str,
    layout: Layout,
    /// Each command, with how many are sent in a second. An idle deployment gets none.
    rates: &'static [(Command, usize)],
    depth: usize,
    connections: usize,
}

impl Load {
    const fn new(name: &'static str, layout: Layout, rates: &'static [(Command, usize)]) -> Load {
        Load { name, layout, rates, depth: 1, connections: CONNECTIONS }
    }

    fn has(&self, command: Command) -> bool {
        self.rates.iter().any(|(sent, _)| *sent == command)
    }

    /// Returns the arguments with which each server starts.
    fn flags(&self, kind: Kind) -> &'static str {
        if self.has(Command::EvictingSet) {
            FULL_CACHE
        } else if self.has(Command::QuorumSet) && kind == Kind::Predis {
            "--ack quorum"
        } else {
            ""
        }
    }
}

pub(crate) const LOADS: [Load; 12] = {
    use {Command::*, Layout::*};
    [
        Load::new("mixed-1000", Replicas, &[(Get, 900), (Set, 100)]),
        Load::new("mixed-5000", Replicas, &[(Get, 4_500), (Set, 500)]),
        Load::new("mixed-20000", Replicas, &[(Get, 18_000), (Set, 2_000)]),
        Load::new("large", Replicas, &[(LargeSet, 1_000)]),
        Load { depth: 16, ..Load::new("evicting", Replicas, &[(EvictingSet, 16_000)]) },
        Load { depth: 64, connections: 1, ..Load::new("publish", Replicas, &[(Publish, 16_000)]) },
        Load::new("bitop", Replicas, &[(Bitop, 200)]),
        Load::new("quorum", Replicas, &[(QuorumSet, 1_000)]),
        Load::new("shards-get", Cluster, &[(Get, 10_000)]),
        Load::new("shards-set", Cluster, &[(Set, 10_000)]),
        Load::new("proxied", Proxy, &[(Set, 5_000)]),
        Load::new("idle", Replicas, &[]),
    ]
};

/// Measures the selected loads.
pub(crate) fn measure(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let programs = setups::programs(setup).context("Predis or its peer is missing")?;
    let loads: Vec<&Load> = LOADS.iter().filter(|load| arguments.selects(load.name)).collect();
    let about = format!(
        "CPU time of all server processes, in microseconds per command or, when idle, in percent of a core. The peer is {}. \
         Commands are sent at random times, and their latency counts from those. Each figure is the median of {} rounds. The \
         ratio is Predis's CPU time divided by the peer's in the same round; min and max are its range.",
        programs[0].version, arguments.rounds,
    );
    let compare = |load: &Load| {
        let [peer, predis] = programs.map(|program| {
            let flags = load.flags(program.kind);
            Launcher { setup, program, affinity: Affinity::Unpinned, flags }.start(load.layout)
        });
        let deployments = [peer?, predis?];
        let row = if load.rates.is_empty() {
            idle_row(load, &deployments)
        } else {
            row(load, &deployments, arguments)
        };
        row.map(|row| vec![row])
    };
    let mut table = Table { about, columns: COLUMNS.to_vec(), rows: Vec::new() };
    for load in &loads {
        if is_available(load.layout, loads.len() == 1)? {
            eprint!("  {} ", load.name);
            let measured = compare(load);
            eprintln!();
            table.append(measured.with_context(|| format!("load `{}`", load.name)))?;
        }
    }
    Ok(table)
}

fn idle_row(load: &Load, deployments: &[Deployment; 2]) -> anyhow::Result<Vec<Cell>> {
    let mut row = vec![load.name.into(), 0.into()];
    row.extend(idle_percent(deployments)?.map(|figure| Cell::Number(figure, 2)));
    row.resize_with(COLUMNS.len(), || Cell::Nothing);
    Ok(row)
}

#[derive(Clone, Copy)]
struct Sample {
    cpu_us: f64,
    p99_ms: f64,
}

fn row(load: &Load, deployments: &[Deployment; 2], arguments: &Arguments) -> anyhow::Result<Vec<Cell>> {
    let duration = ROUND / arguments.part as u32;
    let mut drivers = [Driver::prepare(load, &deployments[0])?, Driver::prepare(load, &deployments[1])?];
    let mut samples = [Vec::new(), Vec::new()];
    for round in 0..arguments.rounds {
        for side in [round % 2, 1 - round % 2] {
            samples[side].push(drivers[side].run(duration)?);
        }
        eprint!(".");
    }
    let medians = |figure: fn(&Sample) -> f64| {
        samples.each_ref().map(|samples| Cell::Number(median(samples.iter().map(figure)), 2))
    };
    let ratios = samples[0].iter().zip(&samples[1]).map(|(peer, predis)| predis.cpu_us / peer.cpu_us);
    let rate: usize = load.rates.iter().map(|(_, rate)| rate).sum();
    let mut row = vec![load.name.into(), rate.into()];
    row.extend(medians(|sample| sample.cpu_us));
    row.extend(median_and_range(ratios).map(|ratio| Cell::Number(ratio, 2)));
    row.extend(medians(|sample| sample.p99_ms));
    Ok(row)
}

/// Sends one load to one deployment. Both deployments get the same keys at the same times.
struct Driver<'a> {
    load: &'a Load,
    deployment: &'a Deployment,
    /// The port to which the keys of each slot are sent.
    ports: Vec<u16>,
    /// The connections for each entry of the load's rates, by port.
    clients: Vec<BTreeMap<u16, Clients>>,
    rng: SplitMix64,
    /// The number of the next key that has never been written.
    next_new_key: usize,
}

impl<'a> Driver<'a> {
    /// Writes the data that the load expects, and opens its connections.
    fn prepare(load: &'a Load, deployment: &'a Deployment) -> anyhow::Result<Driver<'a>> {
        let ports = deployment.ports_by_slot()?;
        let mut driver = Driver {
            load,
            deployment,
            ports,
            clients: Vec::new(),
            rng: SplitMix64::new(1),
            next_new_key: KEYS,
        };
        let (command, key_count) = match load.rates[0].0 {
            Command::Get | Command::Set => (Command::Set, KEYS),
            Command::EvictingSet => (Command::EvictingSet, KEYS),
            Command::LargeSet => (Command::LargeSet, LARGE_KEYS),
            command @ (Command::QuorumSet | Command::Publish | Command::Bitop) => (command, 1),
        };
        let mut client = Client::connect(deployment.port)?;
        if command == Command::Bitop {
            client.call(&[&b"SET"[..], b"bitmap", &vec![0x5a; BITMAP_BYTES]])?;
        }
        let requests_by_port = driver.requests_by_port(command, 0..key_count);
        let used_ports: Vec<u16> = requests_by_port.keys().copied().collect();
        for (port, mut requests) in requests_by_port {
            let count = requests.len();
            Clients::connect(port, 1)?.run(&mut requests, count, FILL_DEPTH)?;
        }
        if command == Command::EvictingSet {
            ensure!(client.info("stats", "evicted_keys")? > 0, "the cache is not full");
        }
        for _ in load.rates {
            let count = load.connections.div_ceil(used_ports.len() * load.rates.len());
            let connect = |port: &u16| Ok((*port, Clients::connect(*port, count)?));
            driver.clients.push(used_ports.iter().map(connect).collect::<anyhow::Result<_>>()?);
        }
        stop::pause(CATCH_UP)?;
        Ok(driver)
    }

    fn run(&mut self, duration: Duration) -> anyhow::Result<Sample> {
        let depth = self.load.depth;
        let mut requests = Vec::new();
        for &(command, rate) in self.load.rates {
            let count = ((rate as f64 * duration.as_secs_f64()) as usize).next_multiple_of(depth);
            let keys: Vec<usize> = (0..count).map(|_| self.next_key(command)).collect();
            requests.push(self.requests_by_port(command, keys));
        }
        let mut flows = Vec::new();
        for (clients, requests) in self.clients.iter_mut().zip(&mut requests) {
            ensure!(clients.keys().eq(requests.keys()), "no key was drawn for one of the shards");
            for (clients, requests) in clients.values_mut().zip(requests.values_mut()) {
                // Sorted uniform times are those of a Poisson process with this number of arrivals.
                let draw = |_| Duration::from_nanos(self.rng.below(duration.as_nanos() as u64));
                let mut due: Vec<Duration> = (0..requests.len() / depth).map(draw).collect();
                due.sort_unstable();
                flows.push(Flow { clients, requests, depth, due });
            }
        }
        let before_us = self.deployment.cpu_us()?;
        let mut latencies_ns = offer(flows)?;
        stop::pause(CATCH_UP)?;
        let cpu_us = (self.deployment.cpu_us()? - before_us) / latencies_ns.len() as f64;
        let [p99_ns] = quantiles(&mut latencies_ns, [0.99]);
        Ok(Sample { cpu_us, p99_ms: p99_ns / 1e6 })
    }

    fn next_key(&mut self, command: Command) -> usize {
        match command {
            Command::EvictingSet => {
                self.next_new_key += 1;
                self.next_new_key
            }
            Command::LargeSet => self.rng.below(LARGE_KEYS as u64) as usize,
            _ => self.rng.below(KEYS as u64) as usize,
        }
    }

    /// Encodes a command for each of the keys with these numbers.
    fn requests_by_port(
        &self,
        command: Command,
        key_numbers: impl IntoIterator<Item = usize>,
    ) -> BTreeMap<u16, Requests> {
        let value = "v".repeat(match command {
            Command::LargeSet => LARGE_BYTES,
            Command::EvictingSet => EVICTING_BYTES,
            _ => VALUE_BYTES,
        });
        let waits = command == Command::QuorumSet && self.deployment.kind() != Kind::Predis;
        let reply = match command {
            Command::Get => format!("${VALUE_BYTES}\r\n{value}\r\n"),
            Command::Publish => ":0\r\n".to_owned(),
            Command::Bitop => format!(":{BITMAP_BYTES}\r\n"),
            _ if waits => "+OK\r\n:2\r\n".to_owned(),
            _ => "+OK\r\n".to_owned(),
        };
        let mut by_port = BTreeMap::new();
        for number in key_numbers {
            let key = Keys::Spread.key(number);
            let port = self.ports[usize::from(key_slot(key.as_bytes()).number())];
            let requests = by_port.entry(port).or_insert_with(|| Requests::expecting(reply.as_bytes()));
            match command {
                Command::Get => requests.push(&[&["GET", &key]]),
                Command::Publish => requests.push(&[&["PUBLISH", "channel", &value]]),
                Command::Bitop => requests.push(&[&["BITOP", "AND", "result", "bitmap", "bitmap"]]),
                _ if waits => requests.push(&[&["SET", &key, &value], &["WAIT", "2", "0"]]),
                _ => requests.push(&[&["SET", &key, &value]]),
            }
        }
        by_port
    }
}
