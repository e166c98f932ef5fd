//! The table `setups`: CPU time, throughput and latency of whole deployments, each beside a peer in the same layout.

use crate::{
    arguments::Arguments,
    cores::Affinity,
    deployments::{CATCH_UP, Deployment, Launcher, Layout, idle_percent, is_available},
    programs::Program,
    redis_benchmark::RedisBenchmark,
    report::{Cell, Table, median, median_and_range},
    requests::{CONNECTIONS, VALUE_BYTES},
    servers::{Kind, Setup},
    stop,
};
use anyhow::{Context, ensure};
use predis_types::SLOTS;

const KEYS: usize = 200_000;

/// The keys are written at random, because only `redis-benchmark` knows its hash tags. This many writes create 99 % of them.
const FILL_WRITES_PER_KEY: usize = 6;
const FILL_DEPTH: usize = 8;

/// A miss is cheaper than a hit, so a deployment that lacks more keys fails the measurement.
const MIN_HIT_RATIO: f64 = 0.97;

/// One test of `redis-benchmark`.
#[derive(Clone, Copy)]
struct Load {
    test: &'static str,
    depth: usize,
    commands: usize,
}

const LOADS: [Load; 4] = [
    Load { test: "GET", depth: 1, commands: 80_000 },
    Load { test: "SET", depth: 1, commands: 80_000 },
    Load { test: "GET", depth: 16, commands: 480_000 },
    Load { test: "SET", depth: 16, commands: 480_000 },
];

const COLUMNS: [&str; 12] = [
    "setup",
    "load",
    "depth",
    "peer CPU",
    "predis CPU",
    "ratio",
    "min",
    "max",
    "peer ops/s",
    "predis ops/s",
    "peer p99 ms",
    "predis p99 ms",
];

#[derive(Clone, Copy)]
struct Sample {
    cpu_us: f64,
    rate: f64,
    p99_ms: f64,
}

/// Returns the peer and Predis, if both are installed.
pub(crate) fn programs(setup: &Setup) -> Option<[&Program; 2]> {
    Some([setup.program(Kind::Valkey).or(setup.program(Kind::Redis))?, setup.program(Kind::Predis)?])
}

/// Measures the selected layouts.
pub(crate) fn measure(
    setup: &Setup,
    arguments: &Arguments,
    benchmark: &RedisBenchmark,
) -> anyhow::Result<Table> {
    let [peer, predis] = programs(setup).context("Predis or its peer is missing")?;
    let mut layouts = Layout::ALL.to_vec();
    layouts.retain(|layout| arguments.selects(layout.name()));
    let about = format!(
        "CPU time of all server processes, in microseconds per command or, when idle, in percent of a core. The peer is {}. The \
         load is {} with {CONNECTIONS} connections, on about {} keys with {VALUE_BYTES} B values. Each figure is the median of {} \
         rounds. The ratio is Predis's CPU time divided by the peer's in the same round; min and max are its range.",
        peer.version,
        benchmark.version()?,
        KEYS / arguments.part,
        arguments.rounds,
    );
    let compare = |layout| {
        let start =
            |program| Launcher { setup, program, affinity: Affinity::OneCore, flags: "" }.start(layout);
        let deployments = [start(peer)?, start(predis)?];
        Comparison { layout, deployments, arguments, benchmark }.rows()
    };
    let mut table = Table { about, columns: COLUMNS.to_vec(), rows: Vec::new() };
    for &layout in &layouts {
        if !is_available(layout, layouts.len() == 1)? {
            continue;
        }
        eprint!("  {} ", layout.name());
        let measured = compare(layout);
        eprintln!();
        table.append(measured.with_context(|| format!("setup `{}`", layout.name())))?;
    }
    Ok(table)
}

struct Comparison<'a> {
    layout: Layout,
    /// The peer and Predis.
    deployments: [Deployment; 2],
    arguments: &'a Arguments,
    benchmark: &'a RedisBenchmark,
}

impl Comparison<'_> {
    fn rows(&self) -> anyhow::Result<Vec<Vec<Cell>>> {
        // In a cluster, all keys of a pipeline are in one slot, so a pipeline must not be much longer than a slot has keys.
        let depth = FILL_DEPTH.min(self.key_range());
        for deployment in &self.deployments {
            self.run(deployment, Load { test: "SET", depth, commands: FILL_WRITES_PER_KEY * KEYS })?;
        }
        let mut rows = LOADS.iter().map(|load| self.row(*load)).collect::<anyhow::Result<Vec<_>>>()?;
        for deployment in &self.deployments {
            let hit_ratio = deployment.hit_ratio()?;
            ensure!(
                hit_ratio >= MIN_HIT_RATIO,
                "only {:.1} % of the reads found their key",
                100.0 * hit_ratio
            );
        }
        rows.push(self.idle_row()?);
        Ok(rows)
    }

    /// Returns the range of `__rand_int__`. In a cluster, `redis-benchmark` combines it with a hash tag for each slot.
    fn key_range(&self) -> usize {
        let tags = if self.layout == Layout::Cluster { usize::from(SLOTS) } else { 1 };
        KEYS / self.arguments.part / tags
    }

    fn run(&self, deployment: &Deployment, load: Load) -> anyhow::Result<Sample> {
        let Load { test, depth, .. } = load;
        let commands = (load.commands / self.arguments.part).next_multiple_of(CONNECTIONS * depth);
        let mut line = format!(
            "-t {test} -c {CONNECTIONS} -n {commands} -P {depth} -d {VALUE_BYTES} -r {}",
            self.key_range()
        );
        if self.layout == Layout::Cluster {
            line += " --cluster";
        }
        let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let before_us = deployment.cpu_us()?;
        let report = self.benchmark.run(deployment.port, &args)?;
        stop::pause(CATCH_UP)?;
        Ok(Sample {
            cpu_us: (deployment.cpu_us()? - before_us) / commands as f64,
            rate: report.rate,
            p99_ms: report.p99_ms.context("redis-benchmark reports latencies only from version 6.2")?,
        })
    }

    fn row(&self, load: Load) -> anyhow::Result<Vec<Cell>> {
        let mut samples = [Vec::new(), Vec::new()];
        for round in 0..self.arguments.rounds {
            for side in [round % 2, 1 - round % 2] {
                samples[side].push(self.run(&self.deployments[side], load)?);
            }
            eprint!(".");
        }
        let medians = |figure: fn(&Sample) -> f64, decimals| {
            samples.each_ref().map(|samples| Cell::Number(median(samples.iter().map(figure)), decimals))
        };
        let ratios = samples[0].iter().zip(&samples[1]).map(|(peer, predis)| predis.cpu_us / peer.cpu_us);
        let mut row = vec![self.layout.name().into(), load.test.into(), load.depth.into()];
        row.extend(medians(|sample| sample.cpu_us, 2));
        row.extend(median_and_range(ratios).map(|ratio| Cell::Number(ratio, 2)));
        row.extend(medians(|sample| sample.rate, 0));
        row.extend(medians(|sample| sample.p99_ms, 2));
        Ok(row)
    }

    fn idle_row(&self) -> anyhow::Result<Vec<Cell>> {
        let mut row = vec![self.layout.name().into(), "idle".into(), Cell::Nothing];
        row.extend(idle_percent(&self.deployments)?.map(|figure| Cell::Number(figure, 2)));
        row.resize_with(COLUMNS.len(), || Cell::Nothing);
        Ok(row)
    }
}
