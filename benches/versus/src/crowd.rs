//! What clients notice when ten times as many as may want to come in.

use crate::{
    arguments::Arguments,
    load::{Clients, fill},
    report::{Cell, Table, median},
    requests::{CONNECTIONS, Keys, Operation, Protocol, Requests, VALUE_BYTES},
    servers::{Settings, Setup},
};
use std::{
    collections::VecDeque,
    net::TcpStream,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

const KEYS: usize = 100_000;

/// How many connections a server may have.
const LIMIT: usize = 200;

/// So many times the limit want to come in each second, and stay for as long as they are let.
const CROWD: usize = 10;

/// Operations a second of those who are in.
const RATE: f64 = 10_000.0;
const SECONDS: usize = 5;

/// Those who are in read at a fixed rate, while nobody else wants to come in, and while very many do.
pub(crate) fn beyond_the_limit(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let count = RATE as usize * SECONDS / arguments.part;
    let mut rows = Vec::new();
    for program in setup.resp_programs() {
        eprintln!("  {}", program.kind.name());
        let server =
            setup.start_with(program, Settings { max_clients: Some(LIMIT), ..Settings::default() })?;
        let mut clients = Clients::connect(server.port, CONNECTIONS)?;
        fill(&mut clients, Protocol::Resp, Keys::Spread, KEYS, VALUE_BYTES)?;
        let mut requests = Requests::drawn(Protocol::Resp, Operation::Get, KEYS, KEYS, VALUE_BYTES);
        let mut samples = Vec::new();
        let came = AtomicUsize::new(0);
        for _ in 0..arguments.rounds {
            let mut p99 = || -> anyhow::Result<f64> {
                let mut took = clients.offer(&mut requests, count, RATE)?;
                took.sort_unstable();
                Ok(took[took.len() / 100 * 99] as f64 / 1e3)
            };
            let alone = p99()?;
            let is_over = AtomicBool::new(false);
            let crowded = std::thread::scope(|scope| {
                scope.spawn(|| come(server.port, &is_over, &came));
                let crowded = p99();
                is_over.store(true, Relaxed);
                crowded
            })?;
            samples.push((alone, crowded));
        }
        let of = |one: fn(&(f64, f64)) -> f64| median(samples.iter().map(one));
        rows.push(vec![
            program.kind.name().into(),
            Cell::Number(of(|sample| sample.0), 0),
            Cell::Number(of(|sample| sample.1), 0),
            Cell::Number(of(|sample| sample.1 / sample.0), 2),
            came.into_inner().into(),
        ]);
    }
    let about = format!(
        "Latency of {RATE} GET a second over {CONNECTIONS} connections, from when each was due, of servers that take {LIMIT}: \
         alone, and while {CROWD} times as many connect each second; medians of {} rounds.",
        arguments.rounds
    );
    Ok(Table { about, columns: vec!["server", "p99 us alone", "p99 us crowded", "ratio", "came"], rows })
}

/// Connects again and again, and keeps the last ones.
fn come(port: u16, is_over: &AtomicBool, came: &AtomicUsize) {
    let mut crowd = VecDeque::new();
    while !is_over.load(Relaxed) {
        crowd.extend(TcpStream::connect(("127.0.0.1", port)).ok());
        came.fetch_add(1, Relaxed);
        if crowd.len() > LIMIT {
            crowd.pop_front();
        }
        std::thread::sleep(Duration::from_secs(1) / (LIMIT * CROWD) as u32);
    }
}
