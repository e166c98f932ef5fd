//! Finds the nodes of a cluster through any one of them, and calls them concurrently.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use predis_client::AdminChannel;
use predis_proto::admin::{StatusRequest, cluster_client::ClusterClient, models_client::ModelsClient};
use tonic::{Response, Status};

use crate::LearnError;

/// The timeout of a call.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens connections to the admin API.
pub trait AdminConnector: Send + Sync {
    /// Connects to the node at this address, with the trainer's credentials.
    fn connect<'a>(
        &'a self,
        addr: &'a str,
    ) -> Pin<Box<dyn Future<Output = Result<AdminChannel, String>> + Send + 'a>>;

    /// Reads the credentials again. Returns true if they have changed, so that existing connections are out of date.
    fn reload_credentials(&self) -> bool {
        false
    }
}

/// Waits for the reply to a call until it times out.
pub(crate) async fn reply_to<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, LearnError> {
    let late = |_| LearnError::Unreachable(format!("a node did not respond within {REPLY_TIMEOUT:?}"));
    Ok(tokio::time::timeout(REPLY_TIMEOUT, call).await.map_err(late)??.into_inner())
}

/// The nodes that are up.
pub struct Nodes {
    /// The node that has listed the others.
    pub(crate) first: ModelsClient<AdminChannel>,
    /// The connection to that node, for its other services.
    pub(crate) first_channel: AdminChannel,
    /// Each node's connection, or the error that prevented it.
    all: BTreeMap<u64, Result<AdminChannel, String>>,
    /// The id of the first node, if the members are pinned to it.
    pinned: Option<u64>,
}

impl Nodes {
    /// Returns a client for one node, if it is up and connected.
    pub(crate) fn client(&self, node: u64) -> Option<ModelsClient<AdminChannel>> {
        self.all.get(&node)?.as_ref().ok().cloned().map(ModelsClient::new)
    }

    /// Returns a client for each node that is up and connected.
    pub(crate) fn clients(&self) -> impl Iterator<Item = (u64, ModelsClient<AdminChannel>)> {
        self.all.keys().filter_map(|&node| Some((node, self.client(node)?)))
    }

    /// Returns a client for each node whose traffic sample is searched. A standalone server's primary has all of the traffic, and
    /// the sample of a former primary is out of date.
    pub(crate) fn sampled_clients(&self) -> impl Iterator<Item = (u64, ModelsClient<AdminChannel>)> {
        self.clients().filter(|(node, _)| self.pinned.is_none_or(|pinned| pinned == *node))
    }

    /// Makes the same call on every node.
    pub async fn call_all<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        call: impl Fn(ModelsClient<AdminChannel>) -> F,
    ) -> BTreeMap<u64, Result<T, LearnError>> {
        let calls: Vec<_> =
            self.all.values().map(|channel| channel.clone().map(ModelsClient::new).map(&call)).collect();
        let replies =
            calls.into_iter().map(|call| async { reply_to(call.map_err(LearnError::Unreachable)?).await });
        let replies = join_all(replies).await;
        self.all.keys().copied().zip(replies).collect()
    }
}

/// The members of a cluster, as they were last known.
pub struct Members {
    connector: Arc<dyn AdminConnector>,
    /// The addresses that were given, which may outlive all members.
    seeds: Vec<String>,
    /// The node that replied last comes first.
    addrs: Vec<String>,
    channels: BTreeMap<String, AdminChannel>,
    /// Whether only the seeds are asked for the members, and so get the calls that change something.
    is_pinned: bool,
}

impl Members {
    /// Starts with the members that the node at this address lists.
    pub fn new(connector: Arc<dyn AdminConnector>, addr: String) -> Members {
        Members {
            connector,
            addrs: vec![addr.clone()],
            seeds: vec![addr],
            channels: BTreeMap::new(),
            is_pinned: false,
        }
    }

    /// Like [`Members::new`], for a standalone server's primary: no other member takes its place if it does not reply.
    pub fn pinned_to(connector: Arc<dyn AdminConnector>, addr: String) -> Members {
        Members { is_pinned: true, ..Members::new(connector, addr) }
    }

    /// Adds addresses to try if the first node does not reply.
    #[must_use]
    pub fn with_seeds(mut self, seeds: &[String]) -> Members {
        for seed in seeds {
            if !self.seeds.contains(seed) {
                self.seeds.push(seed.clone());
                self.addrs.push(seed.clone());
            }
        }
        self
    }

    /// Returns the nodes that are up, according to the first member that replies.
    ///
    /// # Errors
    /// Returns the last member's error if none replies.
    pub fn find(&mut self) -> BoxFuture<'_, Result<Nodes, LearnError>> {
        Box::pin(async move {
            if self.connector.reload_credentials() {
                self.channels.clear();
            }
            let mut failed = LearnError::Unreachable("no node address is known".to_owned());
            for addr in if self.is_pinned { &self.seeds } else { &self.addrs }.clone() {
                match self.list_nodes(&addr).await {
                    Ok(nodes) => return Ok(nodes),
                    Err(error) => failed = error,
                }
                self.channels.remove(&addr);
            }
            Err(failed)
        })
    }

    async fn list_nodes(&mut self, addr: &str) -> Result<Nodes, LearnError> {
        let first = self.channel(addr).await.map_err(LearnError::Unreachable)?;
        let status = reply_to(ClusterClient::new(first.clone()).status(StatusRequest::default())).await?;
        let mut all = BTreeMap::new();
        for node in status.up_nodes() {
            all.insert(node.id, self.channel(&node.grpc_addr).await);
        }
        let pinned = self.is_pinned.then_some(status.answered_by);
        self.addrs = vec![addr.to_owned()];
        for other in status.nodes.into_iter().map(|node| node.grpc_addr).chain(self.seeds.clone()) {
            if !self.addrs.contains(&other) {
                self.addrs.push(other);
            }
        }
        self.channels.retain(|addr, _| self.addrs.contains(addr));
        Ok(Nodes { first: ModelsClient::new(first.clone()), first_channel: first, all, pinned })
    }

    async fn channel(&mut self, addr: &str) -> Result<AdminChannel, String> {
        if let Some(known) = self.channels.get(addr) {
            return Ok(known.clone());
        }
        let channel = self.connector.connect(addr).await?;
        self.channels.insert(addr.to_owned(), channel.clone());
        Ok(channel)
    }
}
