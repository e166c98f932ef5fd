//! Commands for a particular node, or for every node. They are sent once, and redirects are not followed.

use crate::{
    connection::Broken,
    core::{Core, note},
    error::{CallError, Setback},
    pieces::sum,
    upstream::{Mode, NoConnection, Upstream},
    view::dialled,
};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_resp::{CommandId, CommandSpec, Reply, Travel, lookup};
use predis_types::NodeId;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout_at};

impl NoConnection {
    /// Returns the error for a caller that does not retry.
    pub(crate) fn into_error(self, upstream: &Upstream) -> CallError {
        match self {
            NoConnection::Auth(line) => CallError::Auth(line),
            NoConnection::Setback(cause) => CallError::Unavailable { cause },
            NoConnection::LeftAlone(_) => {
                CallError::Unavailable { cause: Setback::LeftAlone { addr: upstream.addr.clone() } }
            }
        }
    }
}

/// The kind of connection that a command needs, from the least to the most demanding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Needs {
    Shared,
    /// A dedicated connection, which can be used again afterwards.
    Dedicated,
    /// A dedicated connection, which has to be closed afterwards.
    Disposable,
}

impl Needs {
    /// Returns what a command needs if it is sent as it is.
    ///
    /// # Errors
    /// The command would not get exactly one reply.
    pub(crate) fn of<A: AsRef<[u8]>>(args: &[A]) -> Result<Needs, CallError> {
        let spec = match lookup(args) {
            Ok(spec) => spec,
            Err(error) if args.is_empty() => return Err(CallError::Server(error.to_string())),
            // A later release may know the command.
            Err(_) => return Ok(Needs::Disposable),
        };
        let blocks = spec.check_arity(args.len()).is_ok() && matches!(spec.timeout_of(args), Ok(Some(_)));
        Ok(match spec.travel() {
            Travel::Unpaired => return Err(CallError::Stateful(spec.name)),
            Travel::Shared | Travel::SameNode if !blocks && !spec.runs_script() => Needs::Shared,
            Travel::Stateful | Travel::NamedNode => Needs::Disposable,
            _ => Needs::Dedicated,
        })
    }
}

impl Core {
    /// Returns the connections to a member of the cluster.
    pub(crate) fn upstream_of(&self, node: NodeId) -> Result<Arc<Upstream>, CallError> {
        let addr = self.routing().view.topology.node(node).map(|info| dialled(&info.resp));
        Ok(self.upstreams.at(&addr.ok_or(CallError::Unavailable { cause: Setback::NoNode })?))
    }

    /// Sends one command to one node.
    pub(crate) async fn call_on(
        &self,
        node: NodeId,
        mode: Mode,
        args: &[Bytes],
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let mut results = self.call_many_on(node, mode, &[args], limit).await?;
        results.pop().unwrap_or(Err(CallError::Unexpected("call")))
    }

    /// Sends commands to one node, next to each other on one connection. With [`Mode::Exclusive`] it is never a shared one.
    pub(crate) async fn call_many_on(
        &self,
        node: NodeId,
        mode: Mode,
        commands: &[impl AsRef<[Bytes]>],
        limit: Duration,
    ) -> Result<Vec<Result<Reply, CallError>>, CallError> {
        let deadline = Instant::now() + limit;
        let late = |_| CallError::Deadline { limit, last: None };
        let upstream = self.upstream_of(node)?;
        let lost = || Setback::Lost { addr: upstream.addr.clone() };
        let commands: Vec<Vec<&[u8]>> =
            commands.iter().map(|args| args.as_ref().iter().map(AsRef::as_ref).collect()).collect();
        let mut needs = if mode == Mode::Exclusive { Needs::Dedicated } else { Needs::Shared };
        for args in &commands {
            needs = needs.max(Needs::of(args)?);
        }
        if mode == Mode::Replica && needs != Needs::Shared {
            // A dedicated connection is not READONLY, so the replica would only redirect the commands.
            return Err(CallError::Unexpected("a read from a replica"));
        }
        let sending = async {
            let connection = match needs {
                Needs::Shared => upstream.connection(mode, 0).await,
                Needs::Dedicated | Needs::Disposable => upstream.lend().await,
            };
            let connection = connection.map_err(|reason| reason.into_error(&upstream))?;
            let answers = connection.send_run(&commands, deadline).await;
            let answers = answers.map_err(|_| CallError::Unavailable { cause: lost() })?;
            Ok::<_, CallError>((answers, connection))
        };
        let (answers, connection) = timeout_at(deadline, sending).await.map_err(late)??;
        let mut replies = Vec::with_capacity(answers.len());
        for answer in answers {
            replies.push(match timeout_at(deadline, answer).await {
                Ok(Ok(Ok(reply))) => {
                    note(&upstream, &connection, &reply);
                    Ok(reply)
                }
                Ok(Ok(Err(Broken { sent: false, .. }))) => Err(CallError::Unavailable { cause: lost() }),
                Ok(_) => Err(CallError::Ambiguous { cause: lost() }),
                Err(_) => Err(CallError::Ambiguous { cause: Setback::Unanswered(limit) }),
            });
        }
        if needs == Needs::Dedicated && replies.iter().all(Result::is_ok) {
            upstream.take_back(connection);
        }
        Ok(replies)
    }

    /// Sends a command to every node that is up, and merges the replies. The first error is the result.
    pub(crate) async fn call_on_every_node(
        &self,
        spec: &'static CommandSpec,
        args: &[&[u8]],
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let deadline = Instant::now() + limit;
        let args: Vec<Bytes> = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
        let send = |node| {
            self.call_on(node, Mode::Primary, &args, deadline.saturating_duration_since(Instant::now()))
        };
        let routing = self.routing();
        let mut nodes = routing.view.topology.nodes.iter().filter(|(_, info)| info.up).map(|(id, _)| *id);
        let mut replies = Vec::new();
        // Proposals of one cluster-wide setting would conflict if all nodes made them at once.
        if spec.id == CommandId::ConfigSet
            && let Some(node) = nodes.next()
        {
            match send(node).await? {
                error @ Reply::Error(_) => return Ok(error),
                reply => replies.push(reply),
            }
        }
        replies.extend(CallError::all(join_all(nodes.map(send)).await)?);
        if spec.id == CommandId::LatencyReset
            && let Some(total) = sum(&replies)
        {
            return Ok(Reply::Integer(total));
        }
        let reply = replies.iter().find(|reply| reply.is_error()).or(replies.first());
        reply.cloned().ok_or(CallError::Unavailable { cause: Setback::NoNode })
    }
}
