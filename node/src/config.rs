//! A node's startup configuration: addresses, location, memory limits and timeouts.
//!
//! The caller has already merged the file, the environment and the flags. Settings on which all nodes must agree are in the
//! cluster metadata instead.

pub use predis_meta::{Ack, TenantPlacement, limits::MAX_WEIGHT};
pub use predis_settings::{MAX_ROUND_TRIP_MS, MIN_QUERY_BUFFER_BYTES};

pub use predis_server::standalone::{
    BindAddress, LogLevel, Password, SaveRule, Settings, Standalone, StandaloneConfig, TlsAuthClients,
    TlsSettings,
};
pub use predis_server::tunables::{ClientMemoryLimit, DEFAULT_QUERY_BUFFER_BYTES};

use crate::{links, tls::TlsConfig};
use predis_leader::damping::Damping;
use predis_meta::ClusterState;
use predis_raft::Timing;
use predis_replica::{LeaseConfig, StreamConfig, SwitchoverConfig};
pub use predis_rollout::DEFAULT_GROUP;
use predis_server::tunables::Tunables;
use predis_types::{PartitionCount, TenantId};
use std::time::Duration;

/// The number of round trips that are added to the lease duration, so that a lease survives one lost renewal on a slow link.
const LEASE_ROUND_TRIPS: u64 = 8;

/// How a node becomes a member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// Creates a cluster, unless the data directory already belongs to one.
    Bootstrap(BootstrapConfig),
    /// Joins the cluster at these gRPC addresses, unless the node is already a member.
    Join(Vec<String>),
    /// Joins if a cluster member replies at one of these addresses, and otherwise creates a cluster.
    JoinOrBootstrap(Vec<String>, BootstrapConfig),
    /// Resumes the membership that the data directory records.
    Resume,
}

/// The addresses that a node advertises, where they differ from those that it listens on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertise {
    /// The host, for all ports.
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
    /// The node's rollout group. Only a rollout moves partitions from the serving group to another.
    pub group: String,
    /// The failure zone, or empty.
    pub zone: String,
    /// The region, or empty.
    pub region: String,
    /// The node's relative share of the partitions. The default is 100.
    pub weight: u32,
    /// The memory limit for keys, or `None` for no limit.
    pub memory_bytes: Option<u64>,
    /// The part of the keys' memory that may be host memory, on a node with a device. `None` means no separate limit.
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
    /// The configuration of standalone mode, if the node runs in it. The user's port then takes the place of `proxy_listen`,
    /// and `listen` is the internal port through which members forward commands.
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

/// The timeouts and related constants of the control plane, which must be consistent with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Raft's heartbeat interval and timeouts.
    pub raft: Timing,
    /// The lease duration and the renewal interval.
    pub lease: LeaseConfig,
    /// How long one attempt at a metadata proposal may take.
    pub propose: Duration,
    /// How often the leader's supervisor checks the cluster.
    pub supervise: Duration,
    /// How long a member may be down before another one votes in its place.
    pub replace_voter: Duration,
    /// The longest round trip between members that the timeouts allow for, beyond about a millisecond.
    pub round_trip: Duration,
    /// The timeouts of switchovers.
    pub switchover: SwitchoverConfig,
    /// The timeouts and buffer limits of replication.
    pub stream: StreamConfig,
    /// How long members that fail repeatedly are quarantined.
    pub damping: Damping,
    /// The number of Raft log entries between two snapshots.
    pub snapshot_every: u64,
}

impl Profile {
    /// Returns the profile for members within about a millisecond of each other.
    pub fn lan() -> Profile {
        Profile {
            raft: Timing::LAN,
            lease: LeaseConfig::default(),
            propose: Duration::from_secs(2),
            supervise: Duration::from_millis(50),
            replace_voter: Duration::from_secs(10),
            round_trip: Duration::ZERO,
            switchover: SwitchoverConfig::default(),
            stream: StreamConfig::default(),
            damping: Damping::default(),
            snapshot_every: 1000,
        }
    }

    /// Extends the timeouts for round trips that take up to `round_trip` longer. A node passes the `round-trip-ms` that it
    /// knows at startup, so it uses less than the cluster's value if that is raised later.
    #[must_use]
    pub fn with_round_trip(mut self, round_trip: Duration) -> Profile {
        let us = round_trip.as_micros() as u64;
        // A heartbeat may have to connect first. The heartbeat interval stays the same, so that members which still have
        // shorter timeouts can follow this one during a rolling restart.
        self.raft.reply_timeout += 2 * round_trip;
        // Votes take longer too, so the election timeouts must be spread more widely to avoid split votes.
        self.raft.election_min += 2 * round_trip;
        self.raft.election_max += 3 * round_trip;
        self.raft.connect += 4 * round_trip;
        // A renewal takes one round trip to the leader, where it waits for the rest of one ReadIndex round and all of the next.
        self.lease.renew_every_us += 3 * us;
        self.lease.lease_us += LEASE_ROUND_TRIPS * us;
        self.propose += 20 * round_trip;
        self.round_trip += round_trip;
        self.switchover.hold_us += 2 * us;
        self.switchover.retry_us += 2 * us;
        self.stream.ack_timeout_us += 4 * us;
        self.stream.retry_us += 2 * us;
        self
    }

    /// Returns the lease duration in microseconds for `round_trip` or this profile's round trip, whichever is longer.
    pub fn longest_lease_us(&self, round_trip: Duration) -> u64 {
        let more_us = round_trip.saturating_sub(self.round_trip).as_micros() as u64;
        self.lease.lease_us + LEASE_ROUND_TRIPS * more_us
    }

    /// Returns how long a member must go without hearing from a leader to conclude that there is none. By then, an election
    /// would have finished, and every lease has expired.
    pub fn leaderless_timeout(&self) -> Duration {
        2 * (self.raft.election_max + Duration::from_micros(self.lease.lease_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_grow_with_the_round_trip_and_keep_their_order() {
        let lan = Profile::lan();
        assert_eq!(lan.with_round_trip(Duration::ZERO), lan);
        for ms in [1, 50, 200, MAX_ROUND_TRIP_MS.into()] {
            let round_trip = Duration::from_millis(ms);
            let far = lan.with_round_trip(round_trip);
            let Profile { raft, lease, .. } = far;
            assert!(
                raft.reply_timeout > 2 * round_trip
                    && raft.reply_timeout + round_trip / 2 < raft.election_min,
                "{ms} ms"
            );
            assert!(raft.heartbeat < lan.raft.election_min, "members with shorter timeouts can follow");
            assert_eq!(lan.longest_lease_us(round_trip), lease.lease_us);
            assert_eq!(far.longest_lease_us(Duration::ZERO), lease.lease_us);
            assert!(raft.election_min < raft.election_max);
            // One renewal may be lost.
            let renewed_us = 2 * lease.renew_every_us + 2 * round_trip.as_micros() as u64;
            assert!(renewed_us < lease.lease_us, "{ms} ms");
        }
    }
}
