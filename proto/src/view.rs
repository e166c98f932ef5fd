//! A typed view of the admin API: enums for the fields that are strings on the wire, and accessors that return them.
//!
//! The fields stay strings so that releases can talk to each other. A newer node may send a value that this release does
//! not know, so every enum has an `Unknown` variant and parsing never fails. To print or forward a value, use the string
//! field, which keeps the original text.

use crate::admin::{Model, Node, Rollout, StatusReply, Tenant, TopologyView, User, Wait};
use std::fmt;

/// Defines an enum with one variant for each wire value, plus `Unknown`.
macro_rules! wire_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
            /// A value that this release does not know, or an empty field.
            Unknown,
        }

        impl $name {
            /// Every variant except `Unknown`.
            pub const KNOWN: &'static [$name] = &[$($name::$variant),+];

            /// Parses a wire value. Any other text gives `Unknown`.
            pub fn from_wire(text: &str) -> $name {
                match text {
                    $($text => $name::$variant,)+
                    _ => $name::Unknown,
                }
            }

            /// Returns the wire value. `Unknown` gives `"unknown"`, which no node accepts.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)+
                    $name::Unknown => "unknown",
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

wire_enum! {
    /// Whether a node is alive, according to the cluster metadata.
    NodeStatus {
        /// The node has booted and has not been declared down since.
        Up = "up",
        /// The node has stopped, was declared down, or has not booted yet.
        Down = "down",
    }
}

wire_enum! {
    /// Whether the operator wants a node to hold partitions.
    Mode {
        /// The node is assigned partitions.
        Active = "active",
        /// The node's partitions move to other nodes. It stays a member.
        Draining = "draining",
        /// The node's partitions move to other nodes, and then it is removed from the cluster.
        Leaving = "leaving",
    }
}

wire_enum! {
    /// A node's role in the Raft group that replicates the cluster metadata.
    RaftRole {
        /// The voter that currently leads.
        Leader = "leader",
        /// A voter other than the leader.
        Voter = "voter",
        /// A member that receives the log but does not vote.
        Learner = "learner",
    }
}

wire_enum! {
    /// What a user may do. Each role includes the roles before it.
    UserRole {
        /// May read keys.
        ReadOnly = "read_only",
        /// May also write keys.
        ReadWrite = "read_write",
        /// May also inspect the cluster.
        Operator = "operator",
        /// May also change the cluster and manage users.
        Admin = "admin",
    }
}

wire_enum! {
    /// Why partitions without an in-sync replica have no primary yet.
    WaitReason {
        /// They wait for nodes that may still have the data.
        Holder = "holder",
        /// They wait for nodes to load saved keys from disk.
        Loading = "loading",
        /// They wait for an operator's decision, because only out-of-date replicas hold keys of quorum tenants.
        Operator = "operator",
        /// They wait for an operator to recover them from asynchronous replicas in another region.
        Recovery = "recovery",
    }
}

wire_enum! {
    /// The state of a rollout.
    RolloutPhase {
        /// Partitions are moving to the new group, step by step.
        Running = "running",
        /// The rollout holds its current share.
        Paused = "paused",
        /// The rollout is rolling back: partitions are moving to the old group.
        Returning = "returning",
        /// The rollback is complete.
        Returned = "returned",
        /// The new group holds all partitions.
        Done = "done",
    }
}

wire_enum! {
    /// The stage of an eviction model's life cycle.
    ModelStatus {
        /// The model is evaluated in shadow caches only.
        Candidate = "candidate",
        /// The model is in an experiment and evicts for a share of the keys.
        Trial = "trial",
        /// The model evicts for all keys of its tenant.
        Production = "production",
        /// A newer model has replaced it in production.
        Retired = "retired",
        /// The model was rejected as a candidate or during its experiment.
        Refused = "refused",
        /// The model was rolled back from production.
        RolledBack = "rolled_back",
    }
}

wire_enum! {
    /// When a tenant's writes are acknowledged.
    Ack {
        /// As soon as the primary has executed the write.
        Async = "async",
        /// When the write is committed, which means that every in-sync replica has it.
        Quorum = "quorum",
    }
}

wire_enum! {
    /// How a tenant's keys map to partitions.
    Placement {
        /// Each key is stored in the partition of its hash slot.
        Spread = "spread",
        /// All keys are stored in one partition.
        Colocated = "colocated",
    }
}

impl Node {
    /// Returns whether the node is up or down.
    pub fn status(&self) -> NodeStatus {
        NodeStatus::from_wire(&self.status)
    }

    /// Returns true if the node is up.
    pub fn is_up(&self) -> bool {
        self.status() == NodeStatus::Up
    }

    /// Returns true if the node is down. A node with an unknown status is neither up nor down.
    pub fn is_down(&self) -> bool {
        self.status() == NodeStatus::Down
    }

    /// Returns whether the node is active, draining or leaving.
    pub fn mode(&self) -> Mode {
        Mode::from_wire(&self.mode)
    }

    /// Returns the node's Raft role.
    pub fn role(&self) -> RaftRole {
        RaftRole::from_wire(&self.role)
    }

    /// Returns true if the node votes in Raft. The leader is a voter too.
    pub fn is_voter(&self) -> bool {
        matches!(self.role(), RaftRole::Leader | RaftRole::Voter)
    }
}

impl StatusReply {
    /// Iterates over the nodes that are up.
    pub fn up_nodes(&self) -> impl Iterator<Item = &Node> + Clone {
        self.nodes.iter().filter(|node| node.is_up())
    }
}

impl Wait {
    /// Returns why the partitions wait.
    pub fn reason(&self) -> WaitReason {
        WaitReason::from_wire(&self.reason)
    }
}

impl Tenant {
    /// Returns how the tenant's keys map to partitions.
    pub fn placement(&self) -> Placement {
        Placement::from_wire(&self.placement)
    }

    /// Returns when the tenant's writes are acknowledged.
    pub fn ack(&self) -> Ack {
        Ack::from_wire(&self.ack)
    }
}

impl TopologyView {
    /// Returns when the writes of the caller's tenant are acknowledged. A heartbeat gives `Unknown`.
    pub fn ack(&self) -> Ack {
        Ack::from_wire(&self.ack)
    }
}

impl User {
    /// Returns what the user may do.
    pub fn role(&self) -> UserRole {
        UserRole::from_wire(&self.role)
    }
}

impl Model {
    /// Returns the stage of the model's life cycle.
    pub fn status(&self) -> ModelStatus {
        ModelStatus::from_wire(&self.status)
    }
}

impl Rollout {
    /// Returns the state of the rollout.
    pub fn phase(&self) -> RolloutPhase {
        RolloutPhase::from_wire(&self.phase)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_enum_round_trips_its_wire_values_and_tolerates_others() {
        macro_rules! check {
            ($name:ident, $values:literal) => {
                let texts: Vec<String> = $name::KNOWN.iter().map($name::to_string).collect();
                assert_eq!(texts.join(" "), $values);
                for value in $name::KNOWN {
                    assert_eq!($name::from_wire(value.as_str()), *value);
                }
                for text in ["", "unknown", "from_a_newer_release"] {
                    assert_eq!($name::from_wire(text), $name::Unknown);
                }
            };
        }
        check!(NodeStatus, "up down");
        check!(Mode, "active draining leaving");
        check!(RaftRole, "leader voter learner");
        check!(UserRole, "read_only read_write operator admin");
        check!(WaitReason, "holder loading operator recovery");
        check!(RolloutPhase, "running paused returning returned done");
        check!(ModelStatus, "candidate trial production retired refused rolled_back");
        check!(Ack, "async quorum");
        check!(Placement, "spread colocated");
    }

    #[test]
    fn a_node_with_an_unknown_status_is_neither_up_nor_down() {
        let node = |id, status: &str| Node { id, status: status.to_owned(), ..Node::default() };
        let nodes = vec![node(1, "up"), node(2, "down"), node(3, "suspect")];
        let states: Vec<_> = nodes.iter().map(|node| (node.is_up(), node.is_down())).collect();
        assert_eq!(states, [(true, false), (false, true), (false, false)]);
        let status = StatusReply { nodes, ..StatusReply::default() };
        assert_eq!(status.up_nodes().map(|node| node.id).collect::<Vec<_>>(), [1]);
    }

    #[test]
    fn the_leader_is_a_voter() {
        let is_voter = |role: &str| Node { role: role.to_owned(), ..Node::default() }.is_voter();
        assert_eq!(["leader", "voter", "learner", "witness"].map(is_voter), [true, true, false, false]);
    }

    #[test]
    fn each_accessor_reads_its_own_field() {
        assert_eq!(Node { mode: "leaving".into(), ..Node::default() }.mode(), Mode::Leaving);
        assert_eq!(Wait { reason: "loading".into(), ..Wait::default() }.reason(), WaitReason::Loading);
        let tenant = Tenant { placement: "colocated".into(), ack: "quorum".into(), ..Tenant::default() };
        assert_eq!((tenant.placement(), tenant.ack()), (Placement::Colocated, Ack::Quorum));
        assert_eq!(TopologyView { ack: "async".into(), ..TopologyView::default() }.ack(), Ack::Async);
        assert_eq!(User { role: "read_only".into(), ..User::default() }.role(), UserRole::ReadOnly);
        assert_eq!(Model { status: "trial".into(), ..Model::default() }.status(), ModelStatus::Trial);
        assert_eq!(Rollout { phase: "paused".into(), ..Rollout::default() }.phase(), RolloutPhase::Paused);
    }
}
