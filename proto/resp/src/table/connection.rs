//! The command table entries for commands that manage the connection.

use crate::{Category, CommandId, CommandSpec, Flag, Group};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Ping, -1, Group::Connection, "1.0.0")
        .syntax("[message]")
        .summary("Returns PONG, or the given message")
        .complexity("O(1)")
        .flags(&[Flag::Fast])
        .categories(&[Category::Connection])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    CommandSpec::new(CommandId::Echo, 2, Group::Connection, "1.0.0")
        .syntax("message")
        .summary("Returns the given message")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::Hello, -1, Group::Connection, "6.0.0")
        .syntax("[protover:integer [AUTH <username password>] [SETNAME clientname]]")
        .summary("Selects the protocol version, and optionally authenticates and names the connection")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::NoAuth, Flag::AllowBusy])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::Auth, -2, Group::Connection, "1.0.0")
        .syntax("[username] password")
        .summary("Authenticates the connection")
        .complexity("O(N), where N is the number of passwords of the user")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::NoAuth, Flag::AllowBusy])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::Select, 2, Group::Connection, "1.0.0")
        .syntax("index:integer")
        .summary("Selects the connection's database")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::Quit, -1, Group::Connection, "1.0.0")
        .summary("Closes the connection")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::NoAuth, Flag::AllowBusy])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::Reset, 1, Group::Connection, "6.2.0")
        .summary("Resets the connection to its initial state")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::NoAuth, Flag::AllowBusy])
        .categories(&[Category::Connection]),
];
