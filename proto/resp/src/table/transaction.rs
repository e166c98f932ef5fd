//! The command table entries for MULTI, EXEC, DISCARD, WATCH and UNWATCH.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Multi, 1, Group::Transactions, "1.2.0")
        .summary("Starts a transaction")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy])
        .categories(&[Category::Transaction]),
    CommandSpec::new(CommandId::Exec, 1, Group::Transactions, "1.2.0")
        .summary("Executes the queued commands of a transaction")
        .complexity("Depends on the commands in the transaction")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::SkipSlowlog])
        .categories(&[Category::Transaction])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Discard, 1, Group::Transactions, "2.0.0")
        .summary("Discards a transaction")
        .complexity("O(N), where N is the number of commands queued")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy])
        .categories(&[Category::Transaction]),
    CommandSpec::new(CommandId::Watch, -2, Group::Transactions, "2.2.0")
        .syntax("key...")
        .summary("Watches keys, so that the next transaction is aborted if any of them changes")
        .complexity("O(1) for every key")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy])
        .categories(&[Category::Transaction])
        .keys_to_end(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Unwatch, 1, Group::Transactions, "2.2.0")
        .summary("Stops watching all keys")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy])
        .categories(&[Category::Transaction]),
];
