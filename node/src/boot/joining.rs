//! Determines a node's identity: loads it from the data directory, or creates it by joining or bootstrapping a cluster.

use super::{BootError, EmptyPeers, duplicate};
use crate::{
    config::{NodeConfig, Start},
    identity::Identity,
    io::Io,
};
use predis_grpc::{is_empty_node, is_permanent_error, join_request, join_through, serve_empty};
use predis_io::{Disk, SharedListener};
use predis_meta::Addresses;
use predis_proto::node::IdentifyReply;
use predis_raft::{CallError, Channels, Generation, is_raft_state_intact};
use predis_settings::MAX_ROUND_TRIP_MS;
use predis_types::{ClusterId, NodeId};
use std::{collections::BTreeMap, time::Duration};

/// How long a node keeps trying to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for one call to a seed.
const JOIN_CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause before the bootstrap node asks its peers again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the node's identity. Its boot counter does not include this boot yet.
pub(super) async fn identify(
    config: &NodeConfig,
    addrs: &Addresses,
    grpc: &SharedListener,
    io: &Io,
) -> Result<Identity, BootError> {
    // The cluster's round-trip time is unknown until a member replies, so the connect timeout assumes the maximum.
    let farthest = config.profile.with_round_trip(Duration::from_millis(MAX_ROUND_TRIP_MS.into()));
    let channels = &Channels::new(io.connector.clone()).connect_within(farthest.raft.connect);
    let identity = match Identity::load(io.disk.as_ref())? {
        Some(identity) => {
            let identity = check_existing(config, identity, addrs, channels).await?;
            duplicate::ensure_no_duplicate(&identity, &addrs.grpc, &io.disk, channels).await?;
            identity
        }
        None => tokio::select! {
            biased;
            created = create_identity(config, addrs, io, channels) => created?,
            never = serve_empty(Box::new(grpc.clone())) => never,
        },
    };
    if is_raft_state_intact(io.disk.as_ref(), identity.boots > 0).await? {
        Ok(identity)
    } else {
        Err(BootError::NoLog { node: identity.node, cluster: identity.cluster })
    }
}

/// Checks that a stored identity has not left its cluster, and that the seeds belong to the same cluster.
async fn check_existing(
    config: &NodeConfig,
    identity: Identity,
    addrs: &Addresses,
    channels: &Channels,
) -> Result<Identity, BootError> {
    if identity.left {
        return Err(BootError::Left { node: identity.node, cluster: identity.cluster });
    }
    match &config.start {
        // Process managers repeat the same command at every start, so `--bootstrap` is ignored once the node has an identity.
        Start::Resume | Start::Bootstrap(_) => {}
        Start::Join(seeds) | Start::JoinOrBootstrap(seeds, _) => {
            // An unreachable seed does not prevent the start.
            let Identity { node, cluster, .. } = identity;
            for (addr, reply) in query_seeds(seeds, Some(node), addrs, channels).await {
                match reply {
                    Ok(reply) if reply.cluster != cluster.to_string() => {
                        return Err(BootError::OtherCluster {
                            addr,
                            theirs: reply.cluster,
                            node,
                            ours: cluster,
                        });
                    }
                    Ok(reply) if reply.was_removed && config.profile.forget_stopped.is_some() => {
                        return Err(BootError::Left { node, cluster });
                    }
                    _ => {}
                }
            }
        }
    }
    Ok(identity)
}

