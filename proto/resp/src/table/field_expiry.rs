//! Commands on when fields of hashes expire. Knows nothing of what they do.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Hexpire, -6, Group::Hash, "7.4.0")
        .summary("Has fields expire in so many seconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hpexpire, -6, Group::Hash, "7.4.0")
        .summary("Has fields expire in so many milliseconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hexpireat, -6, Group::Hash, "7.4.0")
        .summary("Has fields expire at a Unix time in seconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Hpexpireat, -6, Group::Hash, "7.4.0")
        .summary("Has fields expire at a Unix time in milliseconds")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Httl, -5, Group::Hash, "7.4.0")
        .summary("Answers the seconds that fields have left")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hpttl, -5, Group::Hash, "7.4.0")
        .summary("Answers the milliseconds that fields have left")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hexpiretime, -5, Group::Hash, "7.4.0")
        .summary("Answers when fields expire, in Unix seconds")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hpexpiretime, -5, Group::Hash, "7.4.0")
        .summary("Answers when fields expire, in Unix milliseconds")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Hpersist, -5, Group::Hash, "7.4.0")
        .summary("Has fields expire no more")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Hash])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
];
