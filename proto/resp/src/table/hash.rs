//! Commands on hashes. Knows nothing of what they do.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Hset, -4, Group::Hash, "2.0.0")
        .summary("Sets fields of a hash")
        .complexity("O(1) for each field")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Hmset, -4, Group::Hash, "2.0.0")
        .summary("Sets fields of a hash")
        .complexity("O(1) for each field")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .deprecated("4.0.0", "HSET"),
    CommandSpec::new(CommandId::Hsetnx, 4, Group::Hash, "2.0.0")
        .summary("Sets a field that a hash does not have yet")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hdel, -3, Group::Hash, "2.0.0")
        .summary("Removes fields of a hash")
        .complexity("O(1) for each field")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Hincrby, 4, Group::Hash, "2.0.0")
        .summary("Adds an integer to a field")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hincrbyfloat, 4, Group::Hash, "2.6.0")
        .summary("Adds a number to a field")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hget, 3, Group::Hash, "2.0.0")
        .summary("Answers the value of a field")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hmget, -3, Group::Hash, "2.0.0")
        .summary("Answers the values of some fields")
        .complexity("O(1) for each field")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hexists, 3, Group::Hash, "2.0.0")
        .summary("Says whether a hash has a field")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Hstrlen, 3, Group::Hash, "3.2.0")
        .summary("Answers the length of a field's value")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Hlen, 2, Group::Hash, "2.0.0")
        .summary("Counts the fields of a hash")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Hgetall, 2, Group::Hash, "2.0.0")
        .summary("Answers all fields with their values")
        .complexity("O(N), N being the fields")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Hkeys, 2, Group::Hash, "2.0.0")
        .summary("Names all fields of a hash")
        .complexity("O(N), N being the fields")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Hvals, 2, Group::Hash, "2.0.0")
        .summary("Answers all values of a hash")
        .complexity("O(N), N being the fields")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Hrandfield, -2, Group::Hash, "6.2.0")
        .summary("Names fields chosen at random")
        .complexity("O(N), N being the fields answered")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Hscan, -3, Group::Hash, "2.8.0")
        .summary("Goes over the fields of a hash, some at a time")
        .complexity("O(1) for each call")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
];
