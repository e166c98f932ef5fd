//! Completes a batch after its reply barrier: records its commands in the statistics, and puts its replies in order.

use super::{BufferedReply, Pipeline, ReplySource};
use crate::{
    clients::session::ListenerKind,
    connection::{Connection, buffers},
    error::Error,
    proxy,
    stats::insight::{self, Executed},
};
use predis_client::Relayed;
use predis_engine::{Release, ReplyBuffer, Suppressed};
use predis_resp::CommandSpec;
use predis_types::PartitionId;

impl Pipeline<'_> {
    /// Completes the batch, so that the output buffer has the final reply of each of its commands.
    #[inline]
    pub(super) fn release_replies(&mut self, release: &Release) {
        if self.buffered.is_empty() {
            return;
        }
        self.record_executed(release.at_us);
        if !self.forwarded.is_empty() {
            self.record_forwarded();
            self.rewrite_replies(&release.suppressed);
            self.forwarded.clear();
        } else if release.suppressed != Suppressed::Nothing {
            self.rewrite_replies(&release.suppressed);
        }
        self.buffered.clear();
    }

    /// Records the batch's executed commands for INFO, SLOWLOG, MONITOR, WAIT and the access log.
    fn record_executed(&mut self, now_us: u64) {
        let connection = &mut *self.connection;
        let buffered = &self.buffered[..];
        let executed = || buffered.iter().filter(|reply| reply.is_executed());
        let Some(last) = executed().next_back() else { return };
        let mut count = 0;
        let mut has_errors = false;
        for reply in executed() {
            count += 1;
            has_errors |= connection.output.bytes.get(reply.start) == Some(&b'-');
        }
        let nanos_each = connection.lap_ns(now_us) / count;

        let (requests, first_request) = (self.requests, self.next - buffered.len());
        let output = &connection.output.bytes;
        let command = |index: usize| {
            let reply = buffered.get(index).filter(|reply| reply.is_executed())?;
            Some(Executed {
                spec: reply.spec,
                args: requests.get(first_request + index),
                reply: &output[reply.start..],
            })
        };
        insight::observe(connection, buffered.len(), nanos_each * count / 1000, command);
        connection.trace = None;
        if let Some(sample) = connection.server.collector.sample() {
            let tenant = connection.session.tenant();
            for executed in
                (0..buffered.len()).filter_map(command).filter(|executed| !executed.spec.runs_script())
            {
                connection.server.record_access_event(sample, tenant, executed, nanos_each);
            }
        }

        connection.session.record_commands(last.spec.id, count);
        // A run of the same command is counted with one update of the shared counters.
        let is_alike = |a: &BufferedReply, b: &BufferedReply| {
            a.spec.id == b.spec.id && a.is_executed() == b.is_executed()
        };
        let mut has_writes = false;
        for run in buffered.chunk_by(is_alike).filter(|run| run[0].is_executed()) {
            connection.record_calls(run[0].spec.id, run.len() as u64, nanos_each);
            has_writes |= run[0].spec.may_write();
        }
        if has_writes {
            let writes = executed().filter(|reply| reply.spec.may_write());
            connection.session.record_writes(writes.map(|reply| reply.partition));
        }
        if has_errors {
            for reply in executed() {
                connection.record_if_error_on(reply.partition, reply.spec, reply.start);
            }
        }
        if connection.counts_traffic() {
            for reply in executed() {
                let nanos = match connection.session.listener {
                    ListenerKind::Proxy => latency_share(buffered, reply.partition, nanos_each * count),
                    ListenerKind::Cluster => nanos_each,
                };
                connection.count_call(&[reply.partition], nanos);
            }
        }
    }

    /// Counts the batch's forwarded commands. They are monitored and sampled by the nodes that have executed them.
    fn record_forwarded(&mut self) {
        let connection = &mut *self.connection;
        let count: u64 = self.forwarded.iter().map(|run| run.commands.len() as u64).sum();
        let nanos_each = connection.lap_ns(connection.now_us()) / count;
        connection.trace = None;
        let Connection { server, session, .. } = &*connection;
        server.stats.count_forwarded(session.id, count);
        if let Some(last) = self.buffered.iter().rfind(|reply| reply.source != ReplySource::Rejected) {
            session.record_commands(last.spec.id, count);
        }
        for run in &self.forwarded {
            for alike in run.commands.chunk_by(|one, next| one.spec.id == next.spec.id) {
                connection.record_calls(alike[0].spec.id, alike.len() as u64, nanos_each);
            }
            if let Some(reader) = session.tracked_reader() {
                run.commands
                    .iter()
                    .for_each(|command| proxy::invalidate_reads(server, reader, command.spec, command.args));
            }
            if connection.counts_traffic() {
                for partition in run.commands.iter().map(|command| command.partition) {
                    connection.count_call(
                        &[partition],
                        latency_share(&self.buffered, partition, 1000 * run.took_us),
                    );
                }
            }
        }
        session.clear_caching_override();
    }

    /// Rewrites the batch's part of the output buffer, with the forwarded replies in their places, and with an error in place of
    /// each suppressed reply.
    fn rewrite_replies(&mut self, suppressed: &Suppressed) {
        let connection = &mut *self.connection;
        let base = self.buffered[0].start;
        let end = connection.output.bytes.len();
        let mut local = ReplyBuffer::default();
        if end > base {
            local.bytes = buffers::acquire();
            local.append_range(&connection.output, base..end);
            connection.output.truncate(base);
        }
        let first_request = self.next - self.buffered.len();
        for (index, buffered) in self.buffered.iter().enumerate() {
            let &BufferedReply { spec, partition, start, source } = buffered;
            match source {
                ReplySource::Forwarded(run) => {
                    let reply = self.forwarded[usize::from(run)]
                        .replies
                        .next()
                        .expect("every forwarded command has a reply");
                    let start = connection.output.bytes.len();
                    buffer_relayed(connection, spec, self.requests.get(first_request + index), reply);
                    connection.record_if_error_on(partition, spec, start);
                }
                _ if buffered.is_suppressed(suppressed) => {
                    // A write's outcome is unknown. A read is safe to repeat, and clients retry after CLUSTERDOWN by themselves.
                    let error = if spec.may_write() { Error::Unacknowledged } else { Error::ClusterDown };
                    connection.buffer_rejection_on(partition, Some(spec), error);
                }
                ReplySource::Executed | ReplySource::Rejected => {
                    let next = self.buffered.get(index + 1).map_or(end, |next| next.start);
                    connection.output.append_range(&local, start - base..next - base);
                }
            }
        }
        buffers::release(local.bytes);
    }
}

/// Buffers another node's reply in the client's protocol.
fn buffer_relayed(connection: &mut Connection, spec: &CommandSpec, args: &[&[u8]], reply: Relayed) {
    match reply {
        Relayed::Plain(reply) if !spec.reshapes_plain_replies() => {
            connection.output.bytes.extend_from_slice(reply.as_bytes())
        }
        reply => {
            let protocol = connection.session.protocol();
            connection.output.push(&spec.shape_for(args, reply.into_reply(), protocol), protocol);
        }
    }
}

/// Returns the latency that a rollout's health gate counts for a command at the proxy, whose node took `nanos`. Only the commands on
/// its partition share that time, or else a node with few partitions would look slower than one with many.
fn latency_share(batch: &[BufferedReply], partition: PartitionId, nanos: u64) -> u64 {
    nanos / batch.iter().filter(|reply| reply.partition == partition).count() as u64
}
