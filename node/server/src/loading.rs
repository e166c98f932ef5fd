//! What clients hear while the node belongs to no cluster yet.
//!
//! Every command gets the same refusal, so that a client goes elsewhere instead of waiting; but for those by which cluster
//! clients find out whom to ask: they hear of a cluster in which nobody serves anything.

use crate::ACCEPT_PAUSE;
use crate::listener::SharedListener;
use crate::listener::{Incoming, Listener};
use bytes::{Bytes, BytesMut};
use predis_raft::BoxedStream;
use predis_resp::{Limits, Protocol, Reply, RequestDecoder};
use std::convert::Infallible;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
};

/// The refusal: on this word clients go to another node, or wait, whatever they asked.
const REFUSAL: &str = "LOADING The node is looking for its cluster";

/// CLUSTER INFO where nothing is known of the cluster.
const NOBODY: &str = "cluster_state:fail\r\ncluster_slots_assigned:0\r\ncluster_slots_ok:0\r\n\
    cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:0\r\ncluster_size:0\r\n\
    cluster_current_epoch:0\r\ncluster_my_epoch:0\r\n";

/// The most connections that are told so at a time; others wait to be accepted.
const MOST: usize = 1000;

/// Accepts on all doors and refuses until it is dropped, which closes the connections.
pub async fn refuse_all(resp: &SharedListener, proxy: Option<&SharedListener>) -> Infallible {
    let at_the_proxy = async {
        match proxy {
            Some(proxy) => refuse_at(proxy.clone()).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        never = refuse_at(resp.clone()) => never,
        never = at_the_proxy => never,
    }
}

async fn refuse_at(mut listener: SharedListener) -> Infallible {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MOST => match accepted {
                Ok(Incoming { stream, .. }) => {
                    connections.spawn(refuse(stream));
                }
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

fn answer(args: &[Bytes]) -> Reply {
    let is =
        |at: usize, word: &str| args.get(at).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    match args.len() {
        2 if is(0, "CLUSTER") && (is(1, "SLOTS") || is(1, "SHARDS")) => Reply::Array(Vec::new()),
        2 if is(0, "CLUSTER") && is(1, "NODES") => Reply::bulk(""),
        2 if is(0, "CLUSTER") && is(1, "INFO") => Reply::bulk(NOBODY),
        _ => Reply::error(REFUSAL),
    }
}

/// Answers the commands of one connection.
async fn refuse(mut stream: BoxedStream) {
    let mut decoder = RequestDecoder::new(Limits::before_authentication());
    let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
    while matches!(stream.read_buf(&mut input).await, Ok(read) if read > 0) {
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(args)) => answer(&args).encode(Protocol::Resp2, &mut output),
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
    async fn commands_are_refused_whole_or_in_pieces() {
        let (mut client, server) = tokio::io::duplex(1024);
        let refusing = tokio::spawn(refuse(Box::new(server)));
        client.write_all(b"PING\r\n*2\r\n$3\r\nGET\r\n$1\r\n").await.unwrap();
        client.write_all(b"a\r\n").await.unwrap();
        let expected = format!("-{REFUSAL}\r\n").repeat(2);
        let mut said = vec![0; expected.len()];
        client.read_exact(&mut said).await.unwrap();
        assert_eq!(said, expected.as_bytes());
        client.write_all(b"cluster slots\r\n").await.unwrap();
        let mut said = vec![0; 4];
        client.read_exact(&mut said).await.unwrap();
        assert_eq!(said, b"*0\r\n", "a cluster client goes on to the next node");
        drop(client);
        refusing.await.unwrap();
    }
}
