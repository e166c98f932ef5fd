//! The table `threads`: what a second thread adds to the CPU time of a command, under the load of `load.rs`.

use crate::{
    arguments::Arguments,
    cores::Affinity,
    cpu::Sample,
    load::{Clients, fill},
    report::{Cell, Table, median},
    requests::{CONNECTIONS, KEYS, Keys, Operation, Protocol, Requests, VALUE_BYTES},
    servers::{Server, Settings, Setup},
};

/// The number of requests that are encoded in advance. They repeat after that.
const DRAWN: usize = 500_000;

/// One kind of load.
struct Step {
    operation: Operation,
    depth: usize,
    /// The number of commands in one round.
    commands: usize,
}

const STEPS: [Step; 4] = [
    Step { operation: Operation::Get, depth: 1, commands: 150_000 },
    Step { operation: Operation::Set, depth: 1, commands: 150_000 },
    Step { operation: Operation::Get, depth: 16, commands: 800_000 },
    Step { operation: Operation::Set, depth: 16, commands: 800_000 },
];

/// A filled server and its clients.
struct Subject {
    server: Server,
    threads: usize,
    clients: Clients,
}

/// Measures every server twice, with one thread and with two.
pub(crate) fn two_beside_one(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let keys = KEYS / arguments.part;
    let mut subjects = Vec::new();
    for program in &setup.programs {
        eprintln!("  filling {}", program.kind.name());
        for threads in [1, 2] {
            let server = setup.start_with(program, settings(threads))?;
            let mut clients = Clients::connect(server.port, CONNECTIONS)?;
            fill(&mut clients, Protocol::of(server.kind), Keys::Spread, keys, VALUE_BYTES)?;
            subjects.push(Subject { server, threads, clients });
        }
    }
    let mut rows = Vec::new();
    for step in &STEPS {
        eprintln!("  {} at depth {}", step.operation.name(), step.depth);
        let samples = measure(&mut subjects, step, arguments)?;
        for (at, subject) in subjects.iter().enumerate() {
            let mut row = vec![
                step.operation.name().into(),
                step.depth.into(),
                subject.server.kind.name().into(),
                subject.threads.into(),
            ];
            row.extend(cells(&samples[at], (subject.threads == 2).then(|| &samples[at - 1][..])));
            rows.push(row);
        }
    }
    let cores = if setup.cores.enough_for_two() {
        "each thread has a core"
    } else {
        "the second thread shares the core of the load, so only the CPU time is meaningful"
    };
    let about =
        format!("Two threads of a server beside one: {cores}; medians of {} rounds.", arguments.rounds);
    let columns =
        vec!["operation", "depth", "server", "threads", "CPU us", "of one's", "ops/s", "of one's ops/s"];
    Ok(Table { about, columns, rows })
}

/// Returns the samples of one step, by subject and then by round. The subjects take turns.
fn measure(subjects: &mut [Subject], step: &Step, arguments: &Arguments) -> anyhow::Result<Vec<Vec<Sample>>> {
    let keys = KEYS / arguments.part;
    let count = step.commands / arguments.part;
    let draw =
        |protocol| Requests::drawn(protocol, step.operation, DRAWN / arguments.part, keys, VALUE_BYTES);
    let mut requests = [Protocol::Resp, Protocol::Memcached].map(draw);
    let mut samples = vec![Vec::new(); subjects.len()];
    for round in 0..arguments.rounds {
        for turn in 0..subjects.len() {
            let at = if round % 2 == 0 { turn } else { subjects.len() - 1 - turn };
            let Subject { server, clients, .. } = &mut subjects[at];
            let before_us = server.cpu_us()?;
            let took = clients.run(&mut requests[Protocol::of(server.kind) as usize], count, step.depth)?;
            let cpu_us = (server.cpu_us()? - before_us) / count as f64;
            samples[at].push(Sample { cpu_us, rate: count as f64 / took.as_secs_f64() });
        }
    }
    Ok(samples)
}

/// Returns the median CPU time and rate, each followed by its median ratio to the same round with one thread.
fn cells(samples: &[Sample], one_thread: Option<&[Sample]>) -> [Cell; 4] {
    let ratio = |figure: fn(&Sample) -> f64| match one_thread {
        Some(others) => {
            let rounds = samples.iter().zip(others);
            Cell::Number(median(rounds.map(|(one, other)| figure(one) / figure(other))), 2)
        }
        None => Cell::Nothing,
    };
    [
        Cell::Number(median(samples.iter().map(|sample| sample.cpu_us)), 2),
        ratio(|sample| sample.cpu_us),
        Cell::Number(median(samples.iter().map(|sample| sample.rate)), 0),
        ratio(|sample| sample.rate),
    ]
}

/// Returns the settings of a server that has a core for each of its threads.
fn settings(threads: usize) -> Settings {
    let affinity = if threads == 1 { Affinity::OneCore } else { Affinity::TwoCores };
    Settings { affinity, threads: Some(threads), ..Settings::default() }
}
