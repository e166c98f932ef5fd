//! What the proxy records about a command that another node has executed.

use crate::Server;
use bytes::Bytes;
use predis_engine::OwnedCommand;
use predis_resp::{CommandSpec, Flag};

/// Counts a forwarded command, and invalidates the keys that it read for a client that tracks them.
pub(crate) fn record_forwarded(
    server: &Server,
    client_id: u64,
    command: &OwnedCommand,
    tracked_reader: Option<u64>,
) {
    server.stats.count_forwarded(client_id, 1);
    if let Some(reader) = tracked_reader {
        invalidate_reads(server, reader, command.spec, &command.args);
    }
}

/// This node will not learn when the keys of a forwarded read change, so the reader gets an invalidation right after the reply.
pub(crate) fn invalidate_reads(
    server: &Server,
    reader: u64,
    spec: &'static CommandSpec,
    args: &[impl AsRef<[u8]>],
) {
    if spec.has_keys() && (spec.flags.contains(Flag::Readonly) || spec.runs_script()) {
        let keys = spec.keys_of(args).map(|at| Bytes::copy_from_slice(args[at].as_ref())).collect();
        server.context.tracking.invalidate([(reader, keys)].into());
    }
}
