//! What operators look at first. Knows nothing of what the commands do.

use crate::{CommandId, CommandSpec, Flag, Group};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Slowlog, -2, Group::Server, "2.2.12")
        .summary("Commands about slow commands")
        .complexity("O(1)")
        .subcommands(SLOWLOG),
    CommandSpec::new(CommandId::Latency, -2, Group::Server, "2.8.13")
        .summary("Commands about spikes of latency")
        .complexity("O(1)")
        .subcommands(LATENCY),
    CommandSpec::new(CommandId::Monitor, 1, Group::Server, "1.0.0")
        .summary("Streams the tenant's commands")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::PredisTrace, 2, Group::Server, "0.1.0")
        .summary("Makes the next command on keys a part of a trace")
        .complexity("O(1)")
        .flags(&[Flag::Fast]),
];

static SLOWLOG: &[CommandSpec] = &[
    CommandSpec::new(CommandId::SlowlogGet, -2, Group::Server, "2.2.12")
        .summary("Lists the latest slow commands")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::SlowlogLen, 2, Group::Server, "2.2.12")
        .summary("Counts them")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::SlowlogReset, 2, Group::Server, "2.2.12")
        .summary("Forgets them")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::SlowlogHelp, 2, Group::Server, "6.2.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];

static LATENCY: &[CommandSpec] = &[
    CommandSpec::new(CommandId::LatencyDoctor, 2, Group::Server, "2.8.13")
        .summary("Describes the spikes in words")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyHistogram, -2, Group::Server, "7.0.0")
        .summary("Gives the distribution of the time of commands")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyHistory, 3, Group::Server, "2.8.13")
        .summary("Lists the spikes of an event")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyLatest, 2, Group::Server, "2.8.13")
        .summary("Gives the last and the worst spike")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyReset, -2, Group::Server, "2.8.13")
        .summary("Forgets the spikes")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::LatencyHelp, 2, Group::Server, "2.8.13")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
