//! SENTINEL: the queries by which Sentinel clients find the primary and the replicas of standalone mode, and FAILOVER.

use super::{Request, is_keyword};
use crate::clients::session::ListenerKind;
use crate::cluster::cluster_bus::{Scope, bus_message};
use crate::error::Error;
use crate::standalone::Standalone;
use crate::standalone::sentinel::{MemberAddresses, Primary};
use bytes::Bytes;
use predis_leader::switchover::{self, Refusal};
use predis_meta::SWITCHOVER_REQUEST_VERSION;
use predis_persistence::following;
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply};
use predis_router::{Endpoint, Topology};
use predis_types::{NodeId, TenantId, mix64};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// How long a query for the replicas waits for them to learn of the client, not including the allowance for round trips.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(100);

/// The cluster as Sentinel would describe it to one client.
pub(super) struct View {
    topology: Arc<Topology>,
    addresses: MemberAddresses,
    this_node: NodeId,
    /// Whether this node is in touch with a majority. Without one, its metadata may be outdated, and clients should ask another.
    pub(super) has_lease: bool,
    primary: Primary,
    pub(super) primary_address: Endpoint,
    epoch: u64,
    in_sync: Vec<NodeId>,
    /// The members that vote in Raft.
    voters: BTreeSet<NodeId>,
}

impl View {
    pub(super) fn new(request: &Request<'_>, standalone: &Standalone) -> Result<View, Error> {
        let context = &request.server.context;
        let addresses = MemberAddresses::new(request.server, standalone, request.session);
        let (primary, primary_address) = addresses
            .primary(request.server)
            .ok_or(Error::Message("this server has no TCP port for clients"))?;
        let topology = context.topology.load_full();
        let owner = topology.owner(context.keyspace_partition()).cloned().unwrap_or_default();
        Ok(View {
            topology,
            addresses,
            this_node: context.node(),
            has_lease: !context.lease.is_lost(),
            primary,
            primary_address,
            epoch: owner.epoch.0,
            in_sync: owner.replicas,
            voters: context.meta.members().0,
        })
    }

    /// Returns the other members that have an address for data. All of them serve reads.
    pub(super) fn replicas(&self) -> impl Iterator<Item = (NodeId, Endpoint)> {
        let others = self.topology.nodes.keys().filter(|node| Primary::Member(**node) != self.primary);
        others.filter_map(|node| Some((*node, self.addresses.data(*node)?)))
    }

    pub(super) fn other_sentinels(&self) -> impl Iterator<Item = (NodeId, Endpoint)> {
        let others = self.topology.nodes.keys().filter(|node| **node != self.this_node);
        others.filter_map(|node| Some((*node, self.addresses.sentinel(*node)?)))
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.has_lease && self.topology.node(node).is_some_and(|info| info.up)
    }

    fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns a member's id in the form of Sentinel's, which has 40 hexadecimal digits.
    fn id(&self, node: NodeId) -> String {
        format!("{:032x}{:08x}", self.topology.cluster.0, mix64(node.0) as u32)
    }

