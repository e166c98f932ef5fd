//! The command table entries for scripts and functions.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Movable, Retry, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Eval, -3, Group::Scripting, "2.6.0")
        .syntax("script numkeys:integer [key...] [arg...]")
        .summary("Runs a Lua script")
        .complexity("Depends on the script")
        .flags(&[Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2))
        .retry(Retry::Ambiguous)
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Evalsha, -3, Group::Scripting, "2.6.0")
        .syntax("sha1 numkeys:integer [key...] [arg...]")
        .summary("Runs a cached Lua script by its SHA-1 digest")
        .complexity("Depends on the script")
        .flags(&[Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2))
        .retry(Retry::Ambiguous)
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::EvalRo, -3, Group::Scripting, "7.0.0")
        .syntax("script numkeys:integer [key...] [arg...]")
        .summary("Runs a read-only Lua script")
        .complexity("Depends on the script")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2)),
    CommandSpec::new(CommandId::EvalshaRo, -3, Group::Scripting, "7.0.0")
        .syntax("sha1 numkeys:integer [key...] [arg...]")
        .summary("Runs a cached read-only Lua script by its SHA-1 digest")
        .complexity("Depends on the script")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2)),
    CommandSpec::new(CommandId::Fcall, -3, Group::Scripting, "7.0.0")
        .syntax("function numkeys:integer [key...] [arg...]")
        .summary("Runs a function")
        .complexity("Depends on the script")
        .flags(&[Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2))
        .retry(Retry::Ambiguous)
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::FcallRo, -3, Group::Scripting, "7.0.0")
        .syntax("function numkeys:integer [key...] [arg...]")
        .summary("Runs a read-only function")
        .complexity("Depends on the script")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2)),
    CommandSpec::new(CommandId::Script, -2, Group::Scripting, "2.6.0")
        .summary("A container for commands on the script cache")
        .complexity("Depends on the subcommand")
        .subcommands(SCRIPT),
    CommandSpec::new(CommandId::Function, -2, Group::Scripting, "7.0.0")
        .summary("A container for commands on function libraries")
        .complexity("Depends on the subcommand")
        .subcommands(FUNCTION),
];

static SCRIPT: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ScriptExists, -3, Group::Scripting, "2.6.0")
        .syntax("sha1...")
        .summary("Checks whether scripts are in the script cache")
        .complexity("O(1) for each element")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:agg_logical_and"])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::ScriptFlush, -2, Group::Scripting, "2.6.0")
        .syntax("[ASYNC | SYNC]")
        .summary("Removes the tenant's scripts from the script cache of all nodes")
        .complexity("O(N)")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::ScriptKill, 2, Group::Scripting, "2.6.0")
        .summary("Terminates long-running scripts that have not written")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::AllowBusy])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::ScriptLoad, 3, Group::Scripting, "2.6.0")
        .syntax("script")
        .summary("Loads a script on all nodes")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Noscript, Flag::Stale])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::ScriptHelp, 2, Group::Scripting, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Scripting]),
];

static FUNCTION: &[CommandSpec] = &[
    CommandSpec::new(CommandId::FunctionDelete, 3, Group::Scripting, "7.0.0")
        .syntax("library-name")
        .summary("Deletes a library")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Noscript])
        .categories(&[Category::Scripting])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::FunctionDump, 2, Group::Scripting, "7.0.0")
        .summary("Serializes all libraries into one payload")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::FunctionFlush, -2, Group::Scripting, "7.0.0")
        .syntax("[ASYNC | SYNC]")
        .summary("Deletes all libraries")
        .complexity("O(N)")
        .flags(&[Flag::Write, Flag::Noscript])
        .categories(&[Category::Scripting]),
    CommandSpec::new(CommandId::FunctionKill, 2, Group::Scripting, "7.0.0")
        .summary("Terminates long-running functions that have not written")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::AllowBusy])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::FunctionList, -2, Group::Scripting, "7.0.0")
        .syntax("[LIBRARYNAME library-name-pattern] [WITHCODE]")
        .summary("Lists the libraries and their functions")
        .complexity("O(N)")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .tips(&["nondeterministic_output_order"])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::FunctionLoad, -3, Group::Scripting, "7.0.0")
        .syntax("[REPLACE] function-code")
        .summary("Loads a library on all nodes")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Noscript])
        .categories(&[Category::Scripting])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::FunctionRestore, -3, Group::Scripting, "7.0.0")
        .syntax("serialized-value [FLUSH | APPEND | REPLACE]")
        .summary("Restores libraries from a FUNCTION DUMP payload")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Noscript])
        .categories(&[Category::Scripting])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::FunctionStats, 2, Group::Scripting, "7.0.0")
        .summary("Reports the running function and the numbers of libraries and functions")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::AllowBusy])
        .categories(&[Category::Scripting])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::FunctionHelp, 2, Group::Scripting, "7.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Scripting]),
];
