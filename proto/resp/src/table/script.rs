//! Scripts and functions. Knows nothing of what they do.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Movable, Retry, Role};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Eval, -3, Group::Scripting, "2.6.0")
        .summary("Runs a Lua script")
        .complexity("Depends on the script")
        .flags(&[Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2))
        .retry(Retry::Ambiguous)
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Evalsha, -3, Group::Scripting, "2.6.0")
        .summary("Runs a loaded script")
        .complexity("Depends on the script")
        .flags(&[Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2))
        .retry(Retry::Ambiguous)
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::EvalRo, -3, Group::Scripting, "7.0.0")
        .summary("Runs a Lua script that may not write")
        .complexity("Depends on the script")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2)),
    CommandSpec::new(CommandId::EvalshaRo, -3, Group::Scripting, "7.0.0")
        .summary("Runs a loaded script that may not write")
        .complexity("Depends on the script")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2)),
    CommandSpec::new(CommandId::Fcall, -3, Group::Scripting, "7.0.0")
        .summary("Runs a function")
        .complexity("Depends on the script")
        .flags(&[Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2))
        .retry(Retry::Ambiguous)
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::FcallRo, -3, Group::Scripting, "7.0.0")
        .summary("Runs a function that may not write")
        .complexity("Depends on the script")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::Stale, Flag::SkipMonitor, Flag::NoMandatoryKeys])
        .categories(&[Category::Scripting])
        .movable(Movable::Counted(2)),
    CommandSpec::new(CommandId::Script, -2, Group::Scripting, "2.6.0")
        .summary("Commands about loaded scripts")
        .complexity("Depends on the subcommand")
        .subcommands(SCRIPT),
    CommandSpec::new(CommandId::Function, -2, Group::Scripting, "7.0.0")
        .summary("Commands about libraries of functions")
        .complexity("Depends on the subcommand")
        .subcommands(FUNCTION),
];

static SCRIPT: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ScriptExists, -3, Group::Scripting, "2.6.0")
        .summary("Says which scripts are loaded")
        .complexity("O(1) for each element")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:agg_logical_and"])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::ScriptFlush, -2, Group::Scripting, "2.6.0")
        .summary("Forgets all scripts")
        .complexity("O(N)")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::ScriptKill, 2, Group::Scripting, "2.6.0")
        .summary("Ends the scripts that run long and have not written")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::AllowBusy])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::ScriptLoad, 3, Group::Scripting, "2.6.0")
        .summary("Loads a script on all nodes")
        .complexity("O(N), N being the bytes")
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
        .summary("Removes a library")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Noscript])
        .categories(&[Category::Scripting])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::FunctionDump, 2, Group::Scripting, "7.0.0")
        .summary("Answers all libraries as one payload")
        .complexity("O(N), N being the bytes")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::FunctionFlush, -2, Group::Scripting, "7.0.0")
        .summary("Removes all libraries")
        .complexity("O(N)")
        .flags(&[Flag::Write, Flag::Noscript])
        .categories(&[Category::Scripting]),
    CommandSpec::new(CommandId::FunctionKill, 2, Group::Scripting, "7.0.0")
        .summary("Ends the functions that run long and have not written")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::AllowBusy])
        .categories(&[Category::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::FunctionList, -2, Group::Scripting, "7.0.0")
        .summary("Describes the libraries")
        .complexity("O(N)")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Scripting])
        .tips(&["nondeterministic_output_order"])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::FunctionLoad, -3, Group::Scripting, "7.0.0")
        .summary("Loads a library on all nodes")
        .complexity("O(N), N being the bytes")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Noscript])
        .categories(&[Category::Scripting])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::FunctionRestore, -3, Group::Scripting, "7.0.0")
        .summary("Loads the libraries of a payload")
        .complexity("O(N), N being the bytes")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Noscript])
        .categories(&[Category::Scripting])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::FunctionStats, 2, Group::Scripting, "7.0.0")
        .summary("Tells which function runs, and how many there are")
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