/// Creates the identity of a node that belongs to no cluster yet.
async fn create_identity(
    config: &NodeConfig,
    addrs: &Addresses,
    io: &Io,
    channels: &Channels,
) -> Result<Identity, BootError> {
    let start = match &config.start {
        Start::JoinOrBootstrap(seeds, bootstrap) if are_all_empty(seeds, addrs, channels).await => {
            &Start::Bootstrap(bootstrap.clone())
        }
        start => start,
    };
    match start {
        Start::Resume => Err(BootError::NoCluster),
        Start::Bootstrap(bootstrap) => {
            let random = || io.random();
            let cluster = ClusterId(u128::from(random()) << 64 | u128::from(random()));
            let hash_key = [random(), random()];
            tracing::info!(%cluster, "the data directory is empty: bootstrapping a new cluster");
            Ok(Identity::bootstrapped(cluster, bootstrap, hash_key))
        }
        Start::Join(seeds) | Start::JoinOrBootstrap(seeds, _) => {
            let mut last = "no address was tried".to_owned();
            let joining = join(config, addrs, seeds, channels, io.disk.as_ref(), &mut last);
            let joined = tokio::time::timeout(JOIN_TIMEOUT, joining).await;
            joined.unwrap_or(Err(BootError::JoinTimedOut { limit: JOIN_TIMEOUT, last }))
        }
    }
}

/// Tries the seeds in turn until one accepts or rejects the node. Stores each error in `last`.
async fn join(
    config: &NodeConfig,
    addrs: &Addresses,
    seeds: &[String],
    channels: &Channels,
    disk: &dyn Disk,
    last: &mut String,
) -> Result<Identity, BootError> {
    let request = join_request(&config.name, addrs, &config.zone, &config.region, config.weight);
    let mut backoff = Duration::from_millis(50);
    loop {
        for addr in seeds.iter().filter(|addr| **addr != addrs.grpc) {
            match join_through(channels, addr, request.clone(), JOIN_CALL_TIMEOUT).await {
                Ok(reply) => {
                    let cluster = reply.cluster.parse().map_err(|_| BootError::InvalidReply {
                        addr: addr.clone(),
                        text: reply.cluster.clone(),
                    })?;
                    let peers: BTreeMap<u64, String> =
                        reply.members.into_iter().map(|peer| (peer.node_id, peer.grpc_addr)).collect();
                    let node = NodeId(reply.node_id);
                    // The generation identifies the cluster's last `recover-majority`. It is saved before the identity, so
                    // that a crash cannot leave a member with an older one, which its peers would reject.
                    Generation(reply.generation).save(disk).await?;
                    return Ok(Identity::joined(cluster, node, peers, reply.round_trip_ms));
                }
                Err(CallError::Failed { status, .. }) if is_permanent_error(&status) => {
                    let reason = status.message().to_owned();
                    return Err(BootError::JoinRejected { addr: addr.clone(), reason });
                }
                Err(error) => {
                    *last = error.to_string();
                    if last.contains("h2 protocol error") {
                        *last +=
                            "; check that this is the member's gRPC port, and that both nodes agree on TLS";
                    }
                    tracing::info!(%addr, error = %last, "cannot join the cluster yet, retrying");
                }
            }
        }
        // Nothing notifies this node when a seed starts, so it has to poll.
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(Duration::from_secs(1));
    }
}

/// Waits until every seed has replied that it is empty (returns true), or one that it belongs to a cluster.
async fn are_all_empty(seeds: &[String], own: &Addresses, channels: &Channels) -> bool {
    let mut peers = EmptyPeers::new(seeds.iter().filter(|addr| **addr != own.grpc).cloned());
    loop {
        let mut errors = Vec::new();
        for (addr, reply) in query_seeds(seeds, None, own, channels).await {
            match reply {
                Ok(_) => return false,
                Err(error) if is_empty_node(&error) => peers.record_empty(&addr),
                Err(error) => errors.push(error.to_string()),
            }
        }
        if peers.allow_bootstrap(&errors.join("; ")) {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Asks each seed for its cluster id, and about `member`. The node's own address may be a seed, and is skipped.
async fn query_seeds(
    seeds: &[String],
    member: Option<NodeId>,
    own: &Addresses,
    channels: &Channels,
) -> Vec<(String, Result<IdentifyReply, CallError>)> {
    let queries = seeds.iter().filter(|addr| **addr != own.grpc).map(|addr| async move {
        (addr.clone(), predis_grpc::identify(channels, addr, member, JOIN_CALL_TIMEOUT).await)
    });
    futures_util::future::join_all(queries).await
}
