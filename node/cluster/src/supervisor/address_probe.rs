//! Sends real commands to the address that a node announces to clients, to learn whether a client could use it.

use crate::vitals;
use predis_client::EXCLUSIVE_CONNECTION;
use predis_io::{Connector, RespClient};
use predis_meta::{ClusterState, Member};
use predis_raft::MetaRaft;
use predis_resp::{ClientError, Reply};
use predis_server::PROBE_USER;
use predis_types::{NodeId, Secret, key_slot};
use std::time::Duration;

/// A node that replies with one of these errors is serving, although not this key at this moment.
const TRANSIENT_ERRORS: [&str; 3] = ["MOVED ", "TRYAGAIN ", "BUSY "];

const OVER_QUOTA: &str = "ERR max number of clients of tenant";

/// Logs in at a member's client address, checks that the member is the node that replies, and reads a key from it. Returns false
/// if the node rejects the probe for a reason that says nothing about its address.
///
/// # Errors
/// Returns what a client would run into.
pub(super) async fn probe(meta: &MetaRaft, member: &Member, timeout: Duration) -> Result<bool, String> {
    let token = vitals::fetch_probe_token(meta, member.id, timeout).await;
    let key = key_served_by(&meta.published().state, member.id);
    let exchange = converse(meta, member, token.as_ref(), key.as_deref());
    tokio::time::timeout(timeout, exchange).await.map_err(|_| format!("no reply within {timeout:?}"))?
}

/// Returns a key in one of the partitions of which `node` is the primary, if there are any.
fn key_served_by(state: &ClusterState, node: NodeId) -> Option<String> {
    let partitions = state.cluster()?.partitions;
    let is_served = |id| {
        state
            .partition(id)
            .and_then(|partition| partition.primary)
            .is_some_and(|primary| primary.node == node)
    };
    partitions.iter().find(|id| is_served(*id))?;
    (0u32..)
        .map(|number| format!("predis:probe:{number}"))
        .find(|key| is_served(partitions.partition_of(key_slot(key.as_bytes()))))
}

async fn converse(
    meta: &MetaRaft,
    member: &Member,
    token: Option<&Secret>,
    key: Option<&str>,
) -> Result<bool, String> {
    let mut commands: Vec<Vec<&str>> = Vec::new();
    commands.extend(token.map(|token| vec!["AUTH", PROBE_USER, token.expose()]));
    // The mark keeps the probe from counting as the traffic of a client.
    commands.push(vec!["CLIENT", "SETINFO", "LIB-NAME", EXCLUSIVE_CONNECTION]);
    commands.push(vec!["CLUSTER", "MYID"]);
    // Unlike other reads, this one does not count as a miss, which the gate would hold against the node.
    commands.extend(key.map(|key| vec!["OBJECT", "ENCODING", key]));

    let connecting = meta.channels().connector().connect(&member.addrs.resp);
    let mut client = RespClient::new(connecting.await.map_err(|error| error.to_string())?);
    client.send(&commands).await.map_err(|error| error.to_string())?;
    for args in &commands {
        let reply = client.reply().await.map_err(|error| match error {
            ClientError::Protocol(_) => "the reply is not RESP".to_owned(),
            error => error.to_string(),
        })?;
        match reply {
            // A node of an older release issues no token, and a tenant's clients may hold all of its connections.
            Reply::Error(line)
                if token.is_none() && line.starts_with("NOAUTH") || line.starts_with(OVER_QUOTA) =>
            {
                return Ok(false);
            }
            Reply::Error(line) if TRANSIENT_ERRORS.iter().any(|code| line.starts_with(code)) => {}
            Reply::Error(line) => return Err(format!("{:.100}", line.escape_debug().to_string())),
            id if args[0] == "CLUSTER" && id != Reply::bulk(member.id.to_cluster_hex()) => {
                return Err("another server replies there".to_owned());
            }
            _ => {}
        }
    }
    Ok(true)
}
