//! What an operation costs a server: its processor time, whatever else the machine does.

use crate::{
    arguments::Arguments,
    load::Clients,
    report::{Cell, Table, median},
    requests::{Keys, Operation, Protocol, Requests},
    servers::{Kind, Server, Setup},
};
use std::collections::BTreeMap;

pub(crate) const KEYS: usize = 1_000_000;
pub(crate) const VALUE_BYTES: usize = 64;
pub(crate) const CONNECTIONS: usize = 50;

/// How many requests are made ahead; the same ones come again after that.
const DRAWN: usize = 500_000;
const DRAWN_MGET: usize = 10_000;

/// How many keys are set at a time when a server is filled.
const FILL: usize = 100_000;
const FILL_DEPTH: usize = 16;

/// An operation, how many of them are sent ahead, and how many there are in a round.
type Step = (Operation, usize, usize);

const STEPS: [Step; 7] = [
    (Operation::Get, 1, 150_000),
    (Operation::Set, 1, 150_000),
    (Operation::Get, 16, 800_000),
    (Operation::Set, 16, 800_000),
    (Operation::Get, 64, 1_500_000),
    (Operation::Set, 64, 1_500_000),
    (Operation::Mget, 1, 20_000),
];

/// What servers hold, and who asks for it.
#[derive(Clone, Copy)]
struct Data {
    keys: usize,
    value_bytes: usize,
    connections: usize,
}

const SMALL: Data = Data { keys: KEYS, value_bytes: VALUE_BYTES, connections: CONNECTIONS };
const LONG: [Data; 2] = [
    Data { keys: 1_000, value_bytes: 256 << 10, connections: 8 },
    Data { keys: 30, value_bytes: 8 << 20, connections: 8 },
];

/// What a server took in one round.
#[derive(Clone, Copy, Debug)]
struct Sample {
    cpu_us: f64,
    /// Operations a second.
    rate: f64,
}

/// Writes every key once.
pub(crate) fn fill(
    clients: &mut Clients,
    protocol: Protocol,
    keys: Keys,
    (count, value_bytes): (usize, usize),
) -> anyhow::Result<()> {
    for first in (0..count).step_by(FILL) {
        let pairs = (first..count.min(first + FILL)).map(|number| (keys.key(number), value_bytes));
        let mut requests = Requests::sets(protocol, pairs, None);
        let count = requests.len();
        clients.run(&mut requests, count, FILL_DEPTH)?;
    }
    Ok(())
}

/// What every step takes of every server, in rounds in which the servers take turns: by step, server and round.
fn measure(
    servers: &[Server],
    (data, steps): (Data, &[Step]),
    arguments: &Arguments,
) -> anyhow::Result<Vec<Vec<Vec<Sample>>>> {
    let keys = data.keys / arguments.part;
    let mut clients = Vec::new();
    let mut requests = BTreeMap::new();
    for server in servers {
        eprintln!("  filling {}", server.kind.name());
        let protocol = Protocol::of(server.kind);
        let mut connected = Clients::connect(server.port, data.connections)?;
        fill(&mut connected, protocol, Keys::Spread, (keys, data.value_bytes))?;
        if steps.iter().any(|step| step.0 == Operation::Mget) {
            fill(&mut connected, protocol, Keys::Together, (keys, data.value_bytes))?;
        }
        clients.push(connected);
        for &(operation, ..) in steps {
            let drawn = if operation == Operation::Mget { DRAWN_MGET } else { DRAWN } / arguments.part;
            let make = || Requests::drawn(protocol, operation, drawn.min(keys), keys, data.value_bytes);
            requests.entry((protocol, operation)).or_insert_with(make);
        }
    }
    let mut samples = vec![vec![Vec::new(); servers.len()]; steps.len()];
    for round in 0..arguments.rounds {
        eprintln!("  round {} of {}", round + 1, arguments.rounds);
        for (&(operation, depth, count), samples) in steps.iter().zip(&mut samples) {
            let count = count / arguments.part;
            for turn in 0..servers.len() {
                let at = if round % 2 == 0 { turn } else { servers.len() - 1 - turn };
                let server = &servers[at];
                let ahead = requests.get_mut(&(Protocol::of(server.kind), operation));
                let ahead = ahead.expect("requests were made for every protocol and step");
                let before_us = server.cpu_us()?;
                let took = clients[at].run(ahead, count, depth)?;
                let cpu_us = (server.cpu_us()? - before_us) / count as f64;
                samples[at].push(Sample { cpu_us, rate: count as f64 / took.as_secs_f64() });
            }
        }
    }
    Ok(samples)
}

