//! The command table entries for stream commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Xadd, -5, Group::Stream, "5.0.0")
        .summary("Appends an entry to a stream")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xlen, 2, Group::Stream, "5.0.0")
        .summary("Counts the entries of a stream")
        .complexity("O(log N)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Xrange, -4, Group::Stream, "5.0.0")
        .summary("Returns the entries in an ID range")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Xrevrange, -4, Group::Stream, "5.0.0")
        .summary("Returns the entries in an ID range, in descending order")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Xdel, -3, Group::Stream, "5.0.0")
        .summary("Deletes entries from a stream")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Xtrim, -4, Group::Stream, "5.0.0")
        .summary("Deletes the oldest entries of a stream")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Xsetid, -3, Group::Stream, "5.0.0")
        .summary("Sets a stream's last ID and counters")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Xread, -4, Group::Stream, "5.0.0")
        .summary("Returns the entries after an ID, optionally blocking until there are some")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Blocking])
        .categories(&[Category::Stream, Category::Blocking])
        .movable(Movable::Streams),
    CommandSpec::new(CommandId::Xreadgroup, -7, Group::Stream, "5.0.0")
        .summary("Delivers entries to a consumer in a group, optionally blocking until there are some")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Blocking])
        .categories(&[Category::Stream, Category::Blocking])
        .movable(Movable::Streams)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xack, -4, Group::Stream, "5.0.0")
        .summary("Acknowledges delivered entries")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Xpending, -3, Group::Stream, "5.0.0")
        .summary("Describes the entries that were delivered but not acknowledged")
        .complexity("O(N)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Xclaim, -6, Group::Stream, "5.0.0")
        .summary("Transfers pending entries to a consumer")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xautoclaim, -6, Group::Stream, "6.2.0")
        .summary("Transfers the pending entries that have been idle for a given time to a consumer")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xgroup, -2, Group::Stream, "5.0.0")
        .summary("A container for commands on consumer groups")
        .complexity("Depends on the subcommand")
        .subcommands(XGROUP),
    CommandSpec::new(CommandId::Xinfo, -2, Group::Stream, "5.0.0")
        .summary("A container for commands that inspect streams")
        .complexity("Depends on the subcommand")
        .subcommands(XINFO),
];

static XGROUP: &[CommandSpec] = &[
    CommandSpec::new(CommandId::XgroupCreate, -5, Group::Stream, "5.0.0")
        .summary("Creates a consumer group")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::XgroupCreateconsumer, 5, Group::Stream, "6.2.0")
        .summary("Creates a consumer in a group")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Insert]),
    CommandSpec::new(CommandId::XgroupDelconsumer, 5, Group::Stream, "5.0.0")
        .summary("Deletes a consumer and its pending entries")
        .complexity("O(N)")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::XgroupDestroy, 4, Group::Stream, "5.0.0")
        .summary("Deletes a consumer group")
        .complexity("O(N)")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::XgroupSetid, -5, Group::Stream, "5.0.0")
        .summary("Sets a consumer group's last delivered ID")
        .complexity("O(log N)")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::XgroupHelp, 2, Group::Stream, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Stream]),
];

static XINFO: &[CommandSpec] = &[
    CommandSpec::new(CommandId::XinfoConsumers, 4, Group::Stream, "5.0.0")
        .summary("Describes the consumers of a group")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::XinfoGroups, 3, Group::Stream, "5.0.0")
        .summary("Describes the groups of a stream")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::XinfoStream, -3, Group::Stream, "5.0.0")
        .summary("Describes a stream")
        .complexity("O(log N)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::XinfoHelp, 2, Group::Stream, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Stream]),
];
