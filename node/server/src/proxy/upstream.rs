//! The cluster client through which the proxy forwards one user's commands to the nodes that hold their keys.

use super::{Failovers, MemberConnector};
use crate::context::{NodeContext, retry_timeout, stall_timeout};
use crate::{cluster::topology, error::Error};
use bytes::Bytes;
use futures_util::FutureExt;
use predis_access::TenantState;
use predis_client::{
    CallError, Client, Credentials, ExclusiveConnection, Parts, Relayed, RoutedCommand, Settings,
    SilenceLimit, View,
};
use predis_engine::{OwnedCommand, SCRIPT_LIMIT_US};
use predis_meta::Ack;
use predis_raft::Published;
use predis_resp::{CommandId, CommandSpec, FOR_EVER, Reply};
use predis_types::{Database, NodeId, SplitMix64, TraceParent};
use std::sync::Arc;
use std::time::Duration;
use tokio::{sync::watch, time::Instant};

/// How long a read waits for a replica in this node's region before it is sent elsewhere.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(2);

/// The start of the error for a command that the proxy could not deliver.
pub(crate) const FAILURE_PREFIX: &str = "ERR proxy: ";

/// A client of this node's own cluster, authenticated as one user.
pub(crate) struct Upstream(Client);

impl Upstream {
    /// Creates a client that takes its topology from this node's cluster metadata, so it never has to ask for it.
    pub(super) fn new(
        context: &Arc<NodeContext>,
        gate: Arc<TenantState>,
        credentials: Credentials,
        database: Database,
    ) -> Upstream {
        let mut published = context.meta.watch();
        let current = published.borrow_and_update().clone();
        context.failovers.observe(&current);
        let first = view(&current, &gate, &context.topology.load());
        let (sender, view_of) = watch::channel(Arc::new(first));
        let client = Client::for_proxy(Parts {
            view: view_of,
            connector: Arc::new(MemberConnector {
                connector: context.connector.clone(),
                meta: context.meta.clone(),
            }),
            // The node's connector already adds TLS if it is configured.
            tls: None,
            credentials,
            settings: Settings { silence_limit: context.stall_timeout(), ..Settings::default() },
            rng: Box::new(SplitMix64::new(context.random())),
        });
        // The task ends when the client, which holds the receiver, is dropped.
        tokio::spawn(follow(
            published,
            gate,
            sender,
            context.failovers.clone(),
            client.silence_limit().clone(),
            context.round_trip,
        ));
        Upstream(if database == Database::FIRST { client } else { client.select(database) })
    }

    /// Returns the timeout for a forwarded command, including its redirects and retries.
    fn timeout(&self) -> Duration {
        retry_timeout(self.0.silence_limit().get())
    }

    fn script_timeout(&self) -> Duration {
        self.timeout() + Duration::from_micros(SCRIPT_LIMIT_US)
    }

    /// Returns true if a command is safe to send again although it may already have been executed.
    pub(crate) fn may_repeat(&self, spec: &CommandSpec, args: &[impl AsRef<[u8]>]) -> bool {
        self.0.view().may_repeat(spec, args)
    }

    /// Executes a command on the nodes that hold its keys. A failure to reach them is returned as an error reply.
    pub(crate) async fn call(&self, args: &[Bytes]) -> Reply {
        to_reply(self.0.call_raw(args, self.timeout()).await)
    }

    /// Like [`Upstream::call`], with a timeout that is long enough for a script.
    pub(crate) async fn call_script(&self, args: &[Bytes]) -> Reply {
        to_reply(self.0.call_raw(args, self.script_timeout()).await)
    }

