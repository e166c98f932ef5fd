//! A command's connection to a node, and the translation of gRPC errors into messages and exit statuses.

use super::{port::Unanswered, target::Target};
use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_client::AdminChannel;
use predis_proto::admin::{Node, StatusReply, StatusRequest, cluster_client::ClusterClient};
use std::{error::Error, sync::Arc};
use tonic::{Code, Status};

/// A command's connection to the admin API of one node.
pub struct Session {
    /// The gRPC channel, which adds the token to every call.
    pub channel: AdminChannel,
    pub(crate) target: Arc<Target>,
    /// Whether `--json` was given.
    pub(crate) json: bool,
}

impl Session {
    /// Returns the cluster's status. With `stale`, the node replies from its local metadata without reaching a majority.
    ///
    /// # Errors
    /// Fails if the node cannot be reached or rejects the call.
    pub async fn status(&self, stale: bool) -> Result<StatusReply, Failure> {
        self.ask_status(StatusRequest { stale, copying: false }).await
    }

    /// Sends a `Status` request.
    pub(crate) async fn ask_status(&self, request: StatusRequest) -> Result<StatusReply, Failure> {
        let answered = ClusterClient::new(self.channel.clone()).status(request).await;
        answered.map(tonic::Response::into_inner).map_err(|status| self.failure(&status))
    }

    /// Finds a node by name or ID. Also returns the status in which it was found.
    pub(crate) async fn node(&self, node: &str) -> Result<(Node, StatusReply), Failure> {
        let status = self.status(false).await?;
        Ok((find(&status.nodes, node)?.clone(), status))
    }

    /// Converts a gRPC error into a command failure. `INVALID_ARGUMENT` becomes a usage error, with exit status 2.
    pub fn failure(&self, status: &Status) -> Failure {
        self.failure_of(&self.target.addr, status)
    }

    /// Like [`Session::failure`], for an error from the node at `addr`.
    pub(crate) fn failure_of(&self, addr: &str, status: &Status) -> Failure {
        if let Some(cause) = status.source() {
            return Failure::failed(Unanswered { addr: addr.to_owned(), words: self.broken(addr, cause) });
        }
        let words = match (status.code(), status.message()) {
            (code, "") => code.to_string(),
            (Code::Unauthenticated, words) if !self.target.has_token() => {
                format!(
                    "{words}; pass a token with --token-file, PREDIS_TOKEN_FILE, PREDIS_TOKEN or a context"
                )
            }
            (_, words) => words.to_owned(),
        };
        match status.code() {
            Code::InvalidArgument => Failure::usage(anyhow!(words)),
            _ => Failure::failed(anyhow!(words)),
        }
    }

    /// Describes a broken connection with its chain of causes. A node reports a missing client certificate only after the
    /// handshake, so that error appears here.
    fn broken(&self, addr: &str, cause: &dyn Error) -> String {
        let mut words = format!("the connection to {addr} broke");
        let mut next = Some(cause);
        while let Some(cause) = next {
            let said = cause.to_string();
            if !words.ends_with(&said) {
                words = format!("{words}: {said}");
            }
            next = cause.source();
        }
        if !self.target.has_tls() {
            words += "; if the node uses TLS, pass --tls-ca";
        }
        words
    }
}

/// Finds a node by name, or else by ID. Among nodes with the same name it prefers one that is up, then the newest.
pub(crate) fn find<'a>(nodes: &'a [Node], wanted: &str) -> Result<&'a Node, Failure> {
    let by_id = || wanted.parse().ok().and_then(|id: u64| nodes.iter().find(|node| node.id == id));
    let named = nodes.iter().filter(|node| node.name == wanted);
    let found = named.max_by_key(|node| (node.is_up(), node.id)).or_else(by_id);
    found.ok_or_else(|| {
        let known: Vec<String> = nodes.iter().map(|node| format!("{} {}", node.id, node.name)).collect();
        Failure::failed(anyhow!("there is no node {wanted:?}: {}", known.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_found_by_name_or_id() {
        let node = |id, name: &str, status: &str| Node {
            id,
            name: name.to_owned(),
            status: status.to_owned(),
            ..Node::default()
        };
        let nodes = [
            node(1, "a", "down"),
            node(2, "b", "up"),
            node(3, "a", "up"),
            node(4, "a", "down"),
            node(5, "2", "up"),
        ];
        let id = |wanted| find(&nodes, wanted).unwrap().id;
        assert_eq!((id("a"), id("b"), id("1"), id("4")), (3, 2, 1, 4));
        assert_eq!(id("2"), 5, "a name comes first");
        assert!(find(&nodes, "c").unwrap_err().to_string().contains("1 a, 2 b"));
    }
}
