//! Replies to clients while the node has not joined its cluster yet.
//!
//! Commands are rejected with a LOADING error, so that a client tries another node instead of hanging. The exceptions are
//! the CLUSTER subcommands with which clients discover the topology: they describe a cluster in which no slot is served.

use crate::server::ACCEPT_BACKOFF;
use bytes::{Bytes, BytesMut};
use predis_io::{BoxedStream, Incoming, Listener, Pending, SharedListener};
use predis_resp::{Limits, Protocol, Reply, RequestDecoder};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
};

/// The error for rejected commands. On LOADING, clients retry later or on another node, whatever the command was.
const LOADING_ERROR: &str = "LOADING The node has not joined its cluster yet";

/// The error of a standalone node that waits for the bootstrap node. That node recognises it by its text, so it must not change.
pub const EMPTY_NODE_ERROR: &str = "LOADING The node is empty, and belongs to no cluster yet";

/// The error for commands on the user's port of standalone mode while the node loads its keys.
pub(crate) const LOADING_DATASET: &str = "LOADING Redis is loading the dataset in memory";

/// The reply to CLUSTER INFO while nothing is known about the cluster.
const EMPTY_CLUSTER_INFO: &str = "cluster_state:fail\r\ncluster_slots_assigned:0\r\ncluster_slots_ok:0\r\n\
    cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:0\r\ncluster_size:0\r\n\
    cluster_current_epoch:0\r\ncluster_my_epoch:0\r\n";

/// The maximum number of open connections on each listener. Further connections wait to be accepted.
const MAX_CONNECTIONS: usize = 1000;

/// Accepts connections on RESP listeners and rejects their commands. Dropping the future closes the connections.
pub fn reject_all_commands(listeners: Vec<SharedListener>) -> Pending<'static, !> {
    Box::pin(async move {
        futures_util::future::join_all(
            listeners.into_iter().map(|listener| accept_loop(listener, LOADING_ERROR)),
        )
        .await;
        std::future::pending().await
    })
}

/// Like [`reject_all_commands`], with [`EMPTY_NODE_ERROR`].
pub fn reject_as_empty(listener: SharedListener) -> Pending<'static, !> {
    Box::pin(accept_loop(listener, EMPTY_NODE_ERROR))
}

/// Accepts connections on one listener and serves each with [`serve_connection`].
async fn accept_loop(mut listener: SharedListener, error: &'static str) -> ! {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok(Incoming { stream, .. }) => {
                    connections.spawn(serve_connection(stream, error));
                }
                Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Returns the reply to one command.
fn reply_to(args: &[Bytes], error: &'static str) -> Reply {
    let is = |index: usize, word: &str| {
        args.get(index).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    match args.len() {
        2 if is(0, "CLUSTER") && (is(1, "SLOTS") || is(1, "SHARDS")) => Reply::Array(Vec::new()),
        2 if is(0, "CLUSTER") && is(1, "NODES") => Reply::bulk(""),
        2 if is(0, "CLUSTER") && is(1, "INFO") => Reply::bulk(EMPTY_CLUSTER_INFO),
        _ => Reply::error(error),
    }
}

/// Replies to the commands of one connection until it closes or violates the protocol.
async fn serve_connection(mut stream: BoxedStream, error: &'static str) {
    let mut decoder = RequestDecoder::new(Limits::before_authentication());
    let mut input = BytesMut::new();
    let mut output = BytesMut::new();
    while matches!(stream.read_buf(&mut input).await, Ok(read) if read > 0) {
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(args)) if args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"QUIT")) => {
                    output.extend_from_slice(b"+OK\r\n");
                    // The connection ends either way.
                    let _ = stream.write_all_buf(&mut output).await;
                    let _ = stream.shutdown().await;
                    return;
                }
                Ok(Some(args)) => reply_to(&args, error).encode(Protocol::Resp2, &mut output),
                Ok(None) => break,
                Err(_) => return,
            }
        }
        if stream.write_all_buf(&mut output).await.is_err() || stream.flush().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn commands_are_rejected_whether_they_arrive_whole_or_in_pieces() {
        let (mut client, server) = tokio::io::duplex(1024);
        let serving = tokio::spawn(serve_connection(Box::new(server), LOADING_ERROR));
        client.write_all(b"PING\r\n*2\r\n$3\r\nGET\r\n$1\r\n").await.unwrap();
        client.write_all(b"a\r\n").await.unwrap();
        let expected = format!("-{LOADING_ERROR}\r\n").repeat(2);
        let mut received = vec![0; expected.len()];
        client.read_exact(&mut received).await.unwrap();
        assert_eq!(received, expected.as_bytes());
        client.write_all(b"cluster slots\r\n").await.unwrap();
        let mut received = vec![0; 4];
        client.read_exact(&mut received).await.unwrap();
        assert_eq!(received, b"*0\r\n", "an empty slot map makes a cluster client try the next node");
        drop(client);
        serving.await.unwrap();
    }
}
