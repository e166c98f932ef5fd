//! A node's startup configuration: addresses, location, memory limits and timeouts.
//!
//! The caller has already merged the file, the environment and the flags. Settings on which all nodes must agree are in the
//! cluster metadata instead.

pub use predis_meta::{Ack, TenantPlacement, limits::MAX_WEIGHT};
pub use predis_settings::{MAX_ROUND_TRIP_MS, MIN_QUERY_BUFFER_BYTES};

pub use predis_server::AccessConfig;
pub use predis_server::standalone::{
    BindAddress, LogLevel, Password, SaveRule, Settings, Standalone, StandaloneConfig, TlsAuthClients,
    TlsSettings,
};
pub use predis_server::tunables::{ClientMemoryLimit, DEFAULT_QUERY_BUFFER_BYTES};

use predis_cluster::{Profile, links};
use predis_meta::ClusterState;
pub use predis_rollout::DEFAULT_GROUP;
use predis_server::tunables::Tunables;
use predis_tls::TlsConfig;
use predis_types::{PartitionCount, TenantId};

/// How a node becomes a member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// Creates a cluster, unless the data directory already belongs to one.
    Bootstrap(BootstrapConfig),
    /// Joins the cluster at these gRPC addresses, unless the node is already a member.
    Join(Vec<String>),
    /// Joins if a cluster member replies at one of these addresses, and creates a cluster if all reply that they are empty.
    JoinOrBootstrap(Vec<String>, BootstrapConfig),
    /// Resumes the membership that the data directory records.
    Resume,
}

/// The addresses that a node advertises, where they differ from those that it listens on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertise {
    /// The host name or IP address to advertise for all ports.
    pub host: Option<String>,
    /// The RESP host and port for clients. Other members use `host` instead, if that is set.
    pub resp: Option<String>,
    /// The gRPC host and port for members and operators.
    pub grpc: Option<String>,
    /// The HTTP host and port for metrics scrapers.
    pub metrics: Option<String>,
}

/// The parameters with which a cluster is bootstrapped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapConfig {
    /// The number of partitions into which the hash slots are divided.
    pub partitions: PartitionCount,
    /// How many replicas a partition should have, its primary included.
    pub copies: u8,
    /// The eviction policy of the default tenant.
    pub policy: String,
    /// The default tenant's acknowledgement mode.
    pub ack: Ack,
    /// Whether the default tenant's keys are spread over all partitions or colocated in one.
    pub placement: TenantPlacement,
    /// The longest round trip between members that timeouts allow for, in milliseconds, up to [`MAX_ROUND_TRIP_MS`]. It is 0 on
    /// a local network. Failure detection depends on it.
    pub round_trip_ms: u32,
    /// The token digest of the user `admin`, in the format of [`predis_types::TokenDigest`]. If it is set, the cluster starts
    /// with that user and requires authentication. Otherwise it starts without users or authentication.
    pub admin: Option<String>,
}

impl Default for BootstrapConfig {
    fn default() -> Self {
        BootstrapConfig {
            partitions: PartitionCount::default(),
            copies: 2,
            policy: "learned".to_owned(),
            ack: Ack::Async,
            placement: TenantPlacement::Spread,
            round_trip_ms: 0,
            admin: None,
        }
    }
}

impl BootstrapConfig {
    /// Returns a cluster's current values of these parameters, except `admin`. Returns `None` before the bootstrap.
    pub fn from_metadata(state: &ClusterState) -> Option<BootstrapConfig> {
        let info = state.cluster()?;
        let tenant = state.tenants().get(&TenantId::default())?;
        Some(BootstrapConfig {
            partitions: info.partitions,
            copies: info.copies,
            policy: tenant.settings.policy.clone(),
            ack: tenant.settings.ack,
            placement: tenant.placement,
            round_trip_ms: links::configured_ms(state),
            admin: None,
        })
    }
}

/// The complete configuration of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The node's name, which is unique among the members that are up.
    pub name: String,
    /// The abbreviated commit from which the program was built, if it is known.
    pub commit: Option<&'static str>,
    /// The listen address of the cluster port (RESP).
    pub listen: String,
    /// The listen address of the proxy endpoint, for clients without cluster support. `None` disables it.
    pub proxy_listen: Option<String>,
    /// The listen address for gRPC.
    pub grpc: String,
    /// The listen address for metrics and health checks.
    pub metrics: String,
    /// The advertised addresses, where they differ from the listen addresses.
    pub advertise: Advertise,
    /// The node's group, such as `blue` or `green`. One group holds the partitions, and only a rollout moves them to another.
    pub group: String,
    /// The failure zone, or empty.
    pub zone: String,
    /// The region, or empty.
    pub region: String,
    /// The node's relative share of the partitions. The default is 100.
    pub weight: u32,
    /// The memory limit for keys, or `None` for no limit.
    pub memory_bytes: Option<u64>,
    /// How much host memory the keys may use on a node with a GPU. `None` means no separate limit.
    pub host_memory_bytes: Option<u64>,
    /// The node's certificates. `None` disables TLS.
    pub tls: Option<TlsConfig>,
    /// How the node becomes a member.
    pub start: Start,
    /// The maximum number of client connections.
    pub max_clients: usize,
    /// The idle time in seconds after which a client connection is closed. 0 disables the timeout.
    pub timeout_s: u64,
    /// How many bytes a client may send ahead of the replies that it reads. The minimum is [`MIN_QUERY_BUFFER_BYTES`].
    pub query_buffer_bytes: usize,
    /// The limit on the buffers of all clients together.
    pub client_memory_limit: ClientMemoryLimit,
    /// Whether the node insists on authentication, because other machines can reach it and `--insecure` was not given.
    pub exposed: bool,
    /// The configured users, the renamed commands and the internal token.
    pub access: AccessConfig,
    /// The configuration of standalone mode, if the node runs in it. Its client port then takes the place of `proxy_listen`, and
    /// `listen` is the internal port through which members forward commands.
    pub standalone: Option<StandaloneConfig>,
    /// The timeouts of elections, leases and replication.
    pub profile: Profile,
}

impl NodeConfig {
    /// Returns the initial values of the settings that can change at run time.
    pub fn tunables(&self) -> Tunables {
        let tunables = Tunables::new(self.memory_bytes, self.max_clients, self.timeout_s);
        tunables.set_host_memory_bytes(self.host_memory_bytes);
        tunables.set_query_buffer_bytes(self.query_buffer_bytes);
        tunables.set_client_memory_limit(self.client_memory_limit);
        tunables
    }
}
