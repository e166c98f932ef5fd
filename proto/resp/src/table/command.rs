//! The command table entries for COMMAND and its subcommands.

use crate::{Category, CommandId, CommandSpec, Flag, Group};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] =
    &[CommandSpec::new(CommandId::Command, -1, Group::Server, "2.8.13")
        .summary("Describes every command")
        .complexity("O(N), where N is the number of commands")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .tips(&["nondeterministic_output_order"])
        .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::CommandCount, 2, Group::Server, "2.8.13")
        .summary("Counts the commands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::CommandInfo, -2, Group::Server, "2.8.13")
        .syntax("[command-name...]")
        .summary("Describes the named commands, or all commands")
        .complexity("O(N), where N is the number of commands requested")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::CommandDocs, -2, Group::Server, "7.0.0")
        .syntax("[command-name...]")
        .summary("Returns the documentation of the named commands, or of all commands")
        .complexity("O(N), where N is the number of commands requested")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::CommandGetkeys, -3, Group::Server, "2.8.13")
        .syntax("command [arg...]")
        .summary("Extracts the keys from a command and its arguments")
        .complexity("O(N), where N is the number of arguments of the command")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::CommandGetkeysandflags, -3, Group::Server, "7.0.0")
        .syntax("command [arg...]")
        .summary("Extracts the keys and their access flags from a command and its arguments")
        .complexity("O(N), where N is the number of arguments of the command")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::CommandList, -2, Group::Server, "7.0.0")
        .syntax("[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]")
        .summary("Lists the command names")
        .complexity("O(N), where N is the number of commands")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::CommandHelp, 2, Group::Server, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
];
