//! The command table entries for the queries by which Sentinel clients find the primary and the replicas.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] =
    &[CommandSpec::new(CommandId::Sentinel, -2, Group::Server, "2.8.4")
        .summary("A container for the queries of Sentinel clients")
        .complexity("Depends on the subcommand")
        .subcommands(SENTINEL)];

/// Redis's Sentinel counts its commands as administrative. These only discover addresses, as CLUSTER SLOTS does, so any user's
/// client may need them.
const fn query(id: CommandId, arity: i32, since: &'static str) -> CommandSpec {
    CommandSpec::new(id, arity, Group::Server, since)
        .complexity("O(N), where N is the number of members")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
}

static SENTINEL: &[CommandSpec] = &[
    query(CommandId::SentinelCkquorum, 3, "2.8.4")
        .syntax("name")
        .summary("Checks that enough members are up for a failover"),
    CommandSpec::new(CommandId::SentinelFailover, -3, Group::Server, "2.8.4")
        .syntax("name [COORDINATED]")
        .summary("Makes a replica the primary, without losing a write")
        .complexity("O(N), where N is the number of members")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Stale])
        .role(Role::Admin),
    query(CommandId::SentinelGetMasterAddrByName, 3, "2.8.4")
        .syntax("name")
        .summary("Returns the address of the primary"),
    query(CommandId::SentinelGetPrimaryAddrByName, 3, "8.0.0")
        .syntax("name")
        .summary("Returns the address of the primary"),
    query(CommandId::SentinelMaster, 3, "2.8.4").syntax("name").summary("Describes the primary"),
    query(CommandId::SentinelMasters, 2, "2.8.4").summary("Describes the primary once for each of its names"),
    query(CommandId::SentinelMyid, 2, "6.2.0").summary("Returns the ID of this member"),
    query(CommandId::SentinelPrimaries, 2, "8.0.0")
        .summary("Describes the primary once for each of its names"),
    query(CommandId::SentinelPrimary, 3, "8.0.0").syntax("name").summary("Describes the primary"),
    query(CommandId::SentinelReplicas, 3, "5.0.0").syntax("name").summary("Describes the replicas"),
    query(CommandId::SentinelSentinels, 3, "2.8.4")
        .syntax("name")
        .summary("Describes the other members as Sentinels"),
    query(CommandId::SentinelSlaves, 3, "2.8.0").syntax("name").summary("Describes the replicas"),
    query(CommandId::SentinelHelp, 2, "6.2.0").summary("Lists the subcommands"),
];
