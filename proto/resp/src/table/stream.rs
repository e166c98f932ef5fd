//! Commands on streams. Knows nothing of what they do.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Xadd, -5, Group::Stream, "5.0.0")
        .summary("Adds an entry at the end")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xlen, 2, Group::Stream, "5.0.0")
        .summary("Counts the entries")
        .complexity("O(log N)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Xrange, -4, Group::Stream, "5.0.0")
        .summary("Answers the entries between two ids")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Xrevrange, -4, Group::Stream, "5.0.0")
        .summary("Answers the entries between two ids, the last first")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Xdel, -3, Group::Stream, "5.0.0")
        .summary("Removes entries")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Xtrim, -4, Group::Stream, "5.0.0")
        .summary("Removes the oldest entries")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Xsetid, -3, Group::Stream, "5.0.0")
        .summary("Sets the last id and the counts of a stream")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Xread, -4, Group::Stream, "5.0.0")
        .summary("Answers the entries behind an id, or waits for some")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Blocking])
        .categories(&[Category::Stream, Category::Blocking])
        .movable(Movable::Streams(1)),
    CommandSpec::new(CommandId::Xreadgroup, -7, Group::Stream, "5.0.0")
        .summary("Delivers entries to a consumer, or waits for some")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Blocking])
        .categories(&[Category::Stream, Category::Blocking])
        .movable(Movable::Streams(4))
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xack, -4, Group::Stream, "5.0.0")
        .summary("Marks delivered entries as done")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Xpending, -3, Group::Stream, "5.0.0")
        .summary("Describes the entries that are delivered and not done")
        .complexity("O(N)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Xclaim, -6, Group::Stream, "5.0.0")
        .summary("Gives pending entries to another consumer")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xautoclaim, -6, Group::Stream, "6.2.0")
        .summary("Gives a consumer the entries that have been pending for long")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xgroup, -2, Group::Stream, "5.0.0")
        .summary("Commands about consumer groups")
        .complexity("Depends on the subcommand")
        .subcommands(XGROUP),
    CommandSpec::new(CommandId::Xinfo, -2, Group::Stream, "5.0.0")
        .summary("Commands that describe streams")
        .complexity("Depends on the subcommand")
        .subcommands(XINFO),
];

static XGROUP: &[CommandSpec] = &[
    CommandSpec::new(CommandId::XgroupCreate, -5, Group::Stream, "5.0.0")
        .summary("Makes a group")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::XgroupCreateconsumer, 5, Group::Stream, "6.2.0")
        .summary("Makes a consumer")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Insert]),
    CommandSpec::new(CommandId::XgroupDelconsumer, 5, Group::Stream, "5.0.0")
        .summary("Removes a consumer and what is pending for it")
        .complexity("O(N)")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::XgroupDestroy, 4, Group::Stream, "5.0.0")
        .summary("Removes a group")
        .complexity("O(N)")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::XgroupSetid, -5, Group::Stream, "5.0.0")
        .summary("Sets where a group reads on")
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
