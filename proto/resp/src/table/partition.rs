//! The command table entries for PARTITION and its subcommands.
//!
//! These are Predis's own commands. Clients use them to execute a keyspace-wide command one partition at a time, and to
//! send a transaction in one request.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Retry, Role};

/// The version of Predis that introduced these commands.
const SINCE: &str = "0.1.0";

/// The version of Predis that introduced the commands for transactions across slots.
const LOCKS_SINCE: &str = "0.2.0";

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] =
    &[CommandSpec::new(CommandId::Partition, -2, Group::Generic, SINCE)
        .summary("A container for commands on a single partition")
        .complexity("Depends on the subcommand")
        .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::PartitionAcks, -3, Group::Generic, "0.2.1")
        .syntax("<REPLICATED | SYNCED> [<partition:integer epoch:integer sequence>...]")
        .summary("Counts the replicas that have acknowledged or synced the writes of some partitions")
        .complexity("O(1) for every partition")
        .flags(&[Flag::Noscript, Flag::Fast])
        .categories(&[Category::Connection])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PartitionAcquire, -5, Group::Generic, "0.2.1")
        .syntax("waitms:integer <SLOTS | PARTITIONS | AGE> number:integer [arg...]")
        .summary("Locks keys, slots or whole partitions on this node for a command or a script across slots")
        .complexity("O(1) for every key, slot or partition")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::PartitionAwait, -3, Group::Generic, "0.2.1")
        .syntax("timeoutms:integer [<numargs:integer arg...>...]")
        .summary("Waits until one of several blocking commands would find data, without executing it")
        .complexity("O(1) for every key")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PartitionCall, -2, Group::Generic, "0.2.1")
        .syntax("[database:integer <CHECK | RUN | FORCE | REPLICATE> command <numargs:integer arg...>...]")
        .summary("Executes commands on the keys that PARTITION ACQUIRE has locked, and keeps the locks")
        .complexity("Depends on the commands")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::PartitionCommit, 2, Group::Generic, LOCKS_SINCE)
        .summary("Executes the parts of a transaction that PARTITION LOCK has prepared on this node")
        .complexity("Depends on the commands")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::PartitionExec, -4, Group::Generic, SINCE)
        .syntax("partition:integer numwatched:integer [<key version>...] [<numargs:integer arg...>...]")
        .summary("Executes commands atomically on one partition, unless a watched key has changed")
        .complexity("Depends on the commands")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::PartitionFlush, 3, Group::Generic, SINCE)
        .syntax("partition:integer")
        .summary("Deletes the tenant's keys in one partition, in all databases")
        .complexity("O(N), where N is the number of keys of the partition")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace, Category::Dangerous]),
    CommandSpec::new(CommandId::PartitionFlushdb, 3, Group::Generic, SINCE)
        .syntax("partition:integer")
        .summary("Deletes the tenant's keys in one partition, in the selected database")
        .complexity("O(N), where N is the number of keys of the partition")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace, Category::Dangerous]),
    CommandSpec::new(CommandId::PartitionKeys, 4, Group::Generic, SINCE)
        .syntax("partition:integer pattern")
        .summary("Lists the keys in one partition that match a pattern")
        .complexity("O(N), where N is the number of keys of the partition")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace, Category::Dangerous]),
    CommandSpec::new(CommandId::PartitionLen, 3, Group::Generic, SINCE)
        .syntax("partition:integer")
        .summary("Counts the keys in one partition")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace]),
    CommandSpec::new(CommandId::PartitionLock, -2, Group::Generic, LOCKS_SINCE)
        .syntax("[waitms:integer <numargs:integer arg...>...]")
        .summary("Locks the keys of a transaction across slots on this node")
        .complexity("O(1) for every key")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::PartitionRandomkey, 3, Group::Generic, SINCE)
        .syntax("partition:integer")
        .summary("Returns a random key from one partition")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace]),
    CommandSpec::new(CommandId::PartitionRebuilds, 3, Group::Generic, "0.2.2")
        .syntax("records")
        .summary("Tells a primary what a proxy has measured about the misses behind the writes that follow")
        .complexity("O(1) for every record")
        .flags(&[Flag::Noscript, Flag::Fast])
        .role(Role::ReadWrite),
    CommandSpec::new(CommandId::PartitionResubscribe, 2, Group::Generic, "0.2.2")
        .summary("Withholds from this connection the messages that an earlier one may have received")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Fast])
        .categories(&[Category::Pubsub])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PartitionSearch, -7, Group::Generic, "0.2.1")
        .syntax("task digest partitions counts index [arg...]")
        .summary("Executes the part of FT.INFO, FT.SEARCH or FT.AGGREGATE that concerns some partitions of this node")
        .complexity("That of FT.SEARCH")
        .flags(&[Flag::Readonly, Flag::Noscript])
        .categories(&[Category::Search]),
    CommandSpec::new(CommandId::PartitionUnlock, -2, Group::Generic, LOCKS_SINCE)
        .syntax("[UNDO]")
        .summary("Releases the locks of a transaction, and optionally undoes its calls first")
        .complexity("O(1) for every key")
        .flags(&[Flag::Noscript, Flag::Fast])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PartitionScan, -4, Group::Generic, SINCE)
        .syntax("partition:integer cursor:integer [MATCH pattern] [COUNT count:integer] [TYPE type]")
        .summary("Iterates over the keys in one partition")
        .complexity("O(1) for every call; O(N) for the whole iteration over N keys")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace]),
    CommandSpec::new(CommandId::PartitionWatch, -4, Group::Generic, SINCE)
        .syntax("partition:integer key...")
        .summary("Returns a version that lets PARTITION EXEC detect changes to the given keys")
        .complexity("O(1) for every key")
        .flags(&[Flag::Noscript, Flag::Fast])
        .categories(&[Category::Transaction])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::PartitionHelp, 2, Group::Generic, SINCE)
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