/// Medians of a server's rounds, and of what they are of another one's in the same round.
fn cells(samples: &[Sample], other: Option<&Vec<Sample>>) -> [Cell; 4] {
    let pairs = || samples.iter().zip(other.into_iter().flatten());
    let of_other = |ratio: fn((&Sample, &Sample)) -> f64| match other {
        Some(_) => Cell::Number(median(pairs().map(ratio)), 2),
        None => Cell::Nothing,
    };
    [
        Cell::Number(median(samples.iter().map(|sample| sample.cpu_us)), 2),
        of_other(|(one, other)| one.cpu_us / other.cpu_us),
        Cell::Number(median(samples.iter().map(|sample| sample.rate)), 0),
        of_other(|(one, other)| one.rate / other.rate),
    ]
}

/// Predis's figure in parts of that of Redis or Valkey, whichever took less processor time: the median over the rounds.
fn of_faster_peer(servers: &[Server], samples: &[Vec<Sample>]) -> [Cell; 2] {
    let of = |kind: Kind| servers.iter().position(|server| server.kind == kind).map(|at| &samples[at]);
    let cpu_us = |samples: &[Sample]| median(samples.iter().map(|sample| sample.cpu_us));
    let peer =
        [Kind::Redis, Kind::Valkey].into_iter().filter_map(of).min_by(|a, b| cpu_us(a).total_cmp(&cpu_us(b)));
    of(Kind::Predis).map_or([Cell::Nothing, Cell::Nothing], |own| {
        let [_, cpu, _, rate] = cells(own, peer);
        [cpu, rate]
    })
}

/// Every server on one core.
pub(crate) fn against_peers(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let long = LONG.map(|data| {
        (data, [Operation::Get, Operation::Set].map(|operation| (operation, 1, 8 * data.keys)).to_vec())
    });
    let mut rows = Vec::new();
    for (data, steps) in [(SMALL, STEPS.to_vec())].into_iter().chain(long) {
        let servers = setup.start_all()?;
        for ((operation, depth, _), samples) in
            steps.iter().zip(measure(&servers, (data, &steps), arguments)?)
        {
            let mut row = vec![operation.name().into(), data.value_bytes.into(), (*depth).into()];
            row.extend(of_faster_peer(&servers, &samples));
            row.extend(
                samples
                    .iter()
                    .map(|samples| Cell::Number(median(samples.iter().map(|sample| sample.cpu_us)), 2)),
            );
            rows.push(row);
        }
    }
    let about = format!(
        "Predis in parts of the faster of Redis and Valkey, then each server's processor time for an operation in \
         microseconds: {} keys and {CONNECTIONS} connections, fewer with long values; medians of {} rounds.",
        KEYS / arguments.part,
        arguments.rounds,
    );
    let mut columns = vec!["operation", "value bytes", "depth", "CPU of peer's", "ops/s of peer's"];
    columns.extend(setup.programs.iter().map(|(kind, _)| kind.name()));
    Ok(Table { about, columns, rows })
}

/// Every server twice, with one thread and with two.
pub(crate) fn two_threads(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let mut servers = Vec::new();
    for program in &setup.programs {
        servers.push(setup.start(program, 1)?);
        servers.push(setup.start(program, 2)?);
    }
    let steps = &STEPS[..4];
    let samples = measure(&servers, (SMALL, steps), arguments)?;
    let mut rows = Vec::new();
    for ((operation, depth, _), samples) in steps.iter().zip(&samples) {
        for (at, (server, of_server)) in servers.iter().zip(samples).enumerate() {
            let threads = 1 + at % 2;
            let mut row =
                vec![operation.name().into(), (*depth).into(), server.kind.name().into(), threads.into()];
            row.extend(cells(of_server, (threads == 2).then(|| &samples[at - 1])));
            rows.push(row);
        }
    }
    let cores = if setup.cores.enough_for_two() {
        "each thread has a core"
    } else {
        "the second thread shares the core of the load, so that only the processor time says something"
    };
    let about =
        format!("Two threads of a server beside one: {cores}; medians of {} rounds.", arguments.rounds);
    let columns =
        vec!["operation", "depth", "server", "threads", "CPU us", "of one's", "ops/s", "of one's ops/s"];
    Ok(Table { about, columns, rows })
}
