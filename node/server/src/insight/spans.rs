//! This node's parts of callers' traces, kept until somebody takes them. They name no key.

use crate::{Server, connection::Connection};
use predis_proto::admin::Span;
use predis_resp::{CommandSpec, Flag};
use predis_types::{TraceParent, key_slot, lock};
use std::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// So many are kept; more are dropped, and counted.
const KEPT: usize = 8192;

#[derive(Default)]
pub struct Spans {
    kept: Mutex<Vec<Span>>,
    pub dropped: AtomicU64,
}

impl Spans {
    pub fn take(&self) -> Vec<Span> {
        std::mem::take(&mut lock(&self.kept))
    }
}

impl Server {
    /// Records a span that ends now; it as a parent, if there was room.
    pub fn span(&self, parent: TraceParent, name: &str, took_us: u64, is_error: bool) -> Option<TraceParent> {
        let (mut kept, span) = (lock(&self.insight.spans.kept), self.context.random() | 1);
        if kept.len() >= KEPT {
            self.insight.spans.dropped.fetch_add(1, Relaxed);
            return None;
        }
        let (trace_id, span_id, parent_id) =
            (format!("{:032x}", parent.trace), format!("{span:016x}"), format!("{:016x}", parent.span));
        let (node_id, start_us) =
            (self.context.node().0, self.context.clock.wall_us().saturating_sub(took_us));
        kept.push(Span {
            trace_id,
            span_id,
            parent_id,
            name: name.to_owned(),
            node_id,
            start_us,
            took_us,
            is_error,
        });
        Some(TraceParent { span, ..parent })
    }
}

impl Connection {
    /// One for the command, and for a write one that lasts until the replicas in sync have it.
    #[cold]
    pub(super) fn record_span(
        &self,
        parent: TraceParent,
        (spec, key): (&CommandSpec, Option<&[u8]>),
        took_us: u64,
        reply: &[u8],
    ) {
        let own = self.server.span(parent, &spec.name.to_uppercase(), took_us, reply.starts_with(b"-"));
        let (Some(own), Some(key), true) =
            (own, key, spec.keys.first > 0 && spec.flags.contains(Flag::Write))
        else {
            return;
        };
        let (server, since_us) = (self.server.clone(), self.now_us().saturating_sub(took_us));
        let partition = self
            .session
            .home()
            .unwrap_or_else(|| server.context.engine.partitions.count().partition_of(key_slot(key)));
        tokio::spawn(async move {
            let is_committed = server.context.engine.executor.replicated(partition).await?;
            server.span(own, "replicate", server.context.clock.mono_us() - since_us, !is_committed)
        });
    }
}
