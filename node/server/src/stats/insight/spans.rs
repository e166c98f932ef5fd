//! The spans that this node contributes to clients' distributed traces. They are buffered until an exporter collects them, and
//! never contain a key.

use super::Executed;
use crate::{Server, connection::Connection, pipeline::routing::Location};
use predis_proto::admin::Span;
use predis_resp::Flag;
use predis_types::{TraceParent, key_slot, lock};
use std::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The maximum number of buffered spans. Further ones are dropped and counted.
const MAX_SPANS: usize = 8192;

/// The spans that have not been collected yet.
#[derive(Default)]
pub struct Spans {
    buffered: Mutex<Vec<Span>>,
    /// The number of spans that were dropped because the buffer was full.
    pub dropped: AtomicU64,
}

impl Spans {
    /// Removes and returns all buffered spans.
    pub fn take(&self) -> Vec<Span> {
        std::mem::take(&mut lock(&self.buffered))
    }
}

impl Server {
    /// Records a span that ends now. Returns the context for its child spans, or `None` if the buffer was full.
    pub fn span(&self, parent: TraceParent, name: &str, took_us: u64, is_error: bool) -> Option<TraceParent> {
        let mut buffered = lock(&self.insight.spans.buffered);
        // A span id of zero is invalid.
        let span = self.context.random() | 1;
        if buffered.len() >= MAX_SPANS {
            self.insight.spans.dropped.fetch_add(1, Relaxed);
            return None;
        }
        buffered.push(Span {
            trace_id: format!("{:032x}", parent.trace),
            span_id: format!("{span:016x}"),
            parent_id: format!("{:016x}", parent.span),
            name: name.to_owned(),
            node_id: self.context.node().0,
            start_us: self.context.clock.wall_us().saturating_sub(took_us),
            took_us,
            is_error,
        });
        Some(TraceParent { span, ..parent })
    }
}

/// Records the span of a command. A write also gets a child span, which lasts until the in-sync replicas have the write.
#[cold]
pub(super) fn record_command<A: AsRef<[u8]>>(
    connection: &Connection,
    parent: TraceParent,
    command: &Executed<'_, A>,
    took_us: u64,
) {
    let Executed { spec, args, reply } = command;
    let Some(span) =
        connection.server.span(parent, &spec.name.to_uppercase(), took_us, reply.starts_with(b"-"))
    else {
        return;
    };
    let Some(first) = spec.keys_of(args).next().filter(|_| spec.flags.contains(Flag::Write)) else { return };
    let key = &args[first];
    let server = connection.server.clone();
    let started_us = connection.now_us().saturating_sub(took_us);
    let partition = Location::of_slot(connection, key_slot(key.as_ref())).partition;
    tokio::spawn(async move {
        let is_committed = server.context.engine.executor.replicated(partition).await?;
        server.span(span, "replicate", server.context.clock.mono_us() - started_us, !is_committed)
    });
}
