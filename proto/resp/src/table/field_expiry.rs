//! The command table entries for commands on the expiration of hash fields.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Hexpire, -6, Group::Hash, "7.4.0")
        .syntax("key seconds:integer [NX | XX | GT | LT] FIELDS <numfields:integer field...>")
        .summary("Sets the time to live of hash fields in seconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hpexpire, -6, Group::Hash, "7.4.0")
        .syntax("key milliseconds:integer [NX | XX | GT | LT] FIELDS <numfields:integer field...>")
        .summary("Sets the time to live of hash fields in milliseconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hexpireat, -6, Group::Hash, "7.4.0")
        .syntax("key unix-seconds:unix-time [NX | XX | GT | LT] FIELDS <numfields:integer field...>")
        .summary("Sets the expiration time of hash fields as a Unix time in seconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hpexpireat, -6, Group::Hash, "7.4.0")
        .syntax("key unix-milliseconds:unix-time [NX | XX | GT | LT] FIELDS <numfields:integer field...>")
        .summary("Sets the expiration time of hash fields as a Unix time in milliseconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Httl, -5, Group::Hash, "7.4.0")
        .syntax("key FIELDS <numfields:integer field...>")
        .summary("Returns the time to live of hash fields in seconds")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hpttl, -5, Group::Hash, "7.4.0")
        .syntax("key FIELDS <numfields:integer field...>")
        .summary("Returns the time to live of hash fields in milliseconds")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hexpiretime, -5, Group::Hash, "7.4.0")
        .syntax("key FIELDS <numfields:integer field...>")
        .summary("Returns the expiration time of hash fields as a Unix time in seconds")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hpexpiretime, -5, Group::Hash, "7.4.0")
        .syntax("key FIELDS <numfields:integer field...>")
        .summary("Returns the expiration time of hash fields as a Unix time in milliseconds")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hpersist, -5, Group::Hash, "7.4.0")
        .syntax("key FIELDS <numfields:integer field...>")
        .summary("Removes the expiration time of hash fields")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Hgetex, -5, Group::Hash, "8.0.0")
        .syntax(
            "key [EX seconds:integer | PX milliseconds:integer | EXAT unix-seconds:unix-time | PXAT \
             unix-milliseconds:unix-time | PERSIST] FIELDS <numfields:integer field...>",
        )
        .summary("Returns the values of hash fields and optionally changes their expiration time")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update]),
    CommandSpec::new(CommandId::Hsetex, -6, Group::Hash, "8.0.0")
        .syntax(
            "key [FNX | FXX] [EX seconds:integer | PX milliseconds:integer | EXAT unix-seconds:unix-time | \
             PXAT unix-milliseconds:unix-time | KEEPTTL] FIELDS <numfields:integer <field value>...>",
        )
        .summary("Sets hash fields and optionally their expiration time")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
];
