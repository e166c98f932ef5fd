//! The parts of a node that the server and the node's background tasks share during one incarnation.
//!
//! Every part is immutable, atomic, or replaced as a whole, so a request takes no lock here.

use crate::{
    AccessConfig,
    proxy::Failovers,
    pubsub::{channels::Channels, tracking::Tracking},
    standalone::Standalone,
    tunables::Tunables,
};
use arc_swap::ArcSwap;
use predis_access::Access;
use predis_device::Rings;
use predis_engine::{Engine, Lease, steady::SteadyTime};
use predis_io::{Connector, Pending};
use predis_meta::{Action, ClusterState, MetaCommand};
use predis_raft::{CommittedCommand, MetaRaft, ProposeError};
use predis_router::{Topology, colocated_partition};
use predis_settings::NODE_TIMEOUT;
use predis_types::{Clock, NodeId, PartitionId, Replica, Rng, TenantId, lock};
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// What Redis reports in place of a commit that it does not know.
pub const UNKNOWN_COMMIT: &str = "00000000";

/// The shared parts of one incarnation of a node.
pub struct NodeContext {
    /// The node's id and incarnation.
    pub identity: Replica,
    /// The node's name.
    pub name: String,
    /// The abbreviated commit from which the program was built, if it is known.
    pub commit: Option<&'static str>,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// The clock by which keys expire.
    pub time: Arc<SteadyTime>,
    /// When this incarnation started, in microseconds of the monotonic clock.
    pub booted_us: u64,
    /// The lease that allows the node to serve its partitions.
    pub lease: Arc<Lease>,
    /// Which node serves which partition, according to the metadata that was last applied here.
    pub topology: ArcSwap<Topology>,
    /// The value of [`Topology::epochs`] when this node last became the primary of a partition.
    pub config_epoch: AtomicU64,
    /// The storage engine, which holds the keys.
    pub engine: Arc<Engine>,
    /// The shared-memory rings of consumers on this machine.
    pub rings: Arc<Rings>,
    /// The keys that clients cache through CLIENT TRACKING.
    pub tracking: Arc<Tracking>,
    /// The Pub/Sub subscriptions on this node.
    pub channels: Arc<Channels>,
    /// Opens connections to other members.
    pub connector: Arc<dyn Connector>,
    /// Opens connections to servers outside the cluster, without the TLS between members.
    pub external_connector: Arc<dyn Connector>,
    /// The cluster metadata, replicated by Raft.
    pub meta: MetaRaft,
    /// Users, tokens and quotas.
    pub access: Arc<Access>,
    /// The ACL file, the renamed commands and the internal token.
    pub access_config: Arc<AccessConfig>,
    /// The node's settings that can change at run time.
    pub tunables: Arc<Tunables>,
    /// The state of standalone mode, if the node runs in it.
    pub standalone: Option<Arc<Standalone>>,
    /// Closes the connections of standalone mode after a failover.
    pub failovers: Arc<Failovers>,
    /// The timeout for one attempt to change the cluster metadata.
    pub propose_limit: Duration,
    /// The longest round trip between members that timeouts allow for.
    pub round_trip: Duration,
    /// The address at which clients reach this node, as `host:port`.
    pub resp_addr: String,
    /// The source of random numbers. It is not suitable for secrets.
    pub rng: Arc<Mutex<Box<dyn Rng>>>,
}

/// The time that members may need after a stall to reconnect and to elect a leader, on a local network.
const STALL_RECOVERY: Duration = Duration::from_secs(1);

/// Returns how long a request is retried. That exceeds [`NodeContext::stall_timeout`] by the time to fail a silent node over.
pub(crate) fn retry_timeout(stall_timeout: Duration) -> Duration {
    stall_timeout + Duration::from_secs(2)
}

/// Returns [`NodeContext::stall_timeout`] for the given metadata.
pub(crate) fn stall_timeout(state: &ClusterState, round_trip: Duration) -> Duration {
    NODE_TIMEOUT.duration(state) + STALL_RECOVERY + 4 * round_trip
}

impl NodeContext {
    /// Returns how long a request waits for something that may only be stalled: `node-timeout`, and the time to recover from it.
    pub fn stall_timeout(&self) -> Duration {
        stall_timeout(&self.meta.published().state, self.round_trip)
    }

    /// Returns the node's id.
    pub fn node(&self) -> NodeId {
        self.identity.node
    }

    /// Returns true in standalone mode, in which the proxy endpoint is the user's port and stands for one Redis.
    pub fn is_standalone(&self) -> bool {
        self.standalone.is_some()
    }

    /// Returns the partition that holds the keys of standalone mode.
    pub(crate) fn keyspace_partition(&self) -> PartitionId {
        colocated_partition(TenantId::default(), self.engine.partitions.count())
    }

    /// Replaces the topology by which requests are routed.
    pub fn set_topology(&self, topology: Topology) {
        if topology.brings(self.node(), &self.topology.load()) {
            self.config_epoch.store(topology.epochs(), Relaxed);
        }
        self.topology.store(Arc::new(topology));
    }

    /// Returns 64 random bits.
    pub fn random(&self) -> u64 {
        lock(&self.rng).next_u64()
    }

    /// Proposes a change to the cluster metadata, without retrying. The audit log records `actor` as its author.
    ///
    /// # Errors
    /// As [`MetaRaft::propose`].
    pub fn propose<'a>(
        &'a self,
        actor: &'a str,
        action: Action,
    ) -> Pending<'a, Result<CommittedCommand, ProposeError>> {
        Box::pin(async move { self.propose_within(self.propose_limit, actor, action).await })
    }

    /// Like [`NodeContext::propose`], with the given timeout.
    ///
    /// # Errors
    /// As [`MetaRaft::propose`].
    pub fn propose_within<'a>(
        &'a self,
        timeout: Duration,
        actor: &'a str,
        action: Action,
    ) -> Pending<'a, Result<CommittedCommand, ProposeError>> {
        Box::pin(async move {
            let command = MetaCommand { at_ms: self.clock.wall_ms(), actor: actor.to_owned(), action };
            self.meta.propose(&command, timeout).await
        })
    }
}
