//! The command table entries for CLIENT and its subcommands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] =
    &[CommandSpec::new(CommandId::Client, -2, Group::Connection, "2.4.0")
        .summary("A container for commands on client connections")
        .complexity("Depends on the subcommand")
        .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ClientId, 2, Group::Connection, "5.0.0")
        .summary("Returns the connection's ID")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientInfo, 2, Group::Connection, "6.2.0")
        .summary("Describes the connection")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::ClientList, -2, Group::Connection, "2.4.0")
        .syntax("[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id:integer...]")
        .summary("Lists the open connections")
        .complexity("O(N), where N is the number of open connections")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::ClientSetname, 3, Group::Connection, "2.6.9")
        .syntax("connection-name")
        .summary("Sets the connection's name")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientGetname, 2, Group::Connection, "2.6.9")
        .summary("Returns the connection's name")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientSetinfo, 4, Group::Connection, "7.2.0")
        .syntax("<LIB-NAME libname | LIB-VER libver>")
        .summary("Records the client library's name or version")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    CommandSpec::new(CommandId::ClientNoEvict, 3, Group::Connection, "7.0.0")
        .syntax("<ON | OFF>")
        .summary("Sets whether the connection is exempt from client eviction")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientNoTouch, 3, Group::Connection, "7.2.0")
        .syntax("<ON | OFF>")
        .summary("Sets whether the connection's reads count as key accesses for eviction")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientKill, -3, Group::Connection, "2.4.0")
        .syntax(
            "<ip-port | <ID client-id:integer | TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB> | USER \
             username | ADDR ip-port | LADDR ip-port | SKIPME <YES | NO> | MAXAGE seconds:integer>...>",
        )
        .summary("Closes the connections that match an address or filters")
        .complexity("O(N), where N is the number of open connections")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::ClientCaching, 3, Group::Connection, "6.0.0")
        .syntax("<YES | NO>")
        .summary("Sets whether the keys of the next command are tracked")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientGetredir, 2, Group::Connection, "6.0.0")
        .summary("Returns the ID of the connection that receives this connection's invalidation messages")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientTracking, -3, Group::Connection, "6.0.0")
        .syntax(
            "<ON | OFF> [REDIRECT client-id:integer] [<PREFIX prefix>...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
        )
        .summary("Turns invalidation messages for client-side caching on or off")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientTrackinginfo, 2, Group::Connection, "6.2.0")
        .summary("Returns the connection's tracking settings")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientPause, -3, Group::Connection, "3.0.0")
        .syntax("timeout:integer [WRITE | ALL]")
        .summary("Suspends the tenant's commands on this node for a given time")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientUnpause, 2, Group::Connection, "6.2.0")
        .summary("Resumes the commands that CLIENT PAUSE suspended")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientReply, 3, Group::Connection, "3.2.0")
        .syntax("<ON | OFF | SKIP>")
        .summary("Turns the connection's replies off or on")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientUnblock, -3, Group::Connection, "5.0.0")
        .syntax("client-id:integer [TIMEOUT | ERROR]")
        .summary("Unblocks a connection that is waiting in a blocking command")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
    CommandSpec::new(CommandId::ClientHelp, 2, Group::Connection, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Connection]),
];
