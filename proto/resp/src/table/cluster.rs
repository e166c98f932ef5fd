//! The command table entries for CLUSTER and its subcommands, READONLY, READWRITE and ASKING.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Cluster, -2, Group::Cluster, "3.0.0")
        .summary("A container for commands on the cluster")
        .complexity("Depends on the subcommand")
        .subcommands(SUBCOMMANDS),
    CommandSpec::new(CommandId::Readonly, 1, Group::Cluster, "3.0.0")
        .summary("Lets the connection read from replicas")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::Readwrite, 1, Group::Cluster, "3.0.0")
        .summary("Stops the connection from reading from replicas")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::Asking, 1, Group::Cluster, "3.0.0")
        .summary("Has no effect, because Predis never sends ASK redirections")
        .complexity("O(1)")
        .flags(&[Flag::Fast])
        .categories(&[Category::Connection]),
];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ClusterInfo, 2, Group::Cluster, "3.0.0")
        .summary("Reports the cluster's state as the node sees it")
        .complexity("O(1)")
        .flags(&[Flag::Stale])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::ClusterMyid, 2, Group::Cluster, "3.0.0")
        .summary("Returns the node's ID")
        .complexity("O(1)")
        .flags(&[Flag::Stale]),
    CommandSpec::new(CommandId::ClusterSlots, 2, Group::Cluster, "3.0.0")
        .summary("Lists which nodes serve which slots")
        .complexity("O(N), where N is the number of nodes of the cluster")
        .flags(&[Flag::Stale])
        .tips(&["nondeterministic_output"])
        .deprecated("7.0.0", "`CLUSTER SHARDS`"),
    CommandSpec::new(CommandId::ClusterShards, 2, Group::Cluster, "7.0.0")
        .summary("Lists the slots and nodes of every shard")
        .complexity("O(N), where N is the number of nodes of the cluster")
        .flags(&[Flag::Stale])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::ClusterNodes, 2, Group::Cluster, "3.0.0")
        .summary("Lists the cluster's nodes in the format of Redis's nodes.conf")
        .complexity("O(N), where N is the number of nodes of the cluster")
        .flags(&[Flag::Stale])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::ClusterKeyslot, 3, Group::Cluster, "3.0.0")
        .syntax("key")
        .summary("Returns the hash slot of a key")
        .complexity("O(N), where N is the number of bytes of the key")
        .flags(&[Flag::Stale]),
    CommandSpec::new(CommandId::ClusterCountkeysinslot, 3, Group::Cluster, "3.0.0")
        .syntax("slot:integer")
        .summary("Counts the node's keys in a slot")
        .complexity("O(1)")
        .flags(&[Flag::Stale])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::ClusterGetkeysinslot, 4, Group::Cluster, "3.0.0")
        .syntax("slot:integer count:integer")
        .summary("Lists the node's keys in a slot, up to a given number")
        .complexity("O(log(N)), where N is the number of keys requested")
        .flags(&[Flag::Stale])
        .tips(&["nondeterministic_output"])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::ClusterHelp, 2, Group::Cluster, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
