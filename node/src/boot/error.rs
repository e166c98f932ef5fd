//! The errors that prevent a node from starting.

use predis_raft::StartError;
use predis_tls::TlsError;
use predis_types::{ClusterId, NodeId};
use std::{io as stdio, time::Duration};

/// The reason why a node failed to start.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// An address cannot be listened on.
    #[error("{what} cannot listen on {addr}")]
    Bind {
        /// The name of the port.
        what: &'static str,
        /// The listen address.
        addr: String,
        /// The operating system's error.
        source: stdio::Error,
    },
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The data directory cannot be read or written.
    #[error("the data directory cannot be read or written")]
    Data(#[from] stdio::Error),
    /// The data directory belongs to a node that is no longer a member.
    #[error(
        "the data directory belongs to node {node}, which left cluster {cluster} or was forgotten: to \
         rejoin as a new node, use --join with an empty directory; --bootstrap would create a separate \
         cluster"
    )]
    Left {
        /// The node id that is stored in the data directory.
        node: NodeId,
        /// The cluster id that is stored in the data directory.
        cluster: ClusterId,
    },
    /// The data directory has an identity, but its Raft log is missing.
    #[error(
        "the data directory is incomplete: it belongs to node {node} of cluster {cluster}, but its Raft log \
         and vote are missing, and without them the node could contradict its earlier votes; restore the \
         raft/ directory, or join a new node with an empty directory and forget node {node}"
    )]
    NoLog {
        /// The node id that is stored in the data directory.
        node: NodeId,
        /// The cluster id that is stored in the data directory.
        cluster: ClusterId,
    },
    /// A seed address belongs to a different cluster than the data directory.
    #[error(
        "{addr} belongs to cluster {theirs}, but the data directory belongs to node {node} of cluster \
         {ours}: a node cannot move to another cluster"
    )]
    OtherCluster {
        /// The seed's address.
        addr: String,
        /// The seed's cluster.
        theirs: String,
        /// The node id that is stored in the data directory.
        node: NodeId,
        /// The cluster id that is stored in the data directory.
        ours: ClusterId,
    },
    /// Another process is running with the node id that is stored in the data directory.
    #[error(
        "node {node} of cluster {cluster} is already running at {addr}: either this data directory is a \
         copy, or that node was started from one; delete the copy, and join a new node with an empty \
         directory"
    )]
    RunsElsewhere {
        /// The node id that is stored in the data directory.
        node: NodeId,
        /// The cluster id that is stored in the data directory.
        cluster: ClusterId,
        /// The gRPC address of the other process.
        addr: String,
    },
    /// The data directory is empty, and the node is configured neither to join nor to bootstrap.
    #[error(
        "the data directory is empty: check its path, or name a member of the cluster with --join; \
         --bootstrap creates a new, empty cluster"
    )]
    NoCluster,
    /// A member rejected the request to join.
    #[error("{addr} rejected this node: {reason}")]
    JoinRejected {
        /// The member's address.
        addr: String,
        /// The reason that the member gave.
        reason: String,
    },
    /// No member accepted the request to join in time.
    #[error(
        "could not join the cluster within {limit:?}; --join takes gRPC addresses (port 7379 by default); \
         last error: {last}"
    )]
    JoinTimedOut {
        /// The time limit.
        limit: Duration,
        /// The error of the last attempt.
        last: String,
    },
    /// A member replied with an invalid cluster id.
    #[error("{addr} replied with an invalid cluster id: {text:?}")]
    InvalidReply {
        /// The member's address.
        addr: String,
        /// The invalid cluster id.
        text: String,
    },
    /// Raft could not start.
    #[error(transparent)]
    Raft(Box<StartError>),
}