    /// Describes a member. As in Sentinel, every value is a string.
    fn describe(
        &self,
        name: Bytes,
        node: NodeId,
        at: &Endpoint,
        role: &str,
        more: &[(&'static str, String)],
    ) -> Reply {
        let common = [
            ("ip", at.host.clone()),
            ("port", at.port.to_string()),
            ("runid", self.id(node)),
            ("flags", if self.is_up(node) { role.to_owned() } else { format!("s_down,{role},disconnected") }),
        ];
        let fields = common.iter().chain(more).map(|(field, value)| (*field, Reply::bulk(value.clone())));
        Reply::map([("name", Reply::Bulk(name))].into_iter().chain(fields))
    }

    fn describe_primary(&self, name: Bytes) -> Reply {
        let more = [
            ("role-reported", "master".to_owned()),
            ("config-epoch", self.epoch.to_string()),
            ("num-slaves", self.replicas().count().to_string()),
            ("num-other-sentinels", self.other_sentinels().count().to_string()),
            ("quorum", self.quorum().to_string()),
        ];
        // Only Redis's own Sentinels know whether a Redis is up.
        let node = if let Primary::Member(node) = self.primary { node } else { self.this_node };
        self.describe(name, node, &self.primary_address, "master", &more)
    }

    fn describe_replica(&self, node: NodeId, at: &Endpoint) -> Reply {
        let more = [
            ("role-reported", "slave".to_owned()),
            (
                "master-link-status",
                if self.has_lease && self.in_sync.contains(&node) { "ok" } else { "err" }.to_owned(),
            ),
            ("master-host", self.primary_address.host.clone()),
            ("master-port", self.primary_address.port.to_string()),
        ];
        self.describe(at.to_string().into(), node, at, "slave", &more)
    }

    fn check_quorum(&self) -> Result<Reply, Error> {
        let usable = self.voters.iter().filter(|node| self.is_up(**node)).count().max(1);
        if usable < self.quorum() {
            return Err(Error::Raw(format!(
                "NOQUORUM {usable} usable Sentinels. Not enough available Sentinels to reach the majority and authorize a failover"
            )));
        }
        Ok(Reply::Simple(
            format!("OK {usable} usable Sentinels. Quorum and failover authorization can be reached").into(),
        ))
    }
}

/// Executes a subcommand of SENTINEL.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    use CommandId::*;
    let context = &request.server.context;
    let standalone = context.standalone.as_ref().filter(|_| request.session.listener == ListenerKind::Proxy);
    let standalone = standalone.ok_or(Error::Message(
        "SENTINEL needs the client port of standalone mode. A sharded cluster has no single primary: use a cluster client, or the \
         proxy endpoint",
    ))?;
    if request.spec.id == SentinelFailover {
        return fail_over(request, standalone).await;
    }
    let name = request.args.get(2).cloned().unwrap_or_default();
    if !name.is_empty() {
        standalone.sentinel.remember_name(&name);
    }
    if matches!(request.spec.id, SentinelReplicas | SentinelSlaves) {
        announce_client(request).await;
    }
    let view = View::new(request, standalone)?;
    Ok(match request.spec.id {
        SentinelGetMasterAddrByName | SentinelGetPrimaryAddrByName if !view.has_lease => Reply::NullArray,
        SentinelGetMasterAddrByName | SentinelGetPrimaryAddrByName => {
            let Endpoint { host, port } = view.primary_address;
            Reply::Array(vec![Reply::bulk(host), Reply::bulk(port.to_string())])
        }
        SentinelMaster | SentinelPrimary => view.describe_primary(name),
        SentinelMasters | SentinelPrimaries => {
            let names = standalone.settings().sentinel_names.clone();
            Reply::Array(names.into_iter().map(|name| view.describe_primary(name.into())).collect())
        }
        SentinelReplicas | SentinelSlaves => {
            Reply::Array(view.replicas().map(|(node, at)| view.describe_replica(node, &at)).collect())
        }
        SentinelSentinels => {
            let describe = |(node, at)| view.describe(view.id(node).into(), node, &at, "sentinel", &[]);
            Reply::Array(view.other_sentinels().map(describe).collect())
        }
        SentinelMyid => Reply::bulk(view.id(view.this_node)),
        SentinelCkquorum => view.check_quorum()?,
        _ => return Err(Error::Unsupported(request.spec.name)),
    })
}

/// Executes `SENTINEL FAILOVER name [COORDINATED]`. As in Sentinel, the reply does not wait for the new primary.
async fn fail_over(request: &Request<'_>, standalone: &Standalone) -> Result<Reply, Error> {
    let context = &request.server.context;
    match &request.args[3..] {
        [] => {}
        // Valkey's option asks for a failover that loses no write, as every switchover does.
        [option] if is_keyword(option, "COORDINATED") => {}
        _ => return Err(Error::Syntax),
    }
    let session = request.session;
    if !session.is_on_sentinel_port {
        request.require_cluster_scope()?;
    } else if standalone.settings().sentinel_password.is_none()
        && request.server.needs_password()
        && !session.addr.ip().to_canonical().is_loopback()
    {
        let text =
            "NOPERM SENTINEL FAILOVER needs a login: set sentinel-requirepass, or send it to the client port";
        return Err(Error::Raw(text.to_owned()));
    }
    let read = context.meta.read_after_election(context.propose_limit).await;
    let state = read.map_err(|error| request.failure(&error))?.state;
    if following::followed(&state).is_some() {
        return Err(Error::Message(
            "this server follows a Redis: send SENTINEL FAILOVER to one of its Sentinels",
        ));
    }
    if state.metadata_version() < SWITCHOVER_REQUEST_VERSION {
        return Err(request.failure(&"it cannot be used until all nodes are upgraded"));
    }
    let action = switchover::request(&state, context.keyspace_partition()).map_err(|refusal| {
        Error::Raw(match refusal {
            Refusal::InProgress => "INPROG Failover already in progress".to_owned(),
            Refusal::NoReplica => "NOGOODSLAVE No suitable replica to promote".to_owned(),
        })
    })?;
    let actor = session.identity().as_ref().ok_or(Error::NotAuthenticated)?.actor();
    context.propose(&actor, action).await.map_err(|error| request.failure(&error))?;
    Ok(Reply::ok())
}

/// Tells all members that this client may connect to them next, and will then expect a replica.
async fn announce_client(request: &Request<'_>) {
    let ip = Bytes::from(request.session.addr.ip().to_string());
    request.server.remember_sentinel_client(&ip);
    let context = &request.server.context;
    let message = bus_message(TenantId::default(), Topic::SentinelClient, &[ip]);
    let delivered = context.channels.bus.query(&message, Scope::Cluster);
    // A member that has just died must not hold up the reply, because clients give a Sentinel little time.
    let _ = tokio::time::timeout(ANNOUNCE_TIMEOUT + context.round_trip, delivered).await;
}
