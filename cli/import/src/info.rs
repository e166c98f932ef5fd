//! Reads the fields of INFO replies, and the tenant's figures from each node.

use predis_client::{Client, Command, NodeId, Reply};
use std::collections::BTreeMap;

/// The text of an INFO reply.
pub(crate) struct Info(String);

impl Info {
    pub(crate) fn new(reply: &[u8]) -> Info {
        Info(String::from_utf8_lossy(reply).into_owned())
    }

    /// Returns a section from every node that is up and replies.
    pub(crate) async fn of_nodes(client: &Client, section: &str) -> BTreeMap<NodeId, Info> {
        let mut infos = BTreeMap::new();
        for (node, _) in client.view().topology.nodes.iter().filter(|(_, info)| info.up) {
            if let Ok(Reply::Bulk(text) | Reply::Verbatim { text, .. }) =
                client.call_on(*node, &Command::new("INFO").arg(section)).await
            {
                infos.insert(*node, Info::new(&text));
            }
        }
        infos
    }

    pub(crate) fn lines(&self) -> std::str::Lines<'_> {
        self.0.lines()
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }
}
