//! Reads the tenant's figures from each node with INFO.

use predis_client::{Client, Command, NodeId, Reply};
use std::collections::BTreeMap;

/// One section of a node's INFO.
pub(crate) struct Info(String);

impl Info {
    /// Returns a section from every node that is up and replies.
    pub(crate) async fn of_nodes(client: &Client, section: &str) -> BTreeMap<NodeId, Info> {
        let mut infos = BTreeMap::new();
        for (node, _) in client.view().topology.nodes.iter().filter(|(_, info)| info.up) {
            if let Ok(Reply::Bulk(text) | Reply::Verbatim { text, .. }) =
                client.call_on(*node, &Command::new("INFO").arg(section)).await
            {
                infos.insert(*node, Info(String::from_utf8_lossy(&text).into_owned()));
            }
        }
        infos
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }
}
