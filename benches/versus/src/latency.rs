//! How long clients wait at a rate that every server can do: as they see it, from when an operation was due.

use crate::{
    arguments::Arguments,
    load::{Clients, fill},
    report::{Cell, Table, median, quantiles},
    requests::{CONNECTIONS, KEYS, Keys, Operation, Protocol, Requests, VALUE_BYTES},
    servers::{Kind, Setup},
};

const OPERATIONS: [Operation; 2] = [Operation::Get, Operation::Set];

/// How many requests are made ahead, and how many tell how fast the first server can go.
const DRAWN: usize = 200_000;

/// How long a rate is offered.
const SECONDS: usize = 5;

/// Shares of the operations that took at most as long.
const SHARES: [f64; 3] = [0.5, 0.99, 0.999];

/// Every server at half of what Redis, or else the first one, does at most without requests sent ahead.
pub(crate) fn at_fixed_rate(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let servers = setup.programs.iter().map(|program| setup.start(program)).collect::<Result<Vec<_>, _>>()?;
    let keys = KEYS / arguments.part;
    let mut clients = Vec::new();
    for server in &servers {
        eprintln!("  filling {}", server.kind.name());
        let mut connected = Clients::connect(server.port, CONNECTIONS)?;
        fill(&mut connected, Protocol::of(server.kind), Keys::Spread, keys, VALUE_BYTES)?;
        clients.push(connected);
    }
    let first = servers.iter().position(|server| server.kind == Kind::Redis).unwrap_or_default();
    let drawn = DRAWN / arguments.part;
    let (mut rows, mut rates) = (Vec::new(), Vec::new());
    for operation in OPERATIONS {
        let make = |protocol| Requests::drawn(protocol, operation, drawn, keys, VALUE_BYTES);
        let mut requests = [Protocol::Resp, Protocol::Memcached].map(make);
        let ahead = &mut requests[Protocol::of(servers[first].kind) as usize];
        let rate = drawn as f64 / clients[first].run(ahead, drawn, 1)?.as_secs_f64() / 2.0;
        eprintln!("  {} at {rate:.0} a second", operation.name());
        rates.push(format!("{} at {rate:.0}", operation.name()));
        let count = rate as usize * SECONDS / arguments.part;
        let mut samples = vec![Vec::new(); servers.len()];
        for round in 0..arguments.rounds {
            for turn in 0..servers.len() {
                let at = if round % 2 == 0 { turn } else { servers.len() - 1 - turn };
                let ahead = &mut requests[Protocol::of(servers[at].kind) as usize];
                let mut took = clients[at].offer(ahead, count, rate)?;
                samples[at].push(quantiles(&mut took, SHARES).map(|ns| ns / 1e3));
            }
        }
        for (server, samples) in servers.iter().zip(&samples) {
            let mut row: Vec<Cell> = vec![operation.name().into(), server.kind.name().into()];
            row.extend((0..SHARES.len()).map(|at| Cell::Number(median(samples.iter().map(|of| of[at])), 0)));
            rows.push(row);
        }
    }
    let about = format!(
        "Latencies at half of the most that {} did, {} a second, counted from when each operation was due: \
         {CONNECTIONS} connections, medians of {} rounds.",
        servers[first].kind.name(),
        rates.join(" and "),
        arguments.rounds,
    );
    Ok(Table { about, columns: vec!["operation", "server", "p50 us", "p99 us", "p99.9 us"], rows })
}
