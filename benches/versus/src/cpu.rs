//! The table `cpu`: the CPU time that each server spends on a command from `redis-benchmark`.
//!
//! CPU time depends less on the machine's other load than throughput does, and the single-threaded `redis-benchmark` often
//! limits the throughput itself.

use crate::{
    arguments::Arguments,
    client::Client,
    redis_benchmark::RedisBenchmark,
    report::{Cell, Table, median, median_and_range},
    requests::{CONNECTIONS, KEYS, VALUE_BYTES},
    servers::{Kind, Server, Setup},
    stop,
    workloads::{self, Workload},
};
use anyhow::Context;
use std::{collections::BTreeMap, time::Duration};

/// The pause before a run, in which a server finishes the background work of the preparation.
const SETTLE: Duration = Duration::from_millis(40);

/// The result of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    /// The server's CPU time per command, in microseconds.
    pub(crate) cpu_us: f64,
    /// Commands per second.
    pub(crate) rate: f64,
}

/// The samples of one row, by server and then by round.
type Samples = BTreeMap<Kind, Vec<Sample>>;

/// Measures the selected rows.
pub(crate) fn per_command(
    setup: &Setup,
    arguments: &Arguments,
    benchmark: &RedisBenchmark,
) -> anyhow::Result<Table> {
    let mut selected = workloads::all();
    selected.retain(|workload| arguments.selects(&workload.name()));
    let about = format!(
        "Server CPU time per command, in microseconds, under {} with {CONNECTIONS} connections. Strings are {} keys with \
         {VALUE_BYTES} B values, unless the row gives a size. Each figure is the median of {} rounds, in which the servers take \
         turns. The ratio is Predis's time divided by that of the faster peer in the same round; min and max are its range.",
        benchmark.version()?,
        KEYS / arguments.part,
        arguments.rounds,
    );
    let mut rows = Vec::new();
    for group in selected.chunk_by(|one, next| one.data == next.data) {
        let mut servers = Vec::new();
        for program in setup.resp_programs() {
            let server = setup.start(program)?;
            let filled = group[0].data.fill(server.port, arguments.part);
            filled.with_context(|| format!("cannot fill {}", server.kind.name()))?;
            servers.push(server);
        }
        for workload in group {
            eprint!("  [{}/{}] {} ", rows.len() + 1, selected.len(), workload.name());
            let samples = measure(workload, &servers, arguments, benchmark);
            eprintln!();
            rows.push(row(workload, &samples?));
        }
    }
    let mut columns = vec!["command", "depth"];
    columns.extend(setup.resp_programs().map(|program| program.kind.name()));
    columns.extend(["ratio", "min", "max", "throughput ratio"]);
    Ok(Table { about, columns, rows })
}

/// Runs a short warm-up and then all rounds of one row.
fn measure(
    workload: &Workload,
    servers: &[Server],
    arguments: &Arguments,
    benchmark: &RedisBenchmark,
) -> anyhow::Result<Samples> {
    let run = |server: &Server, commands: usize| {
        run_once(workload, server, commands, arguments.part, benchmark)
            .with_context(|| format!("{} on {}", workload.name(), server.kind.name()))
    };
    for server in servers {
        run(server, workload.commands(CONNECTIONS, arguments.part * 10))?;
    }
    let mut samples = Samples::new();
    for round in 0..arguments.rounds {
        // The first server changes with each round, so that none always runs at the same point of a periodic disturbance.
        for server in servers.iter().cycle().skip(round).take(servers.len()) {
            let sample = run(server, workload.commands(CONNECTIONS, arguments.part))?;
            samples.entry(server.kind).or_default().push(sample);
        }
        eprint!(".");
    }
    Ok(samples)
}

fn run_once(
    workload: &Workload,
    server: &Server,
    commands: usize,
    part: usize,
    benchmark: &RedisBenchmark,
) -> anyhow::Result<Sample> {
    let mut client = Client::connect(server.port)?;
    workload.prepare(&mut client, commands)?;
    stop::pause(SETTLE)?;
    let before_us = server.cpu_us()?;
    let rate = benchmark.run(server.port, &workload.args(CONNECTIONS, commands, part))?.rate;
    let cpu_us = (server.cpu_us()? - before_us) / commands as f64;
    workload.verify(&mut client, part)?;
    Ok(Sample { cpu_us, rate })
}

fn median_cpu_us(samples: &[Sample]) -> f64 {
    median(samples.iter().map(|sample| sample.cpu_us))
}

fn row(workload: &Workload, samples: &Samples) -> Vec<Cell> {
    let mut row = vec![Cell::Text(workload.label()), workload.depth.into()];
    let times_us: Vec<f64> = samples.values().map(|samples| median_cpu_us(samples)).collect();
    let decimals = if times_us.iter().all(|time_us| *time_us < 100.0) { 2 } else { 0 };
    row.extend(times_us.into_iter().map(|time_us| Cell::Number(time_us, decimals)));
    row.extend(match Ratios::of(samples) {
        Some(ratios) => {
            [ratios.cpu, ratios.min_cpu, ratios.max_cpu, ratios.rate].map(|ratio| Cell::Number(ratio, 2))
        }
        None => [const { Cell::Nothing }; 4],
    });
    row
}

/// Predis's figures divided by those of the peer with the lower median CPU time, round by round.
#[derive(Debug, PartialEq)]
struct Ratios {
    cpu: f64,
    min_cpu: f64,
    max_cpu: f64,
    rate: f64,
}

impl Ratios {
    /// Returns `None` if Predis or both peers were not measured.
    fn of(samples: &Samples) -> Option<Ratios> {
        let peers = samples.iter().filter(|(kind, _)| kind.is_peer()).map(|(_, samples)| samples);
        let peer = peers.min_by(|one, other| median_cpu_us(one).total_cmp(&median_cpu_us(other)))?;
        let rounds = samples.get(&Kind::Predis)?.iter().zip(peer);
        let [cpu, min_cpu, max_cpu] =
            median_and_range(rounds.clone().map(|(own, peer)| own.cpu_us / peer.cpu_us));
        Some(Ratios { cpu, min_cpu, max_cpu, rate: median(rounds.map(|(own, peer)| own.rate / peer.rate)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounds(times_us: [f64; 3]) -> Vec<Sample> {
        times_us.map(|cpu_us| Sample { cpu_us, rate: 1024.0 / cpu_us }).to_vec()
    }

    #[test]
    fn ratios_pair_each_round_with_the_faster_peer() {
        let mut samples = Samples::from([(Kind::Predis, rounds([2.0, 2.0, 16.0]))]);
        assert_eq!(Ratios::of(&samples), None);
        // Redis has the fastest single round, but Valkey has the lower median.
        samples.insert(Kind::Redis, rounds([1.0, 32.0, 32.0]));
        samples.insert(Kind::Valkey, rounds([4.0, 8.0, 8.0]));
        assert_eq!(Ratios::of(&samples), Some(Ratios { cpu: 0.5, min_cpu: 0.25, max_cpu: 2.0, rate: 2.0 }));
    }
}
