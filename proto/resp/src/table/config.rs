//! The command table entries for CONFIG and its subcommands.

use crate::{CommandId, CommandSpec, Flag, Group, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] =
    &[CommandSpec::new(CommandId::Config, -2, Group::Server, "2.0.0")
        .summary("A container for commands on the configuration")
        .complexity("Depends on the subcommand")
        .role(Role::Operator)
        .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ConfigGet, -3, Group::Server, "2.0.0")
        .syntax("parameter...")
        .summary("Returns the parameters that match patterns")
        .complexity("O(N), where N is the number of parameters requested")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::ConfigSet, -4, Group::Server, "2.0.0")
        .syntax("<parameter value>...")
        .summary("Sets parameters at run time")
        .complexity("O(N), where N is the number of parameters given")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    CommandSpec::new(CommandId::ConfigResetstat, 2, Group::Server, "2.0.0")
        .summary("Resets the statistics")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::ConfigRewrite, 2, Group::Server, "2.8.0")
        .summary("Always fails, because a node does not write its configuration file")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::ConfigHelp, 2, Group::Server, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .role(Role::Operator),
];
