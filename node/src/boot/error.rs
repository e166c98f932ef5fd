//! Why a node does not come up.

use crate::tls::TlsError;
use predis_raft::StartError;
use predis_types::{ClusterId, NodeId};
use std::{io as stdio, time::Duration};

/// Why a node did not come up.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// An address cannot be listened on.
    #[error("{what} cannot listen on {addr}")]
    Bind {
        /// Which port.
        what: &'static str,
        /// Which address.
        addr: String,
        /// What the operating system said.
        source: stdio::Error,
    },
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The data directory cannot be read or written.
    #[error("the data directory cannot be read or written")]
    Data(#[from] stdio::Error),
    /// The directory's node is a member no more.
    #[error(
        "the data directory belongs to node {node}, which left cluster {cluster} or was forgotten: to \
         rejoin as a new node, use --join with an empty directory; --bootstrap would create a separate \
         cluster"
    )]
    Left {
        /// Whose directory it is.
        node: NodeId,
        /// Of which cluster.
        cluster: ClusterId,
    },
    /// Of the directory's node something is left, but not its log.
    #[error(
        "the data directory is incomplete: it belongs to node {node} of cluster {cluster}, but its Raft log \
         and vote are missing, and without them the node could contradict its earlier votes; restore the \
         raft/ directory, or join a new node with an empty directory and forget node {node}"
    )]
    NoLog {
        /// Whose directory it is.
        node: NodeId,
        /// Of which cluster.
        cluster: ClusterId,
    },
    /// Joining was asked for in a directory of another cluster.
    #[error(
        "{addr} belongs to cluster {theirs}, but the data directory belongs to node {node} of cluster \
         {ours}: a node cannot move to another cluster"
    )]
    OtherCluster {
        /// Who was asked.
        addr: String,
        /// Its cluster.
        theirs: String,
        /// The directory's node.
        node: NodeId,
        /// The directory's cluster.
        ours: ClusterId,
    },
    /// Another process runs as the directory's node.
    #[error(
        "node {node} of cluster {cluster} is already running at {addr}: either this data directory is a \
         copy, or that node was started from one; delete the copy, and join a new node with an empty \
         directory"
    )]
    RunsElsewhere {
        /// The directory's node.
        node: NodeId,
        /// Of which cluster.
        cluster: ClusterId,
        /// Where it answers.
        addr: String,
    },
    /// The directory is empty and nothing says where to belong.
    #[error(
        "the data directory is empty: check its path, or name a member of the cluster with --join; \
         --bootstrap creates a new, empty cluster"
    )]
    NoCluster,
    /// A member refused the node.
    #[error("{addr} rejected this node: {reason}")]
    Refused {
        /// Who refused.
        addr: String,
        /// Why.
        reason: String,
    },
    /// No member took the node in.
    #[error(
        "could not join the cluster within {limit:?}; --join takes gRPC addresses (port 7379 by default); \
         last error: {last}"
    )]
    JoinTimedOut {
        /// The time limit.
        limit: Duration,
        /// What went wrong last.
        last: String,
    },
    /// A member answered with nonsense.
    #[error("{addr} replied with an invalid cluster id: {text:?}")]
    BadAnswer {
        /// Who answered.
        addr: String,
        /// With what.
        text: String,
    },
    /// Raft could not start.
    #[error(transparent)]
    Raft(Box<StartError>),
}
