//! Measures the latency of writes while a fourth node takes its share of a cluster's keys.

use crate::{
    arguments::Arguments,
    load::{Clients, fill},
    programs::Program,
    report::{Cell, Table, quantiles},
    requests::{CONNECTIONS, KEYS, Keys, Operation, Protocol, Requests, VALUE_BYTES},
    servers::{Kind, Server, Settings, Setup},
};
use anyhow::Context;
use std::thread;

/// The SETs per second.
const RATE: usize = 2_000;

/// How long the load runs before the node joins.
const BEFORE_S: usize = 5;

const WAIT: &str = "cluster wait --timeout 5m";

/// Measures one join for each acknowledgement mode. Fails if a single write does.
pub(crate) fn during_a_join(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let program = setup.program(Kind::Predis).context("Predis is missing")?;
    let keys = KEYS / arguments.part;
    let mut rows = Vec::new();
    for mode in ["async", "quorum"] {
        eprintln!("  {mode}");
        let first = setup.start(program)?;
        let join = || {
            let node =
                setup.start_with(program, Settings { join: Some(first.grpc_port), ..Settings::default() })?;
            ctl(program, &first, WAIT).map(|()| node)
        };
        let _others = [join()?, join()?];
        let mut clients = Clients::connect(first.proxy_port, CONNECTIONS)?;
        fill(&mut clients, Protocol::Resp, Keys::Spread, keys, VALUE_BYTES)?;
        ctl(program, &first, WAIT)?;
        ctl(program, &first, &format!("tenants update default --ack {mode}"))?;

        let mut requests = Requests::drawn(Protocol::Resp, Operation::Set, keys, keys, VALUE_BYTES);
        let mut write = |seconds| clients.offer(&mut requests, seconds * RATE, RATE as f64);
        rows.push(row(mode, "before the join", write(BEFORE_S)?));
        thread::scope(|scope| {
            let joining = scope.spawn(join);
            let mut latencies_ns = write(1)?;
            while !joining.is_finished() {
                latencies_ns.extend(write(1)?);
            }
            rows.push(row(mode, "while rebalancing", latencies_ns));
            joining.join().expect("starting a node does not panic")
        })?;
    }
    let about = format!(
        "Latency of {RATE} SETs a second at the proxy endpoint, counted from when each was due, while a fourth node joins three \
         that hold {keys} keys. All nodes share one core."
    );
    Ok(Table { about, columns: vec!["mode", "phase", "seconds", "p50 ms", "p99 ms", "max ms"], rows })
}

fn row(mode: &str, phase: &str, mut latencies_ns: Vec<u64>) -> Vec<Cell> {
    let mut row = vec![mode.into(), phase.into(), (latencies_ns.len() / RATE).into()];
    row.extend(quantiles(&mut latencies_ns, [0.5, 0.99, 1.0]).map(|ns| Cell::Number(ns / 1e6, 1)));
    row
}

fn ctl(program: &Program, node: &Server, line: &str) -> anyhow::Result<()> {
    node.ctl(program, &format!("--addr 127.0.0.1:{} {line}", node.grpc_port))
}
