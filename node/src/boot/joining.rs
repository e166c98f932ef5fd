//! Who a node is: what its data directory says, or what a cluster makes it.

use super::{BootError, elsewhere};
use crate::{
    config::{NodeConfig, Start},
    grpc::{describe, is_refusal, join_through},
    identity::Identity,
    io::Io,
    links::MOST_ROUND_TRIP_MS,
};
use predis_meta::Addresses;
use predis_proto::node::{IdentifyRequest, node_client::NodeClient};
use predis_raft::{CallError, Channels, Disk, Generation, is_whole};
use predis_types::{ClusterId, NodeId};
use std::{collections::BTreeMap, time::Duration};

/// How long a joining node looks for a member that takes it in.
const JOIN_LIMIT: Duration = Duration::from_secs(60);

/// How long one member is given to answer a request to join.
const JOIN_CALL_LIMIT: Duration = Duration::from_secs(3);

/// The node's identity, before this boot is counted.
pub(super) async fn identify(config: &NodeConfig, addrs: &Addresses, io: &Io) -> Result<Identity, BootError> {
    // How far the members are is known once one of them has answered.
    let farthest = config.profile.over(Duration::from_millis(MOST_ROUND_TRIP_MS.into()));
    let channels = &Channels::new(io.connector.clone()).connect_within(farthest.raft.connect);
    let identity = match Identity::load(io.disk.as_ref())? {
        Some(identity) => {
            let identity = known(config, identity, addrs, channels).await?;
            elsewhere::refuse_copy(&identity, &addrs.grpc, &io.disk, channels).await?;
            identity
        }
        None => new(config, addrs, io, channels).await?,
    };
    if is_whole(io.disk.as_ref(), identity.boots > 0).await? {
        Ok(identity)
    } else {
        Err(BootError::NoLog { node: identity.node, cluster: identity.cluster })
    }
}

/// A node whose data directory says who it is.
async fn known(
    config: &NodeConfig,
    identity: Identity,
    addrs: &Addresses,
    channels: &Channels,
) -> Result<Identity, BootError> {
    if identity.left {
        return Err(BootError::Left { node: identity.node, cluster: identity.cluster });
    }
    match &config.start {
        // Whoever starts nodes gives the same command each time: it has founded its cluster.
        Start::Resume | Start::Bootstrap(_) => {}
        Start::Join(seeds) | Start::JoinOrBootstrap(seeds, _) => {
            // A seed that does not answer says nothing against going on.
            let mut clusters = clusters(seeds, addrs, channels).await.into_iter();
            if let Some((addr, theirs)) = clusters.find(|(_, theirs)| *theirs != identity.cluster.to_string())
            {
                return Err(BootError::OtherCluster {
                    addr,
                    theirs,
                    node: identity.node,
                    ours: identity.cluster,
                });
            }
        }
    }
    Ok(identity)
}

/// A node that belongs to no cluster yet.
async fn new(
    config: &NodeConfig,
    addrs: &Addresses,
    io: &Io,
    channels: &Channels,
) -> Result<Identity, BootError> {
    let start = match &config.start {
        Start::JoinOrBootstrap(seeds, founding) if clusters(seeds, addrs, channels).await.is_empty() => {
            &Start::Bootstrap(founding.clone())
        }
        start => start,
    };
    match start {
        Start::Resume => Err(BootError::NoCluster),
        Start::Bootstrap(founding) => {
            let word = || io.random();
            let cluster = ClusterId(u128::from(word()) << 64 | u128::from(word()));
            let hash_key = [word(), word()];
            tracing::info!(%cluster, "the data directory is empty: bootstrapping a new cluster");
            Ok(Identity::founder(cluster, founding, hash_key))
        }
        Start::Join(seeds) | Start::JoinOrBootstrap(seeds, _) => {
            let joining = join(config, addrs, seeds, (channels, io.disk.as_ref()));
            let mut last = "no address was tried".to_owned();
            let joined = tokio::time::timeout(JOIN_LIMIT, joining(&mut last)).await;
            joined.unwrap_or(Err(BootError::JoinTimedOut { limit: JOIN_LIMIT, last }))
        }
    }
}

/// Asks one seed after the other until one takes the node in or refuses it.
fn join<'a>(
    config: &'a NodeConfig,
    addrs: &'a Addresses,
    seeds: &'a [String],
    (channels, disk): (&'a Channels, &'a dyn Disk),
) -> impl AsyncFnOnce(&mut String) -> Result<Identity, BootError> + 'a {
    async move |last: &mut String| {
        let request = describe(&config.name, addrs, &config.zone, &config.region, config.weight);
        let mut pause = Duration::from_millis(50);
        loop {
            for addr in seeds.iter().filter(|addr| **addr != addrs.grpc) {
                match join_through(channels, addr, request.clone(), JOIN_CALL_LIMIT).await {
                    Ok(reply) => {
                        let cluster = reply.cluster.parse().map_err(|_| BootError::BadAnswer {
                            addr: addr.clone(),
                            text: reply.cluster.clone(),
                        })?;
                        let peers: BTreeMap<u64, String> =
                            reply.members.into_iter().map(|peer| (peer.node_id, peer.grpc_addr)).collect();
                        let node = NodeId(reply.node_id);
                        // Noted first: whoever is known to have joined must not be of an earlier one.
                        Generation(reply.generation).note(disk).await?;
                        return Ok(Identity::joined(cluster, node, peers, reply.round_trip_ms));
                    }
                    Err(CallError::Failed { status, .. }) if is_refusal(&status) => {
                        let reason = status.message().to_owned();
                        return Err(BootError::Refused { addr: addr.clone(), reason });
                    }
                    Err(error) => {
                        *last = error.to_string();
                        tracing::info!(%addr, %error, "cannot join the cluster yet, retrying");
                    }
                }
            }
            // There is no event for a stranger's coming up.
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(Duration::from_secs(1));
        }
    }
}

/// The seeds that say which cluster they are of, with it. The node's own address may be among them.
async fn clusters(seeds: &[String], own: &Addresses, channels: &Channels) -> Vec<(String, String)> {
    let asks = seeds.iter().filter(|addr| **addr != own.grpc).map(|addr| async move {
        let call =
            |channel| async move { NodeClient::new(channel).identify(IdentifyRequest::default()).await };
        Some((addr.clone(), channels.call(addr, JOIN_CALL_LIMIT, call).await.ok()?.cluster))
    });
    futures_util::future::join_all(asks).await.into_iter().flatten().collect()
}
