//! Diagnostic commands: SLOWLOG, LATENCY, MONITOR, MEMORY STATS and PREDIS.TRACE.

use super::{Request, is_keyword, verbatim};
use crate::{error::Error, stats::process};
use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_settings::LATENCY_THRESHOLD_MS;
use predis_types::{TraceParent, lock};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// The only event that LATENCY reports: the execution of a command.
const LATENCY_EVENT: &str = "command";

/// Executes SLOWLOG GET, LEN or RESET. A user sees and resets only the entries of their own tenant.
pub(super) fn slowlog(&Request { server, session, spec, args }: &Request<'_>) -> Result<Reply, Error> {
    let log = &mut lock(&server.insight.slow).log;
    let tenant = session.tenant();
    let entries = log.iter().filter(|(owner, _)| *owner == tenant).map(|(_, entry)| entry);
    let count = match (spec.id, &args[2..]) {
        (CommandId::SlowlogLen, _) => return Ok(Reply::Integer(entries.count() as i64)),
        (CommandId::SlowlogReset, _) => {
            log.retain(|(owner, _)| *owner != tenant);
            return Ok(Reply::ok());
        }
        (_, []) => 10,
        (_, [count]) => parse_integer(count)
            .filter(|count| *count >= -1)
            .ok_or(Error::Message("count should be greater than or equal to -1"))?,
        _ => return Err(Error::Syntax),
    };
    // A count of -1 does not convert to `usize`, and means all entries.
    Ok(Reply::Array(entries.take(count.try_into().unwrap_or(usize::MAX)).cloned().collect()))
}

/// Executes a LATENCY subcommand. The measurements cover all tenants, so the user needs cluster scope.
pub(super) fn latency(request: &Request<'_>) -> Result<Reply, Error> {
    request.require_cluster_scope()?;
    let mut slow = lock(&request.server.insight.slow);
    let names = &request.args[2..];
    // No names means everything, and the name of a container command selects all of its subcommands.
    let is_requested = |name: &str| {
        names.is_empty()
            || names.iter().any(|arg| {
                is_keyword(arg, name)
                    || name.split('|').next().is_some_and(|container| is_keyword(arg, container))
            })
    };
    let integers = |values: &[i64]| values.iter().copied().map(Reply::Integer).collect::<Vec<_>>();
    Ok(match request.spec.id {
        CommandId::LatencyLatest => {
            let latest = slow.spikes.back().map(|&[at, ms]| {
                [vec![Reply::text(LATENCY_EVENT)], integers(&[at, ms, slow.worst_ms])].concat()
            });
            Reply::Array(latest.map(Reply::Array).into_iter().collect())
        }
        CommandId::LatencyHistory => Reply::Array(
            slow.spikes
                .iter()
                .filter(|_| is_requested(LATENCY_EVENT))
                .map(|spike| Reply::Array(integers(spike)))
                .collect(),
        ),
        CommandId::LatencyReset if is_requested(LATENCY_EVENT) => {
            slow.spikes.clear();
            Reply::Integer(std::mem::take(&mut slow.worst_ms).min(1))
        }
        CommandId::LatencyReset => Reply::Integer(0),
        CommandId::LatencyDoctor => {
            let is_disabled = request.server.context.tunables.number(LATENCY_THRESHOLD_MS) == 0;
            let count = slow.spikes.len();
            verbatim(if is_disabled && count == 0 {
                "Latency monitoring is disabled. Enable it with CONFIG SET latency-monitor-threshold \
                 <milliseconds>.\n"
                    .to_owned()
            } else {
                format!(
                    "Latency spikes recorded: {count} (at most one per second). Worst: {} ms. Use SLOWLOG \
                     GET to see slow commands.\n",
                    slow.worst_ms
                )
            })
        }
        // The remaining subcommand is LATENCY HISTOGRAM.
        _ => Reply::Map(
            CommandId::ALL
                .iter()
                .filter(|id| is_requested(id.name()))
                .filter_map(|id| histogram(request, *id))
                .collect(),
        ),
    })
}

/// Returns a command's entry in LATENCY HISTOGRAM, with cumulative counts in power-of-two buckets of microseconds.
/// Returns `None` if no call of the command was measured.
fn histogram(request: &Request<'_>, id: CommandId) -> Option<(Reply, Reply)> {
    let latency = request.server.stats.since_reset().latency(id);
    let mut calls = 0;
    let buckets = (0..).zip(latency.buckets).filter(|(_, count)| *count > 0).map(|(bucket, count)| {
        calls += count as i64;
        (Reply::Integer(1 << bucket), Reply::Integer(calls))
    });
    let buckets = (Reply::text("histogram_usec"), Reply::Map(buckets.collect()));
    (calls > 0).then(|| {
        (Reply::text(id.name()), Reply::Map(vec![(Reply::text("calls"), Reply::Integer(calls)), buckets]))
    })
}

/// Executes MONITOR, which makes the connection receive the commands that its tenant executes.
pub(super) fn monitor(&Request { server, session, .. }: &Request<'_>) -> Reply {
    session.is_monitor.store(true, Relaxed);
    server.insight.add_monitor(Arc::downgrade(session));
    Reply::ok()
}

/// Executes MEMORY STATS for the client's tenant. Redis's fields that Predis does not measure are omitted.
pub(super) fn memory_stats(request: &Request<'_>) -> Reply {
    let memory = &request.server.context.engine.memory;
    let tenant = request.session.tenant();
    let keys = memory.stats(tenant).keys;
    let budget = memory.budget(tenant);
    let primary_bytes = budget.map_or(0, |budget| budget.used_bytes);
    let replica_bytes = budget.map_or(0, |budget| budget.replica_bytes);
    // The resident size of the process covers all tenants.
    let resident = process::resident_bytes()
        .filter(|_| request.has_cluster_scope())
        .map(|bytes| ("allocator.resident", bytes));
    let fields = [
        ("total.allocated", primary_bytes + replica_bytes),
        ("dataset.bytes", primary_bytes),
        ("copies.bytes", replica_bytes),
        ("keys.count", keys),
        ("keys.bytes-per-key", primary_bytes / keys.max(1)),
    ];
    Reply::Map(
        fields
            .into_iter()
            .chain(resident)
            .map(|(name, value)| (Reply::text(name), Reply::Integer(value as i64)))
            .collect(),
    )
}

/// Parses the W3C `traceparent` argument of PREDIS.TRACE. The connection stores the result for its next command.
pub(crate) fn trace_parent(args: &[Bytes]) -> Result<TraceParent, Error> {
    std::str::from_utf8(&args[1]).unwrap_or_default().parse().map_err(Error::Message)
}
