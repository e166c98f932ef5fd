//! The command table entries for diagnostic commands: SLOWLOG, LATENCY, MONITOR and PREDIS.TRACE.

use crate::{CommandId, CommandSpec, Flag, Group};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Slowlog, -2, Group::Server, "2.2.12")
        .summary("A container for commands on the slow log")
        .complexity("O(1)")
        .subcommands(SLOWLOG),
    CommandSpec::new(CommandId::Latency, -2, Group::Server, "2.8.13")
        .summary("A container for commands on latency measurements")
        .complexity("O(1)")
        .subcommands(LATENCY),
    CommandSpec::new(CommandId::Monitor, 1, Group::Server, "1.0.0")
        .summary("Streams the commands that the tenant executes on this node")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::PredisTrace, 2, Group::Server, "0.1.0")
        .syntax("traceparent")
        .summary("Attaches a W3C trace context to the next command on keys")
        .complexity("O(1)")
        .flags(&[Flag::Fast]),
];

static SLOWLOG: &[CommandSpec] = &[
    CommandSpec::new(CommandId::SlowlogGet, -2, Group::Server, "2.2.12")
        .syntax("[count:integer]")
        .summary("Returns the latest entries of the slow log")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::SlowlogLen, 2, Group::Server, "2.2.12")
        .summary("Counts the entries of the slow log")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::SlowlogReset, 2, Group::Server, "2.2.12")
        .summary("Clears the slow log")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::SlowlogHelp, 2, Group::Server, "6.2.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];

static LATENCY: &[CommandSpec] = &[
    CommandSpec::new(CommandId::LatencyDoctor, 2, Group::Server, "2.8.13")
        .summary("Returns a human-readable summary of the latency spikes")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyHistogram, -2, Group::Server, "7.0.0")
        .syntax("[command...]")
        .summary("Returns the cumulative latency distribution of commands")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyHistory, 3, Group::Server, "2.8.13")
        .syntax("event")
        .summary("Lists the latency spikes of an event")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyLatest, 2, Group::Server, "2.8.13")
        .summary("Returns the latest and the worst latency spike")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyReset, -2, Group::Server, "2.8.13")
        .syntax("[event...]")
        .summary("Clears the recorded latency spikes")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyHelp, 2, Group::Server, "2.8.13")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
