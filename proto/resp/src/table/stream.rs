//! The command table entries for stream commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Xadd, -5, Group::Stream, "5.0.0")
        .syntax(
            "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [<MAXLEN | MINID> [= | ~] threshold [LIMIT \
             count:integer]] <* | id> <field value>...",
        )
        .summary("Appends an entry to a stream")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xlen, 2, Group::Stream, "5.0.0")
        .syntax("key")
        .summary("Counts the entries of a stream")
        .complexity("O(log N)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Xrange, -4, Group::Stream, "5.0.0")
        .syntax("key start end [COUNT count:integer]")
        .summary("Returns the entries in an ID range")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Xrevrange, -4, Group::Stream, "5.0.0")
        .syntax("key end start [COUNT count:integer]")
        .summary("Returns the entries in an ID range, in descending order")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Xdel, -3, Group::Stream, "5.0.0")
        .syntax("key id...")
        .summary("Deletes entries from a stream")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Xdelex, -5, Group::Stream, "8.2.0")
        .syntax("key [KEEPREF | DELREF | ACKED] IDS <numids:integer id...>")
        .summary("Deletes entries from a stream, with a choice of what happens to those that are pending")
        .complexity("O(log N) for each element and group")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xtrim, -4, Group::Stream, "5.0.0")
        .syntax("key <MAXLEN | MINID> [= | ~] threshold [LIMIT count:integer] [KEEPREF | DELREF | ACKED]")
        .summary("Deletes the oldest entries of a stream")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Xsetid, -3, Group::Stream, "5.0.0")
        .syntax("key last-id [ENTRIESADDED entries-added:integer] [MAXDELETEDID max-deleted-id]")
        .summary("Sets a stream's last ID and counters")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Xread, -4, Group::Stream, "5.0.0")
        .syntax("[COUNT count:integer] [BLOCK milliseconds:integer] STREAMS <key... id...>")
        .summary("Returns the entries after an ID, optionally blocking until there are some")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Blocking])
        .categories(&[Category::Stream, Category::Blocking])
        .movable(Movable::Streams),
    CommandSpec::new(CommandId::Xreadgroup, -7, Group::Stream, "5.0.0")
        .syntax(
            "GROUP <group consumer> [COUNT count:integer] [BLOCK milliseconds:integer] [CLAIM \
             min-idle-time:integer] [NOACK] STREAMS <key... id...>",
        )
        .summary("Delivers entries to a consumer in a group, optionally blocking until there are some")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Blocking])
        .categories(&[Category::Stream, Category::Blocking])
        .movable(Movable::Streams)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xack, -4, Group::Stream, "5.0.0")
        .syntax("key group id...")
        .summary("Acknowledges delivered entries")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Xackdel, -6, Group::Stream, "8.2.0")
        .syntax("key group [KEEPREF | DELREF | ACKED] IDS <numids:integer id...>")
        .summary("Acknowledges delivered entries and deletes them")
        .complexity("O(log N) for each element and group")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xnack, -7, Group::Stream, "8.8.0")
        .syntax(
            "key group <SILENT | FAIL | FATAL> IDS <numids:integer id...> [RETRYCOUNT count:integer] \
             [FORCE]",
        )
        .summary("Releases delivered entries, so that any consumer can claim them at once")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xpending, -3, Group::Stream, "5.0.0")
        .syntax("key group [[IDLE min-idle-time:integer] start end count:integer [consumer]]")
        .summary("Describes the entries that were delivered but not acknowledged")
        .complexity("O(N)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Xclaim, -6, Group::Stream, "5.0.0")
        .syntax(
            "key group consumer min-idle-time id... [IDLE ms:integer] [TIME unix-milliseconds:unix-time] \
             [RETRYCOUNT count:integer] [FORCE] [JUSTID] [LASTID lastid]",
        )
        .summary("Transfers pending entries to a consumer")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Stream])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Xautoclaim, -6, Group::Stream, "6.2.0")
        .syntax("key group consumer min-idle-time start [COUNT count:integer] [JUSTID]")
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
        .syntax("key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read:integer]")
        .summary("Creates a consumer group")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::XgroupCreateconsumer, 5, Group::Stream, "6.2.0")
        .syntax("key group consumer")
        .summary("Creates a consumer in a group")
        .complexity("O(log N)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Insert]),
    CommandSpec::new(CommandId::XgroupDelconsumer, 5, Group::Stream, "5.0.0")
        .syntax("key group consumer")
        .summary("Deletes a consumer and its pending entries")
        .complexity("O(N)")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::XgroupDestroy, 4, Group::Stream, "5.0.0")
        .syntax("key group")
        .summary("Deletes a consumer group")
        .complexity("O(N)")
        .flags(&[Flag::Write])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::XgroupSetid, -5, Group::Stream, "5.0.0")
        .syntax("key group <id | $> [ENTRIESREAD entries-read:integer]")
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
        .syntax("key group")
        .summary("Describes the consumers of a group")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::XinfoGroups, 3, Group::Stream, "5.0.0")
        .syntax("key")
        .summary("Describes the groups of a stream")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Stream])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::XinfoStream, -3, Group::Stream, "5.0.0")
        .syntax("key [FULL [COUNT count:integer]]")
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