    /// Executes one node's commands in a single round trip, unless some of them have to be retried.
    pub(super) async fn relay(&self, commands: &[RoutedCommand<'_>], owned: &[Bytes]) -> Vec<Relayed> {
        let has_script = commands.iter().any(|command| command.spec.runs_script());
        let timeout = if has_script { self.script_timeout() } else { self.timeout() };
        self.0.relay(commands, owned, timeout).await.into_iter().map(to_relayed).collect()
    }

    /// Sends a command to one node, without retrying. Returns `None` if there is no reply within `timeout`.
    pub(crate) async fn call_on(&self, node: NodeId, args: Vec<Bytes>, timeout: Duration) -> Option<Reply> {
        self.0.call_many_on(node, &[args], timeout).await.ok()?.pop()?.ok()
    }

    /// Sends reads to one node's replicas. A read that the node does not serve gets `None`.
    pub(super) async fn read_from_replica(&self, node: NodeId, reads: &[Vec<Bytes>]) -> Vec<Option<Reply>> {
        self.0.read_from_replica(node, reads, REPLICA_TIMEOUT).await
    }

    /// Returns a connection to one node that no other client shares.
    pub(crate) async fn exclusive(&self, node: NodeId) -> Result<ExclusiveConnection, CallError> {
        self.0.exclusive(node).boxed().await
    }

    /// Replaces the ids of an XREAD that mean "from now on" with the streams' last ids.
    pub(crate) async fn pin_stream_ids(&self, args: &mut [Bytes]) -> Result<(), Error> {
        self.0.pin_stream_ids(args).boxed().await.map_err(|error| Error::Raw(error_line(error)))
    }

    /// Executes a command that blocks until `deadline`. After a failover it continues to wait at the next primary, unless it may
    /// already have popped an element of a quorum tenant.
    pub(crate) async fn block(&self, call: &OwnedCommand, deadline: Instant) -> Reply {
        let mut args = call.args.clone();
        // The loop below must not resolve `$` again.
        if call.spec.id == CommandId::Xread
            && let Err(error) = Box::pin(self.0.pin_stream_ids(&mut args)).await
        {
            return to_reply(Err(error));
        }
        let is_endless = call.spec.timeout_of(&args) == Ok(Some(FOR_EVER));
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if let Some((at, timeout)) = call.spec.timeout_argument(&args, remaining).filter(|_| !is_endless)
            {
                args[at] = timeout.into();
            }
            match self.0.call_raw(&args, self.timeout()).await {
                Err(CallError::Ambiguous { .. }) if !(self.0.view().quorum && call.spec.may_write()) => {}
                Ok(Reply::Null) => return Reply::NullArray,
                result => return to_reply(result),
            }
            if Instant::now() >= deadline {
                return Reply::NullArray;
            }
        }
    }
}

/// Runs upstream calls as part of the client's trace, if it has one.
pub(super) async fn with_trace<F: Future>(trace: Option<TraceParent>, calls: F) -> F::Output {
    match trace {
        Some(parent) => predis_client::traced(parent, calls).await,
        None => calls.await,
    }
}

fn to_reply(result: Result<Reply, CallError>) -> Reply {
    result.unwrap_or_else(|error| Reply::error(error_line(error)))
}

fn to_relayed(result: Result<Relayed, CallError>) -> Relayed {
    result.unwrap_or_else(|error| Relayed::Decoded(Reply::error(error_line(error))))
}

fn error_line(error: CallError) -> String {
    match error {
        CallError::CrossSlot(_) | CallError::Server(_) => error.to_string(),
        error => format!("{FAILURE_PREFIX}{error}"),
    }
}

/// Updates the client's view and timeouts whenever the cluster metadata changes them, until the client is dropped.
async fn follow(
    mut published: watch::Receiver<Published>,
    gate: Arc<TenantState>,
    views: watch::Sender<Arc<View>>,
    failovers: Arc<Failovers>,
    silence_limit: SilenceLimit,
    round_trip: Duration,
) {
    loop {
        tokio::select! {
            changed = published.changed() => if changed.is_err() { return },
            () = views.closed() => return,
        }
        let now = published.borrow_and_update().clone();
        failovers.observe(&now);
        silence_limit.set(stall_timeout(&now.state, round_trip));
        let before = views.borrow().clone();
        let now = view(&now, &gate, &before.topology);
        views.send_if_modified(|view| {
            let modified = **view != now;
            if modified {
                *view = Arc::new(now);
            }
            modified
        });
    }
}

/// Returns a tenant's view of the cluster. `known` is used while the metadata has no topology yet.
fn view(published: &Published, gate: &TenantState, known: &predis_router::Topology) -> View {
    let tenant = published.state.tenants().get(&gate.id);
    View {
        topology: topology::from_metadata(published).unwrap_or_else(|| known.clone()),
        tenant: gate.id,
        colocated_in: gate.colocated,
        quorum: tenant.is_some_and(|tenant| tenant.settings.ack == Ack::Quorum),
    }
}
