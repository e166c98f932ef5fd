//! Chooses the node through which the cluster is polled, and fails over to others.

use crate::{
    snapshot::{Cluster, Snapshot},
    store::{Store, Table},
};
use predis_client::AdminChannel;
use predis_proto::admin::Span;
use predis_types::lock;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Mutex;
use tonic::Status;

/// The number of other nodes that are tried when the current one does not reply.
const MAX_FALLBACKS: usize = 4;

const FALLBACKS_KEY: &str = "fallbacks";

/// A node's address, and a channel to it with the token of `ops`.
#[derive(Clone)]
pub(crate) struct ConnectedNode {
    pub(crate) addr: String,
    pub(crate) channel: AdminChannel,
}

pub(crate) struct Connection {
    /// The node that replied last.
    current: Mutex<Option<ConnectedNode>>,
    /// The addresses of other nodes. They are stored, because the node on the command line may be gone at the next start.
    fallbacks: Table<Vec<String>>,
}

impl Connection {
    /// Loads the stored addresses, or those of a JSON state file.
    pub(crate) fn open(store: &Store, legacy: Option<&Value>) -> Connection {
        let fallbacks = store.table("connection");
        if let Some(addrs) = legacy.and_then(|state| Vec::deserialize(&state["others"]).ok()) {
            fallbacks.put(FALLBACKS_KEY, &addrs);
        }
        Connection { current: Mutex::default(), fallbacks }
    }

    pub(crate) fn current(&self) -> Option<ConnectedNode> {
        lock(&self.current).clone()
    }

    /// Queries nodes until one has its lease. If none has, returns the snapshot of the last that replied.
    ///
    /// Trace spans are only fetched if there is `on_span`. It gets those of every reply, because a node hands each out once.
    pub(crate) async fn take_snapshot(
        &self,
        cluster: &Cluster,
        previous: &Snapshot,
        on_span: Option<impl Fn(&Span)>,
    ) -> Result<Snapshot, String> {
        let current = self.current().map(|node| (node.addr, Some(node.channel)));
        let others = self.fallbacks.get(FALLBACKS_KEY).into_iter().flatten().chain([cluster.addr.clone()]);
        let mut candidates: Vec<_> = current.into_iter().chain(others.map(|addr| (addr, None))).collect();
        if previous.was_slow {
            candidates.rotate_left(1);
        }

        let mut result = Err(String::new());
        for (addr, channel) in candidates {
            let attempt = async {
                let channel = match channel {
                    Some(channel) => channel,
                    None => cluster.connect(&addr).await?,
                };
                let snapshot = Snapshot::take(&channel, on_span.is_some(), previous).await?;
                *lock(&self.current) = Some(ConnectedNode { addr, channel });
                Ok::<_, Status>(snapshot)
            };
            match attempt.await {
                Ok(snapshot) => {
                    on_span.iter().for_each(|on_span| snapshot.insights.spans.iter().for_each(on_span));
                    let has_lease = snapshot.has_lease();
                    result = Ok(snapshot);
                    if has_lease {
                        break;
                    }
                }
                Err(status) => result = result.map_err(|_| status.message().to_owned()),
            }
        }
        result.inspect(|snapshot| self.update_fallbacks(snapshot))
    }

    fn update_fallbacks(&self, snapshot: &Snapshot) {
        let others = snapshot.status.up_nodes().filter(|node| node.id != snapshot.status.answered_by);
        let addrs: Vec<String> = others.take(MAX_FALLBACKS).map(|node| node.grpc_addr.clone()).collect();
        self.fallbacks.put(FALLBACKS_KEY, &addrs);
    }
}
