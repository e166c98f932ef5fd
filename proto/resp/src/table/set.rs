//! Commands on sets. Knows nothing of what they do.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Sadd, -3, Group::Set, "1.0.0")
        .summary("Adds members to a set")
        .complexity("O(1) for each member")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert]),
    CommandSpec::new(CommandId::Srem, -3, Group::Set, "1.0.0")
        .summary("Removes members of a set")
        .complexity("O(1) for each member")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Spop, -2, Group::Set, "1.0.0")
        .summary("Takes out members chosen at random")
        .complexity("O(1) for each member")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .tips(&["nondeterministic_output"])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Smove, 4, Group::Set, "1.0.0")
        .summary("Moves a member to another set")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .key(2, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Scard, 2, Group::Set, "1.0.0")
        .summary("Counts the members of a set")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Sismember, 3, Group::Set, "1.0.0")
        .summary("Says whether a set has a member")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Smismember, -3, Group::Set, "6.2.0")
        .summary("Says of some members whether a set has them")
        .complexity("O(1) for each member")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Smembers, 2, Group::Set, "1.0.0")
        .summary("Answers all members of a set")
        .complexity("O(N), N being the members")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Srandmember, -2, Group::Set, "1.0.0")
        .summary("Answers members chosen at random")
        .complexity("O(N), N being the members answered")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Sscan, -3, Group::Set, "2.8.0")
        .summary("Goes over the members of a set, some at a time")
        .complexity("O(1) for each call")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Sinter, -2, Group::Set, "1.0.0")
        .summary("Answers the members that all sets have")
        .complexity("O(N*M), N being the smallest set and M the sets")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Sunion, -2, Group::Set, "1.0.0")
        .summary("Answers the members that any of the sets has")
        .complexity("O(N log N), N being all members")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Sdiff, -2, Group::Set, "1.0.0")
        .summary("Answers the members that only the first set has")
        .complexity("O(N*M), N being the first set and M the sets")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Sinterstore, -3, Group::Set, "1.0.0")
        .summary("Stores the members that all sets have")
        .complexity("O(N*M), N being the smallest set and M the sets")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update]),
    CommandSpec::new(CommandId::Sunionstore, -3, Group::Set, "1.0.0")
        .summary("Stores the members that any of the sets has")
        .complexity("O(N log N), N being all members")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update]),
    CommandSpec::new(CommandId::Sdiffstore, -3, Group::Set, "1.0.0")
        .summary("Stores the members that only the first set has")
        .complexity("O(N*M), N being the first set and M the sets")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Sintercard, -3, Group::Set, "7.0.0")
        .summary("Counts the members that all of the sets have")
        .complexity("O(N)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .movable(Movable::Counted(1)),
];
