//! Forwards the commands of a batch that this node does not serve. Each node gets its commands in one round trip, and all nodes work
//! concurrently.

use super::{Upstream, local_reads::LocalReader, miss_costs, upstream::with_trace};
use crate::{Server, Session, connection::Connection};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_client::{Relayed, RoutedCommand};
use predis_engine::{ForwardedCommands, publishes};
use predis_resp::Reply;
use predis_types::{NodeId, TraceParent};
use std::{pin::pin, sync::Arc, vec};

/// The commands of a batch whose partitions have the same primary, in order.
pub(crate) struct NodeRun<'r> {
    /// `None` for partitions without a primary.
    pub(crate) primary: Option<NodeId>,
    pub(crate) commands: Vec<RoutedCommand<'r>>,
    /// One reply for each command, once the run has been forwarded.
    pub(crate) replies: vec::IntoIter<Relayed>,
    /// How long the node took. A rollout's health gate must not blame it for the delay of another.
    pub(crate) took_us: u64,
    /// The commands as the cost meter sees them, and whether this node is their primary.
    measured: Option<ForwardedCommands>,
    is_local: bool,
}

impl<'r> NodeRun<'r> {
    /// Creates a run for the commands that a client has sent at `now_us`.
    pub(crate) fn new(
        connection: &Connection,
        primary: Option<NodeId>,
        capacity: usize,
        now_us: u64,
    ) -> Self {
        let Connection { server, session, .. } = connection;
        NodeRun {
            primary,
            commands: Vec::with_capacity(capacity),
            replies: Default::default(),
            took_us: 0,
            measured: miss_costs::begin(server, session, now_us),
            is_local: primary == Some(server.context.node()),
        }
    }

    pub(crate) fn push(&mut self, command: RoutedCommand<'r>) {
        if let Some(measured) = &mut self.measured {
            measured.note_request(command.spec, command.args, |_| self.is_local);
        }
        self.commands.push(command);
    }

    /// Shows the replies to the cost meter.
    fn note_replies(&self) {
        let Some(measured) = &self.measured else { return };
        let empty = Reply::Array(Vec::new());
        for (command, reply) in self.commands.iter().zip(self.replies.as_slice()) {
            let reply = match reply {
                Relayed::Decoded(reply) => Some(reply),
                Relayed::Plain(plain) => match plain.as_bytes() {
                    b"*0\r\n" => Some(&empty),
                    [b'$' | b'*', ..] => None,
                    _ => continue,
                },
            };
            measured.note_reply(command.spec, command.args, reply, |_| self.is_local);
        }
    }

    /// Returns true until the run has its replies.
    pub(crate) fn is_pending(&self) -> bool {
        self.replies.as_slice().is_empty()
    }
}

/// Forwards commands for one client.
pub(crate) struct Forwarder<'a> {
    pub(crate) server: &'a Server,
    pub(crate) session: &'a Session,
    pub(crate) trace: Option<TraceParent>,
    pub(crate) reads_from_replicas: bool,
    /// The arguments of the only command, if they have memory of their own.
    pub(crate) owned: &'a [Bytes],
}

impl Forwarder<'_> {
    /// Gives every pending run its replies.
    pub(crate) async fn forward(&self, runs: &mut [NodeRun<'_>]) {
        let upstream = self.server.proxy.upstream(self.session).map_err(Reply::from);
        let started_us = self.server.context.clock.mono_us();
        let mut calls = Vec::with_capacity(runs.len());
        for run in runs.iter_mut().filter(|run| run.is_pending()) {
            calls.push(self.forward_run(&upstream, run, started_us));
        }
        with_trace(self.trace, pin!(join_all(calls))).await;
    }

    async fn forward_run(
        &self,
        upstream: &Result<Arc<Upstream>, Reply>,
        run: &mut NodeRun<'_>,
        started_us: u64,
    ) {
        let Forwarder { server, session, .. } = self;
        for RoutedCommand { spec, args, partition } in &run.commands {
            if spec.may_write() {
                server.record_forwarded_write(session, *partition);
            }
            if spec.runs_script() {
                server.cache_forwarded_script(session.tenant(), spec, args);
            }
        }
        if run.commands.iter().any(|command| publishes(command.spec.id)) {
            server.context.channels.bus.flush_region(run.primary).await;
        }
        let announcement = run.measured.as_mut().and_then(ForwardedCommands::take_announcement);
        let replies = match upstream {
            Ok(upstream) if self.reads_from_replicas => {
                miss_costs::announced(
                    announcement,
                    Box::pin(self.read_nearby(upstream, &run.commands)).as_mut(),
                )
                .await
            }
            Ok(upstream) => {
                miss_costs::announced(announcement, pin!(upstream.relay(&run.commands, self.owned))).await
            }
            // The client lost its identity after these commands were planned.
            Err(error) => run.commands.iter().map(|_| Relayed::Decoded(error.clone())).collect(),
        };
        run.replies = replies.into_iter();
        run.note_replies();
        run.took_us = server.context.clock.mono_us().saturating_sub(started_us);
    }

    /// Executes the reads that this region's other replicas can serve, and then relays the remaining commands.
    async fn read_nearby(&self, upstream: &Upstream, commands: &[RoutedCommand<'_>]) -> Vec<Relayed> {
        let reader = LocalReader { context: &self.server.context, upstream };
        let reads: Vec<_> = commands
            .chunk_by(|one, next| one.partition == next.partition)
            .map(|commands| reader.read_from_peers(commands))
            .collect();
        let served: Vec<Option<Reply>> = join_all(reads).await.into_iter().flatten().collect();
        let remaining: Vec<RoutedCommand<'_>> = commands
            .iter()
            .zip(&served)
            .filter(|(_, reply)| reply.is_none())
            .map(|(command, _)| *command)
            .collect();
        let mut relayed = upstream.relay(&remaining, self.owned).await.into_iter();
        served
            .into_iter()
            .filter_map(|reply| reply.map(Relayed::Decoded).or_else(|| relayed.next()))
            .collect()
    }
}
