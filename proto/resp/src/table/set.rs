//! The command table entries for set commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Sadd, -3, Group::Set, "1.0.0")
        .summary("Adds members to a set")
        .complexity("O(1) for each member")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert]),
    CommandSpec::new(CommandId::Srem, -3, Group::Set, "1.0.0")
        .summary("Removes members from a set")
        .complexity("O(1) for each member")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Spop, -2, Group::Set, "1.0.0")
        .summary("Removes and returns random members of a set")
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
        .summary("Checks whether a member is in a set")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Smismember, -3, Group::Set, "6.2.0")
        .summary("Checks whether each of several members is in a set")
        .complexity("O(1) for each member")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Smembers, 2, Group::Set, "1.0.0")
        .summary("Returns all members of a set")
        .complexity("O(N), where N is the number of members")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Srandmember, -2, Group::Set, "1.0.0")
        .summary("Returns random members of a set")
        .complexity("O(N), where N is the number of members returned")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Sscan, -3, Group::Set, "2.8.0")
        .summary("Iterates over the members of a set")
        .complexity("O(1) for each call")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Sinter, -2, Group::Set, "1.0.0")
        .summary("Returns the intersection of sets")
        .complexity("O(N*M), where N is the size of the smallest set and M the number of sets")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Sunion, -2, Group::Set, "1.0.0")
        .summary("Returns the union of sets")
        .complexity("O(N log N), where N is the total number of members")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Sdiff, -2, Group::Set, "1.0.0")
        .summary("Returns the difference between the first set and the others")
        .complexity("O(N*M), where N is the size of the first set and M the number of sets")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Sinterstore, -3, Group::Set, "1.0.0")
        .summary("Stores the intersection of sets")
        .complexity("O(N*M), where N is the size of the smallest set and M the number of sets")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update]),
    CommandSpec::new(CommandId::Sunionstore, -3, Group::Set, "1.0.0")
        .summary("Stores the union of sets")
        .complexity("O(N log N), where N is the total number of members")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update]),
    CommandSpec::new(CommandId::Sdiffstore, -3, Group::Set, "1.0.0")
        .summary("Stores the difference between the first set and the others")
        .complexity("O(N*M), where N is the size of the first set and M the number of sets")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Set])
        .keys_to_end(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Sintercard, -3, Group::Set, "7.0.0")
        .summary("Counts the members in the intersection of sets")
        .complexity("O(N)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set])
        .movable(Movable::Counted(1)),
];
