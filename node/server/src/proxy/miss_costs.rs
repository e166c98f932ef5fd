//! Measures the misses of a client whose commands are forwarded.
//!
//! ```text
//!   proxy:    sees all commands of the client, and which of them missed --> PARTITION REBUILDS, SET key value
//!   primary:  prices the key with what the proxy has found out
//! ```
//! A primary sees only its own keys, on a connection that many clients share. On its own, it would count the time of a pipeline or of
//! nested keys several times.

use crate::{Server, Session, commands::Request, connection::Connection, error::Error};
use bytes::Bytes;
use predis_engine::{ForwardedCommands, OwnedCommand};
use predis_meta::REBUILDS_VERSION;
use predis_resp::Reply;
use predis_router::Topology;
use predis_types::{NodeId, PartitionCount, PartitionId, key_slot};
use std::{pin::Pin, sync::Arc};

/// Begins to record the commands that a client has sent at `now_us`. Returns `None` if they cannot be measured here.
pub(super) fn begin(server: &Server, session: &Session, now_us: u64) -> Option<ForwardedCommands> {
    let engine = &server.context.engine;
    let is_supported = engine.executor.metadata_version() >= REBUILDS_VERSION;
    is_supported.then(|| engine.memory.forwarded_commands(session.caller(), now_us))?
}

/// Runs upstream calls behind an announcement of their writes, if there is one.
pub(super) async fn announced<F: Future>(announcement: Option<Vec<u8>>, calls: Pin<&mut F>) -> F::Output {
    let Some(announcement) = announcement else { return calls.await };
    let args = vec![Bytes::from_static(b"PARTITION"), Bytes::from_static(b"REBUILDS"), announcement.into()];
    predis_client::with_preamble(args, calls).await
}

/// Executes PARTITION REBUILDS.
pub(crate) fn receive_rebuilds(request: &Request<'_>) -> Result<Reply, Error> {
    let memory = &request.server.context.engine.memory;
    let is_valid = memory.announce_rebuilds(request.session.tenant(), &request.args[2]);
    if is_valid { Ok(Reply::ok()) } else { Err(Error::Syntax) }
}

/// Tells which keys have their primary on this node.
struct LocalKeys {
    topology: Arc<Topology>,
    node: NodeId,
    partitions: PartitionCount,
    colocated: Option<PartitionId>,
}

impl LocalKeys {
    fn contains(&self, key: &[u8]) -> bool {
        let partition = self.colocated.unwrap_or_else(|| self.partitions.partition_of(key_slot(key)));
        self.topology.primary(partition) == Some(self.node)
    }
}

/// The measurement of commands that are forwarded outside a batch: a transaction, or a command that is split.
pub(crate) struct MeasuredCommands<'c> {
    commands: &'c [OwnedCommand],
    recorded: Option<ForwardedCommands>,
    local: LocalKeys,
}

impl<'c> MeasuredCommands<'c> {
    pub(crate) fn new(connection: &Connection, commands: &'c [OwnedCommand]) -> MeasuredCommands<'c> {
        let Connection { server, session, .. } = connection;
        let local = LocalKeys {
            topology: server.context.topology.load_full(),
            node: server.context.node(),
            partitions: server.context.engine.partitions.count(),
            colocated: session.colocated_partition(),
        };
        let mut recorded = begin(server, session, connection.now_us());
        if let Some(recorded) = &mut recorded {
            for command in commands {
                recorded.note_request(command.spec, &command.args, |key| local.contains(key));
            }
        }
        MeasuredCommands { commands, recorded, local }
    }

    /// Runs the calls that forward the commands.
    pub(crate) async fn send<F: Future>(&mut self, calls: Pin<&mut F>) -> F::Output {
        announced(self.recorded.as_mut().and_then(ForwardedCommands::take_announcement), calls).await
    }

    /// Records the reply of each command.
    pub(crate) fn finish(self, replies: &[Reply]) {
        let Some(recorded) = &self.recorded else { return };
        for (command, reply) in self.commands.iter().zip(replies) {
            recorded.note_reply(command.spec, &command.args, Some(reply), |key| self.local.contains(key));
        }
    }
}
