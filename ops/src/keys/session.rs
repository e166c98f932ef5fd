//! One request's access to the viewer's keys: the topology, and connections to the nodes that it needs.

use super::{
    connection::{Args, Connection, Settings, Touch},
    error::{Error, error_code},
    login::{Login, fetch_view, tenant_name},
    reply::{Limits, Reply},
};
use crate::web::{Console, access::Viewer};
use axum::{http::HeaderMap, response::Result as HttpResult};
use futures_util::future::{BoxFuture, join_all};
use predis_client::{AdminChannel, View};
use predis_types::{Database, NodeId, PartitionId, key_slot};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep, timeout},
};

/// Bounds the memory of all requests for keys together, because each can hold a few megabytes.
static PERMITS: Semaphore = Semaphore::const_new(8);

/// How long a request waits for a permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long commands that were not executed are sent again. A failover usually takes less.
const RETRY_FOR: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A command for the primary of a partition.
pub(super) struct Routed {
    pub(super) partition: PartitionId,
    pub(super) args: Args,
}

pub(super) struct Session {
    admin: AdminChannel,
    view: View,
    names: BTreeMap<NodeId, String>,
    settings: Settings,
    connections: BTreeMap<NodeId, Connection>,
    _permit: SemaphorePermit<'static>,
}

impl Session {
    /// Fetches the topology as the viewer. Connections to nodes are opened when they are needed.
    pub(super) async fn open(
        console: &Console,
        viewer: &Viewer,
        headers: &HeaderMap,
        database: i64,
        touch: Touch,
    ) -> HttpResult<Session> {
        let database = Database::new(database)
            .ok_or_else(|| Error::Invalid(format!("db must be from 0 to {}.", Database::COUNT - 1)))?;
        let Ok(Ok(permit)) = timeout(PERMIT_TIMEOUT, PERMITS.acquire()).await else {
            return Err(Error::Unreachable(
                "The console is busy with other requests for keys. Try again.".to_owned(),
            )
            .into());
        };
        let Login { admin, view, credentials } = Login::of(console, viewer, headers).await?;
        let latest = console.ops.latest();
        Ok(Session {
            view,
            admin,
            names: latest
                .snapshot
                .status
                .nodes
                .iter()
                .map(|node| (NodeId(node.id), node.name.clone()))
                .collect(),
            settings: Settings {
                tls: console.ops.cluster.tls.clone(),
                address_map: console.ops.cluster.address_map.clone(),
                credentials,
                database,
                touch,
            },
            connections: BTreeMap::new(),
            _permit: permit,
        })
    }

    pub(super) fn view(&self) -> &View {
        &self.view
    }

