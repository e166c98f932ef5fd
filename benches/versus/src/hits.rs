//! The table `hits`: the hit ratios of Predis and of `allkeys-lfu`, when both processes have the same resident memory.
//!
//! Equal budgets would not be fair, because servers differ in what they charge to the budget and in what they use beyond it.
//! So Predis replays the trace first. The peer then replays it with a `maxmemory` that is corrected after each attempt, until
//! its resident memory matches.

use crate::{
    arguments::Arguments,
    client::Client,
    programs::Program,
    report::{Cell, MIB, Table, median},
    requests::Keys,
    servers::{Budget, Kind, Settings, Setup},
    trace::Trace,
};
use anyhow::{Context, bail};
use predis_resp::Reply;

pub(crate) const BUDGETS_MIB: [usize; 2] = [64, 512];

const PEER_POLICY: &str = "allkeys-lfu";
const DEPTH: usize = 16;

/// The relative difference up to which two resident sizes count as equal.
const TOLERANCE: f64 = 0.01;
const MAX_ATTEMPTS: usize = 4;

/// The number of pipelines between two readings of the resident size.
const SAMPLE_INTERVAL: usize = 64;

/// Returns the name that `--rows` takes.
pub(crate) fn row_name(budget_mib: usize) -> String {
    format!("hits-{budget_mib}")
}

/// The result of one replay.
struct Replay {
    budget_bytes: usize,
    /// The median over the last quarter of the replay, when the cache is full.
    resident_bytes: f64,
    hit_ratio: f64,
}

/// Replays each trace at each selected budget.
pub(crate) fn at_equal_memory(
    setup: &Setup,
    arguments: &Arguments,
    traces: &[Trace],
) -> anyhow::Result<Table> {
    let predis = setup.program(Kind::Predis).context("Predis is not among the servers")?;
    let peer = setup.program(Kind::Redis).or(setup.program(Kind::Valkey));
    let mut rows = Vec::new();
    for trace in traces {
        let footprint_mib = trace.footprint_bytes() >> 20;
        for budget_mib in BUDGETS_MIB.into_iter().filter(|&size| arguments.selects(&row_name(size))) {
            if footprint_mib <= budget_mib {
                eprintln!(
                    "warning: skipping {} at {budget_mib} MiB: its {footprint_mib} MiB of values fit into the budget",
                    trace.name
                );
                continue;
            }
            let own = replay(setup, predis, trace, budget_mib << 20)?;
            let matched =
                peer.map(|peer| match_resident(setup, peer, trace, own.resident_bytes)).transpose()?;
            let mut row = vec![
                trace.name.as_str().into(),
                footprint_mib.into(),
                budget_mib.into(),
                Cell::Number(own.resident_bytes / MIB, 1),
                Cell::Number(own.hit_ratio, 4),
            ];
            row.extend(matched.map_or([const { Cell::Nothing }; 4], |peer| {
                [
                    Cell::Number(peer.budget_bytes as f64 / MIB, 1),
                    Cell::Number(peer.resident_bytes / MIB, 1),
                    Cell::Number(peer.hit_ratio, 4),
                    Cell::Number((own.hit_ratio - peer.hit_ratio) * 100.0, 2),
                ]
            }));
            rows.push(row);
        }
    }
    let peer_text = match peer {
        Some(peer) => format!(
            "The peer is {} with `{PEER_POLICY}`, and the `maxmemory` at which its resident memory equals Predis's.",
            peer.version
        ),
        None => "There is no peer.".to_owned(),
    };
    let about = format!(
        "Hit ratio of a client that reads each key of a trace, and writes it after a miss. {peer_text} Sizes are in MiB. \
         Traces without sizes have values of {} to {} B. The gain is in percentage points.",
        arguments.value_sizes.min_bytes, arguments.value_sizes.max_bytes,
    );
    let columns = vec![
        "trace",
        "footprint",
        "budget",
        "resident",
        "hit ratio",
        "peer's maxmemory",
        "peer's resident",
        "peer's hit ratio",
        "gain",
    ];
    Ok(Table { about, columns, rows })
}

/// Returns the peer's replay whose resident size is closest to `target_bytes`.
fn match_resident(setup: &Setup, peer: &Program, trace: &Trace, target_bytes: f64) -> anyhow::Result<Replay> {
    let empty_bytes = setup.start(peer)?.resident_bytes()? as f64;
    let error = |replay: &Replay| (replay.resident_bytes / target_bytes - 1.0).abs();
    let mut best = replay(setup, peer, trace, (target_bytes - empty_bytes) as usize)?;
    for _ in 1..MAX_ATTEMPTS {
        if error(&best) <= TOLERANCE {
            break;
        }
        // What a server uses beyond its empty size is nearly proportional to its budget.
        let correction = (target_bytes - empty_bytes) / (best.resident_bytes - empty_bytes);
        let next = replay(setup, peer, trace, (best.budget_bytes as f64 * correction) as usize)?;
        if error(&next) < error(&best) {
            best = next;
        }
    }
    if error(&best) > TOLERANCE {
        eprintln!("warning: the resident sizes still differ by {:.1} %", error(&best) * 100.0);
    }
    Ok(best)
}

/// Replays the trace against a new server.
fn replay(setup: &Setup, program: &Program, trace: &Trace, budget_bytes: usize) -> anyhow::Result<Replay> {
    let name = program.kind.name();
    eprintln!("  {} on {name} with {:.1} MiB", trace.name, budget_bytes as f64 / MIB);
    let budget = Budget { size_bytes: budget_bytes, peer_policy: PEER_POLICY };
    let server = setup.start_with(program, Settings { budget: Some(budget), ..Settings::default() })?;
    let mut client = Client::connect(server.port)?;
    let value = vec![b'v'; trace.sizes_bytes.iter().max().copied().unwrap_or_default()];
    let mut hits = 0;
    let mut resident = Vec::new();
    for (index, pipeline) in trace.pipelines(DEPTH).enumerate() {
        // The writes after the previous pipeline's misses are queued already, so their replies come first.
        for &object in pipeline {
            client.queue(&["GET", &Keys::Spread.key(object)]);
        }
        let replies = client.flush().with_context(|| format!("{} on {name}", trace.name))?;
        for (&object, reply) in pipeline.iter().zip(&replies[replies.len() - pipeline.len()..]) {
            let size_bytes = trace.sizes_bytes[object];
            match reply {
                Reply::Bulk(found) if found.len() == size_bytes => hits += 1,
                Reply::Null => {
                    client.queue(&[b"SET", Keys::Spread.key(object).as_bytes(), &value[..size_bytes]]);
                }
                _ => bail!("{name} returned a wrong value for {}", Keys::Spread.key(object)),
            }
        }
        if index % SAMPLE_INTERVAL == 0 {
            resident.push(server.resident_bytes()? as f64);
        }
    }
    Ok(Replay {
        budget_bytes,
        resident_bytes: median(resident[resident.len() * 3 / 4..].iter().copied()),
        hit_ratio: hits as f64 / trace.requests.len() as f64,
    })
}
