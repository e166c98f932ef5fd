//! SLOWLOG, LATENCY, MONITOR, MEMORY STATS and PREDIS.TRACE.

use super::{Request, is, text};
use crate::{error::Error, process};
use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::{TraceParent, lock};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// The one event that LATENCY knows.
const EVENT: &str = "command";

pub(super) fn slowlog(&Request { server, session, spec, args }: &Request<'_>) -> Result<Reply, Error> {
    let (log, tenant) = (&mut lock(&server.insight.slow).log, session.tenant());
    let own = log.iter().filter(|(of, _)| *of == tenant).map(|(_, entry)| entry);
    let count = match (spec.id, &args[2..]) {
        (CommandId::SlowlogLen, _) => return Ok(Reply::Integer(own.count() as i64)),
        (CommandId::SlowlogReset, _) => {
            log.retain(|(of, _)| *of != tenant);
            return Ok(Reply::ok());
        }
        (_, []) => 10,
        (_, [count]) => parse_integer(count)
            .filter(|count| *count >= -1)
            .ok_or(Error::Plain("count should be greater than or equal to -1"))?,
        _ => return Err(Error::Syntax),
    };
    Ok(Reply::Array(own.take(count.try_into().unwrap_or(usize::MAX)).cloned().collect()))
}

pub(super) fn latency(request: &Request<'_>) -> Result<Reply, Error> {
    request.ensure_of_cluster()?;
    let (mut slow, asked) = (lock(&request.server.insight.slow), &request.args[2..]);
    let is_asked = |name: &str| {
        asked.is_empty()
            || asked
                .iter()
                .any(|arg| is(arg, name) || name.split('|').next().is_some_and(|family| is(arg, family)))
    };
    let numbers = |numbers: &[i64]| numbers.iter().copied().map(Reply::Integer).collect::<Vec<_>>();
    Ok(match request.spec.id {
        CommandId::LatencyLatest => {
            let latest = slow
                .spikes
                .back()
                .map(|&[at, ms]| [vec![Reply::text(EVENT)], numbers(&[at, ms, slow.worst_ms])].concat());
            Reply::Array(latest.map(Reply::Array).into_iter().collect())
        }
        CommandId::LatencyHistory => Reply::Array(
            slow.spikes
                .iter()
                .filter(|_| is_asked(EVENT))
                .map(|spike| Reply::Array(numbers(spike)))
                .collect(),
        ),
        CommandId::LatencyReset if is_asked(EVENT) => {
            slow.spikes.clear();
            Reply::Integer(std::mem::take(&mut slow.worst_ms).min(1))
        }
        CommandId::LatencyReset => Reply::Integer(0),
        CommandId::LatencyDoctor => {
            text(match (request.server.context.tunables.slow.spike_ms.load(Relaxed), slow.spikes.len()) {
                (0, 0) => {
                    "Spikes are not noted: CONFIG SET latency-monitor-threshold <milliseconds>.\n".to_owned()
                }
                (_, count) => format!(
                    "{count} seconds had spikes, the worst of {} ms. SLOWLOG GET has the commands.\n",
                    slow.worst_ms
                ),
            })
        }
        _ => Reply::Map(
            CommandId::ALL
                .iter()
                .filter(|id| is_asked(id.name()))
                .filter_map(|id| histogram(request, *id))
                .collect(),
        ),
    })
}

fn histogram(request: &Request<'_>, id: CommandId) -> Option<(Reply, Reply)> {
    let (latency, mut calls) = (request.server.stats.latency(id), 0);
    let buckets = (0..).zip(latency.buckets).filter(|(_, count)| *count > 0).map(|(bucket, count)| {
        calls += count as i64;
        (Reply::Integer(1 << bucket), Reply::Integer(calls))
    });
    let buckets = (Reply::text("histogram_usec"), Reply::Map(buckets.collect()));
    (calls > 0).then(|| {
        (Reply::text(id.name()), Reply::Map(vec![(Reply::text("calls"), Reply::Integer(calls)), buckets]))
    })
}

pub(super) fn monitor(&Request { server, session, .. }: &Request<'_>) -> Reply {
    session.is_monitor.store(true, Relaxed);
    server.insight.add_monitor(Arc::downgrade(session));
    Reply::ok()
}

/// Redis's fields, as far as they are measured.
pub(super) fn memory_stats(request: &Request<'_>) -> Reply {
    let (memory, tenant) = (&request.server.context.engine.memory, request.session.tenant());
    let (keys, (own, copies)) = (
        memory.stats(tenant).keys,
        memory.budget(tenant).map_or((0, 0), |now| (now.used_bytes, now.replica_bytes)),
    );
    let resident = process::resident_bytes()
        .filter(|_| request.is_of_cluster())
        .map(|bytes| ("allocator.resident", bytes));
    let fields = [
        ("total.allocated", own + copies),
        ("dataset.bytes", own),
        ("copies.bytes", copies),
        ("keys.count", keys),
        ("keys.bytes-per-key", own / keys.max(1)),
    ];
    Reply::Map(
        fields
            .into_iter()
            .chain(resident)
            .map(|(name, value)| (Reply::text(name), Reply::Integer(value as i64)))
            .collect(),
    )
}

/// What PREDIS.TRACE says; the connection keeps it.
pub(crate) fn trace_parent(args: &[Bytes]) -> Result<TraceParent, Error> {
    std::str::from_utf8(&args[1]).unwrap_or_default().parse().map_err(Error::Plain)
}