    /// Returns the name of the viewer's tenant.
    pub(super) fn tenant_name(&self) -> BoxFuture<'_, Result<String, Error>> {
        // An `async fn` would borrow the whole session, whose connections are not `Sync`.
        Box::pin(tenant_name(&self.admin, &self.view))
    }

    /// Returns a node's name, or its id if `ops` has not seen the node yet.
    pub(super) fn node_name(&self, node: NodeId) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.0.to_string())
    }

    /// Returns the member with this name.
    pub(super) fn node_named(&self, name: &str) -> Result<NodeId, Error> {
        let mut nodes = self.view.topology.nodes.keys().copied();
        nodes
            .find(|node| self.node_name(*node) == name)
            .ok_or_else(|| Error::Invalid(format!("There is no node named {name:?}.")))
    }

    /// Returns the members that are up.
    pub(super) fn live_nodes(&self) -> Vec<NodeId> {
        self.view.topology.nodes.iter().filter(|(_, info)| info.up).map(|(node, _)| *node).collect()
    }

    /// Returns the partitions that can hold the viewer's keys, in ascending order.
    pub(super) fn partitions(&self) -> Vec<PartitionId> {
        self.view
            .colocated_in
            .map_or_else(|| self.view.topology.partitions.iter().collect(), |home| vec![home])
    }

    /// Returns the primaries of [`Session::partitions`].
    pub(super) fn primaries(&self) -> BTreeSet<NodeId> {
        self.partitions().into_iter().filter_map(|partition| self.view.topology.primary(partition)).collect()
    }

    pub(super) fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.view.colocated_in.unwrap_or_else(|| self.view.topology.partitions.partition_of(key_slot(key)))
    }

    /// Sends a pipeline to each node concurrently, and only once. The pipelines share `limits` in proportion to their lengths.
    pub(super) async fn call_nodes(
        &mut self,
        pipelines: BTreeMap<NodeId, Vec<Args>>,
        limits: Limits,
    ) -> BTreeMap<NodeId, Result<Vec<Reply>, Error>> {
        let Session { view, settings, connections, .. } = self;
        let command_count = pipelines.values().map(Vec::len).sum::<usize>().max(1);
        let calls = pipelines.into_iter().map(|(node, commands)| {
            let limits =
                Limits { total_bytes: limits.total_bytes / command_count * commands.len(), ..limits };
            let existing = connections.remove(&node);
            let (view, settings) = (&*view, &*settings);
            async move {
                let call = async {
                    let mut connection = match existing {
                        Some(connection) => connection,
                        None => Connection::open(&address_of(view, node)?, settings).await?,
                    };
                    let replies = connection.call(&commands, limits).await?;
                    Ok::<_, Error>((connection, replies))
                };
                (node, call.await)
            }
        });
        let mut outcomes = BTreeMap::new();
        for (node, outcome) in join_all(calls).await {
            let replies = outcome.map(|(connection, replies)| {
                if connection.is_reusable() {
                    connections.insert(node, connection);
                }
                replies
            });
            outcomes.insert(node, replies);
        }
        outcomes
    }

    /// Executes each command on the primary of its partition, and returns the replies in order. During a switchover or a
    /// failover, it retries the commands that were certainly not executed.
    pub(super) async fn call(&mut self, commands: &[Routed], limits: Limits) -> Result<Vec<Reply>, Error> {
        let deadline = Instant::now() + RETRY_FOR;
        let mut replies: Vec<Option<Reply>> = vec![None; commands.len()];
        loop {
            let mut obstacle = None;
            let mut indexes: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
            for (index, Routed { partition, .. }) in
                commands.iter().enumerate().filter(|(index, _)| replies[*index].is_none())
            {
                match self.view.topology.primary(*partition) {
                    Some(node) => indexes.entry(node).or_default().push(index),
                    None => obstacle = Some(format!("Partition {partition} has no primary.")),
                }
            }
            let pipelines = indexes.iter().map(|(node, indexes)| {
                (*node, indexes.iter().map(|index| commands[*index].args.clone()).collect())
            });
            for (node, outcome) in self.call_nodes(pipelines.collect(), limits).await {
                let received = match outcome {
                    Ok(received) => received,
                    Err(Error::Unreachable(reason)) => {
                        obstacle = Some(reason);
                        continue;
                    }
                    Err(error) => return Err(error),
                };
                for (index, reply) in indexes[&node].iter().zip(received) {
                    match reply {
                        Reply::Error(line) if is_temporary(&line, &commands[*index].args) => {
                            obstacle = Some(line)
                        }
                        reply => replies[*index] = Some(reply),
                    }
                }
            }
            let Some(obstacle) = obstacle else { return Ok(replies.into_iter().flatten().collect()) };
            if Instant::now() >= deadline {
                return Err(Error::Failed(obstacle));
            }
            sleep(RETRY_PAUSE).await;
            // The node that provides the topology may be the one that has failed. The old view is then the best there is.
            if let Ok(view) = fetch_view(&self.admin).await {
                self.view = view;
            }
        }
    }

    /// Executes commands on the primary of one partition, as [`Session::call`] does.
    pub(super) async fn call_on<const N: usize>(
        &mut self,
        partition: PartitionId,
        commands: [Args; N],
        limits: Limits,
    ) -> Result<[Reply; N], Error> {
        let replies = self.call(&commands.map(|args| Routed { partition, args }), limits).await?;
        Ok(replies.try_into().expect("every command has a reply"))
    }
}

/// Returns true if an error reply means that the command was not executed, and may succeed in a moment. A script is never sent
/// again, because it can return any error after it has written.
fn is_temporary(line: &str, args: &Args) -> bool {
    matches!(error_code(line), "MOVED" | "TRYAGAIN" | "CLUSTERDOWN")
        && !predis_resp::lookup(args).is_ok_and(|spec| spec.runs_script())
}

/// Returns the address of a member's cluster port.
fn address_of(view: &View, node: NodeId) -> Result<String, Error> {
    let info = view
        .topology
        .node(node)
        .ok_or_else(|| Error::Unreachable(format!("Node {} is not a member.", node.0)))?;
    let (host, port) = (&info.resp.host, info.resp.port);
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::connection::args;

    #[test]
    fn only_commands_that_were_not_executed_are_retried() {
        assert!(is_temporary("MOVED 1 a:1", &args!["INCR", "a"]));
        assert!(is_temporary("TRYAGAIN later", &args!["INCR", "a"]));
        assert!(!is_temporary(predis_resp::UNACKNOWLEDGED, &args!["INCR", "a"]));
        assert!(!is_temporary("TRYAGAIN later", &args!["EVAL", "return", "0"]));
    }
}
