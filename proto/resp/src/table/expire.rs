//! The command table entries for commands on the expiration of keys.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Expire, -3, Group::Generic, "1.0.0")
        .syntax("key seconds:integer [NX | XX | GT | LT]")
        .summary("Sets a key's time to live in seconds")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Pexpire, -3, Group::Generic, "2.6.0")
        .syntax("key milliseconds:integer [NX | XX | GT | LT]")
        .summary("Sets a key's time to live in milliseconds")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Expireat, -3, Group::Generic, "1.2.0")
        .syntax("key unix-seconds:unix-time [NX | XX | GT | LT]")
        .summary("Sets a key's expiration time as a Unix time in seconds")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Pexpireat, -3, Group::Generic, "2.6.0")
        .syntax("key unix-milliseconds:unix-time [NX | XX | GT | LT]")
        .summary("Sets a key's expiration time as a Unix time in milliseconds")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Expiretime, 2, Group::Generic, "7.0.0")
        .syntax("key")
        .summary("Returns a key's expiration time as a Unix time in seconds")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Pexpiretime, 2, Group::Generic, "7.0.0")
        .syntax("key")
        .summary("Returns a key's expiration time as a Unix time in milliseconds")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Ttl, 2, Group::Generic, "1.0.0")
        .syntax("key")
        .summary("Returns a key's time to live in seconds")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .tips(&["nondeterministic_output"])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Pttl, 2, Group::Generic, "2.6.0")
        .syntax("key")
        .summary("Returns a key's time to live in milliseconds")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .tips(&["nondeterministic_output"])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Persist, 2, Group::Generic, "2.2.0")
        .syntax("key")
        .summary("Removes a key's expiration time")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
];
