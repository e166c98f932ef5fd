//! The metadata of a cluster member.
//!
//! It reflects what Raft has committed about the node, not whether the node is reachable right now.

use predis_types::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The weight of a member that has none configured.
pub const DEFAULT_WEIGHT: u32 = 100;

/// A member's advertised addresses, each as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Addresses {
    /// The RESP address, for clients.
    pub resp: String,
    /// The gRPC address, for other nodes and the admin API.
    pub grpc: String,
    /// The HTTP address, for metrics and health checks.
    pub metrics: String,
}

/// Whether a member should hold partitions, as set by an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// The member may hold partitions.
    Active,
    /// The member's partitions are to be moved to other nodes, but it stays in the cluster.
    Draining,
    /// The member's partitions are to be moved to other nodes, and it is then removed from the cluster.
    Leaving,
}

impl fmt::Display for Mode {
    /// `active`, `draining` or `leaving`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mode::Active => "active",
            Mode::Draining => "draining",
            Mode::Leaving => "leaving",
        })
    }
}

/// A member's liveness, as last committed through Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The node has started, and has not been declared dead since.
    Up,
    /// The node has never started, or was declared dead. Only a new [`crate::Action::Boot`] brings it up.
    Down,
}

impl fmt::Display for Status {
    /// `up` or `down`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Status::Up { "up" } else { "down" })
    }
}

/// A node that belongs to the cluster, whether it is up or down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The member's id, which is never reused after it leaves.
    pub id: NodeId,
    /// The member's name, unique among members that are up.
    pub name: String,
    /// The advertised addresses.
    pub addrs: Addresses,
    /// The member's failure zone; empty if none is configured.
    pub zone: String,
    /// The member's region; empty if none is configured.
    pub region: String,
    /// The member's share of the partitions relative to other members: 1 to 10000.
    pub weight: u32,
    /// Whether the member is active, draining or leaving.
    pub mode: Mode,
    /// Whether the member is up or down.
    pub status: Status,
    /// The node's boot counter, which identifies its latest run. It is 0 before the first start.
    pub incarnation: Incarnation,
    /// The newest metadata format version that the node supports, as reported at its latest start or else when it joined.
    pub metadata_version: u32,
    /// When the member joined and was given its id, in milliseconds since the Unix epoch.
    pub joined_at_ms: u64,
    /// When the member last booted or changed its mode, status or weight, in milliseconds since the Unix epoch.
    pub changed_at_ms: u64,
    /// Whether the node has announced a graceful shutdown. The flag stays set until the node starts again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// Whether the node has reported failing disk writes since it last started. The flag stays set while the node is down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_failing: bool,
}

impl Member {
    /// Returns true if the member's committed status is up.
    pub fn is_up(&self) -> bool {
        self.status == Status::Up
    }
}

/// The parameters that a node reports when it joins. The proposer fills in the id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewMember {
    /// The new member's id, which must equal [`crate::ClusterState::next_node_id`].
    pub id: NodeId,
    /// The name: 1 to 64 bytes of letters, digits, `.`, `_`, `-`.
    pub name: String,
    /// The advertised addresses.
    pub addrs: Addresses,
    /// The node's failure zone; empty if none is configured.
    pub zone: String,
    /// The node's region; empty if none is configured.
    pub region: String,
    /// The placement weight, from 1 to 10000. The default is [`DEFAULT_WEIGHT`].
    pub weight: u32,
    /// The newest metadata version that the node supports.
    pub metadata_version: u32,
}

impl NewMember {
    /// Returns the stored form of a member that joins at `at_ms`. Its mode is active, but it counts as down until it first boots.
    pub(crate) fn into_member(self, at_ms: u64) -> Member {
        Member {
            id: self.id,
            name: self.name,
            addrs: self.addrs,
            zone: self.zone,
            region: self.region,
            weight: self.weight,
            mode: Mode::Active,
            status: Status::Down,
            incarnation: Incarnation(0),
            metadata_version: self.metadata_version,
            joined_at_ms: at_ms,
            changed_at_ms: at_ms,
            stopping: false,
            disk_failing: false,
        }
    }
}
