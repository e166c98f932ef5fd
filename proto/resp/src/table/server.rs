//! Commands about the server and the whole key space. Knows nothing of what they do.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Retry, Role};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Info, -1, Group::Server, "1.0.0")
        .summary("Reports the server's state and statistics")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Dangerous])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    CommandSpec::new(CommandId::Dbsize, 1, Group::Server, "1.0.0")
        .summary("Counts the keys")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"]),
    CommandSpec::new(CommandId::Flushall, -1, Group::Server, "1.0.0")
        .summary("Removes every key of every database")
        .complexity("O(N), N being the keys of all databases")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    CommandSpec::new(CommandId::Flushdb, -1, Group::Server, "1.0.0")
        .summary("Removes every key of the chosen database")
        .complexity("O(N), N being the keys of the database")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    CommandSpec::new(CommandId::Time, 1, Group::Server, "2.6.0")
        .summary("Tells the server's time")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::PredisRing, -2, Group::Server, "0.1.0")
        .summary("Shares memory with a program on the node's machine")
        .complexity("O(N), N being its size")
        .flags(&[Flag::Readonly]),
    CommandSpec::new(CommandId::PredisLookup, 5, Group::Server, "0.1.0")
        .summary("Writes the strings of a batch of keys to the connection's ring")
        .complexity("O(N), N being the keys")
        .flags(&[Flag::Readonly]),
    CommandSpec::new(CommandId::Save, 1, Group::Server, "1.0.0")
        .summary("Writes the node's keys to its disk")
        .complexity("O(N), N being the bytes")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::NoAsyncLoading, Flag::NoMulti]),
    CommandSpec::new(CommandId::Bgsave, -1, Group::Server, "1.0.0")
        .summary("Writes the node's keys to its disk, and answers at once")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::NoAsyncLoading]),
    CommandSpec::new(CommandId::Lastsave, 1, Group::Server, "1.0.0")
        .summary("Tells when the node's keys were last written to its disk")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Admin, Category::Dangerous])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Role, 1, Group::Server, "2.8.12")
        .summary("Tells that the node is a primary")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Admin, Category::Dangerous])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Debug, -2, Group::Server, "1.0.0")
        .summary("Has the connection sleep; all else is refused")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::Lolwut, -1, Group::Server, "5.0.0")
        .summary("Tells the version")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast]),
    CommandSpec::new(CommandId::Shutdown, -1, Group::Server, "1.0.0")
        .summary("Is refused: a signal stops a node")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::NoMulti, Flag::AllowBusy, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::Module, -2, Group::Server, "4.0.0")
        .summary("Commands about modules")
        .complexity("Depends on the subcommand")
        .subcommands(MODULE),
    CommandSpec::new(CommandId::Swapdb, 3, Group::Server, "4.0.0")
        .summary("Swaps two databases of a colocated tenant")
        .complexity("O(N), N being the bytes of its keys")
        .retry(Retry::Ambiguous)
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace, Category::Dangerous]),
    CommandSpec::new(CommandId::Waitaof, 4, Group::Generic, "7.2.0")
        .summary("Is refused: there is no append-only file")
        .complexity("O(1)")
        .flags(&[Flag::Blocking])
        .categories(&[Category::Blocking, Category::Connection])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"]),
];

static MODULE: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ModuleList, 2, Group::Server, "4.0.0")
        .summary("Lists the modules, of which there are none")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript]),
    CommandSpec::new(CommandId::ModuleHelp, 2, Group::Server, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
