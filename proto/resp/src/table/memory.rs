//! The command table entries for MEMORY and its subcommands.

use crate::{CommandId, CommandSpec, Flag, Group, KeyFlag};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] =
    &[CommandSpec::new(CommandId::Memory, -2, Group::Server, "4.0.0")
        .summary("A container for commands on memory usage")
        .complexity("Depends on the subcommand")
        .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::MemoryUsage, -3, Group::Server, "4.0.0")
        .syntax("key [SAMPLES count:integer]")
        .summary("Estimates the memory usage of a key")
        .complexity("O(N), where N is the number of samples taken")
        .flags(&[Flag::Readonly])
        .key(2, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::MemoryStats, 2, Group::Server, "4.0.0")
        .summary("Reports the tenant's memory usage on this node")
        .complexity("O(1)"),
    CommandSpec::new(CommandId::MemoryHelp, 2, Group::Server, "4.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
