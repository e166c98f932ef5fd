//! The command table entries for OBJECT and its subcommands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] =
    &[CommandSpec::new(CommandId::Object, -2, Group::Generic, "2.2.3")
        .summary("A container for commands that inspect values")
        .complexity("Depends on the subcommand")
        .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ObjectEncoding, 3, Group::Generic, "2.2.3")
        .syntax("key")
        .summary("Returns the name of a value's encoding")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace])
        .tips(&["nondeterministic_output"])
        .key(2, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::ObjectRefcount, 3, Group::Generic, "2.2.3")
        .syntax("key")
        .summary("Returns the reference count of a value")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace])
        .tips(&["nondeterministic_output"])
        .key(2, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::ObjectIdletime, 3, Group::Generic, "2.2.3")
        .syntax("key")
        .summary("Returns the seconds since a key was last accessed")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace])
        .tips(&["nondeterministic_output"])
        .key(2, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::ObjectFreq, 3, Group::Generic, "4.0.0")
        .syntax("key")
        .summary("Returns a key's logarithmic access frequency counter")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace])
        .tips(&["nondeterministic_output"])
        .key(2, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::ObjectHelp, 2, Group::Generic, "6.2.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Keyspace]),
];
