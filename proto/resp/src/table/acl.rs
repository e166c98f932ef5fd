//! The command table entries for ACL and its subcommands.

use crate::{CommandId, CommandSpec, Flag, Group, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[CommandSpec::new(CommandId::Acl, -2, Group::Server, "6.0.0")
    .summary("A container for commands on users and permissions")
    .complexity("Depends on the subcommand")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::AclCat, -2, Group::Server, "6.0.0")
        .syntax("[category]")
        .summary("Lists the ACL categories, or the commands in one category")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::AclGetuser, 3, Group::Server, "6.0.0")
        .syntax("username")
        .summary("Returns a user's permissions, role and tenant")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclList, 2, Group::Server, "6.0.0")
        .summary("Lists the users and their permissions")
        .complexity("O(N), where N is the number of users")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclLog, -2, Group::Server, "6.0.0")
        .syntax("[count:integer | RESET]")
        .summary("Lists or clears the requests that this node denied")
        .complexity("O(N), where N is the number of entries requested")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclUsers, 2, Group::Server, "6.0.0")
        .summary("Lists the user names")
        .complexity("O(N), where N is the number of users")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclWhoami, 2, Group::Server, "6.0.0")
        .summary("Returns the connection's user name")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::AclSetuser, -3, Group::Server, "6.0.0")
        .syntax("username [rule...]")
        .summary("Creates or modifies a user")
        .complexity("O(1) for each element")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclDeluser, -3, Group::Server, "6.0.0")
        .syntax("username...")
        .summary("Deletes users")
        .complexity("O(1) for each element")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclLoad, 2, Group::Server, "6.0.0")
        .summary("Replaces the users that have no tokens by those of the ACL file")
        .complexity("O(N), where N is the number of users")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclSave, 2, Group::Server, "6.0.0")
        .summary("Writes the users that have no tokens to this node's ACL file")
        .complexity("O(N), where N is the number of users")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclDryrun, -4, Group::Server, "7.0.0")
        .syntax("username command [arg...]")
        .summary("Checks whether a user may execute a command")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::AclGenpass, -2, Group::Server, "6.0.0")
        .syntax("[bits:integer]")
        .summary("Generates a random password")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::AclHelp, 2, Group::Server, "6.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
