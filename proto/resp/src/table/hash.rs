//! The command table entries for hash commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry};

/// The top-level commands of this family.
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
        .summary("Sets a field of a hash unless the field exists")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hdel, -3, Group::Hash, "2.0.0")
        .summary("Deletes fields from a hash")
        .complexity("O(1) for each field")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Hincrby, 4, Group::Hash, "2.0.0")
        .summary("Increments a field by an integer")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hincrbyfloat, 4, Group::Hash, "2.6.0")
        .summary("Increments a field by a floating-point number")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hget, 3, Group::Hash, "2.0.0")
        .summary("Returns the value of a field")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hmget, -3, Group::Hash, "2.0.0")
        .summary("Returns the values of several fields")
        .complexity("O(1) for each field")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hexists, 3, Group::Hash, "2.0.0")
        .summary("Checks whether a field exists in a hash")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Hstrlen, 3, Group::Hash, "3.2.0")
        .summary("Returns the length of a field's value")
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
        .summary("Returns all fields and values of a hash")
        .complexity("O(N), where N is the number of fields")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Hkeys, 2, Group::Hash, "2.0.0")
        .summary("Returns all field names of a hash")
        .complexity("O(N), where N is the number of fields")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Hvals, 2, Group::Hash, "2.0.0")
        .summary("Returns all values of a hash")
        .complexity("O(N), where N is the number of fields")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Hrandfield, -2, Group::Hash, "6.2.0")
        .summary("Returns random fields of a hash")
        .complexity("O(N), where N is the number of fields returned")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Hscan, -3, Group::Hash, "2.8.0")
        .summary("Iterates over the fields of a hash")
        .complexity("O(1) for each call")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Hgetdel, -5, Group::Hash, "8.0.0")
        .summary("Returns the values of hash fields and deletes the fields")
        .complexity("O(1) for each field")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
];
