//! The command table entries for commands on the server and on the whole keyspace.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Retry, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Info, -1, Group::Server, "1.0.0")
        .syntax("[section...]")
        .summary("Reports the server's state and statistics")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Dangerous])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    CommandSpec::new(CommandId::Dbsize, 1, Group::Server, "1.0.0")
        .summary("Counts the keys")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"]),
    CommandSpec::new(CommandId::Flushall, -1, Group::Server, "1.0.0")
        .syntax("[ASYNC | SYNC]")
        .summary("Deletes the tenant's keys in all databases")
        .complexity("O(N), where N is the number of keys of all databases")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    CommandSpec::new(CommandId::Flushdb, -1, Group::Server, "1.0.0")
        .syntax("[ASYNC | SYNC]")
        .summary("Deletes the tenant's keys in the selected database")
        .complexity("O(N), where N is the number of keys of the database")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    CommandSpec::new(CommandId::Time, 1, Group::Server, "2.6.0")
        .summary("Returns the server's time")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::PredisRing, -2, Group::Server, "0.1.0")
        .syntax("bytes:integer [HOST] [MEMFD]")
        .summary("Creates a buffer in host or GPU memory that the node shares with a local client")
        .complexity("O(N), where N is the size")
        .flags(&[Flag::Readonly]),
    CommandSpec::new(CommandId::PredisLookup, 5, Group::Server, "0.1.0")
        .syntax("offset:integer row-bytes:integer key-lengths keys")
        .summary("Writes the string values of a batch of keys into the buffer that PREDIS.RING created")
        .complexity("O(N), where N is the number of keys")
        .flags(&[Flag::Readonly]),
    CommandSpec::new(CommandId::PredisEvent, 1, Group::Server, "0.2.0")
        .summary("Creates the CUDA event by which a local client orders commands behind its own GPU work")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::NoMulti]),
    CommandSpec::new(CommandId::PredisLookupids, 7, Group::Server, "0.2.0")
        .syntax(
            "prefix count:integer ids-offset:integer mask-offset:integer rows-offset:integer \
             row-bytes:integer",
        )
        .summary("Writes the string values of a batch of ids into the buffer that PREDIS.RING created")
        .complexity("O(N), where N is the number of ids")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::NoMulti]),
    CommandSpec::new(CommandId::PredisContainsids, 5, Group::Server, "0.2.0")
        .syntax("prefix count:integer ids-offset:integer mask-offset:integer")
        .summary("Marks which of a batch of ids have string values, in the buffer that PREDIS.RING created")
        .complexity("O(N), where N is the number of ids")
        .flags(&[Flag::Readonly, Flag::Noscript, Flag::NoMulti]),
    CommandSpec::new(CommandId::PredisPut, -5, Group::Server, "0.2.0")
        .syntax("offset:integer row-bytes:integer key-lengths keys [PX milliseconds:integer]")
        .summary("Sets a batch of keys to rows of the buffer that PREDIS.RING created")
        .complexity("O(N), where N is the number of keys")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Noscript, Flag::NoMulti]),
    CommandSpec::new(CommandId::PredisPutids, -6, Group::Server, "0.2.0")
        .syntax(
            "prefix count:integer ids-offset:integer rows-offset:integer row-bytes:integer [PX \
             milliseconds:integer]",
        )
        .summary("Sets the keys of a batch of ids to rows of the buffer that PREDIS.RING created")
        .complexity("O(N), where N is the number of ids")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Noscript, Flag::NoMulti]),
    CommandSpec::new(CommandId::Save, 1, Group::Server, "1.0.0")
        .summary("Saves the node's keys to disk")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::NoAsyncLoading, Flag::NoMulti]),
    CommandSpec::new(CommandId::Bgsave, -1, Group::Server, "1.0.0")
        .syntax("[SCHEDULE]")
        .summary("Saves the node's keys to disk in the background")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::NoAsyncLoading]),
    CommandSpec::new(CommandId::Bgrewriteaof, 1, Group::Server, "1.0.0")
        .summary("Compacts the append-only log in the background")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::NoAsyncLoading]),
    CommandSpec::new(CommandId::Lastsave, 1, Group::Server, "1.0.0")
        .summary("Returns the Unix time of the node's last save")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Admin, Category::Dangerous])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Role, 1, Group::Server, "2.8.12")
        .summary("Returns the replication role, which is always master")
        .complexity("O(1)")
        .flags(&[Flag::Noscript, Flag::Loading, Flag::Stale, Flag::Fast])
        .categories(&[Category::Admin, Category::Dangerous])
        .role(Role::ReadOnly),
    CommandSpec::new(CommandId::Debug, -2, Group::Server, "1.0.0")
        .syntax("subcommand [arg...]")
        .summary("Pauses the connection with DEBUG SLEEP; no other subcommand is supported")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::Lolwut, -1, Group::Server, "5.0.0")
        .syntax("[VERSION version:integer]")
        .summary("Returns the version")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast]),
    CommandSpec::new(CommandId::Shutdown, -1, Group::Server, "1.0.0")
        .syntax("[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]")
        .summary("Stops the node in standalone mode, and otherwise fails")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::NoMulti, Flag::AllowBusy, Flag::Noscript, Flag::Loading, Flag::Stale]),
    CommandSpec::new(CommandId::Sync, 1, Group::Server, "1.0.0")
        .summary("Sends the tenant's keys as an RDB file and then its writes, in standalone mode")
        .complexity("O(N), where N is the number of keys")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::NoMulti])
        .role(Role::Admin),
    CommandSpec::new(CommandId::Psync, -3, Group::Server, "2.8.0")
        .syntax("replicationid offset:integer")
        .summary("Begins a full sync of a Redis replica, in standalone mode")
        .complexity("O(N), where N is the number of keys")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::NoMulti])
        .role(Role::Admin),
    CommandSpec::new(CommandId::Replconf, -1, Group::Server, "3.0.0")
        .syntax("[<option value>...]")
        .summary("Sets the options of a following SYNC or PSYNC")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Loading, Flag::Stale, Flag::AllowBusy])
        .role(Role::Admin),
    CommandSpec::new(CommandId::Replicaof, 3, Group::Server, "5.0.0")
        .syntax("<host port:integer | NO ONE>")
        .summary("Makes a standalone server a read-only replica of a Redis, or ends that")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::Slaveof, 3, Group::Server, "1.0.0")
        .syntax("<host port:integer | NO ONE>")
        .summary("Makes a standalone server a read-only replica of a Redis, or ends that")
        .complexity("O(1)")
        .deprecated("5.0.0", "`REPLICAOF`")
        .flags(&[Flag::Admin, Flag::Noscript, Flag::Stale])
        .role(Role::Admin),
    CommandSpec::new(CommandId::Module, -2, Group::Server, "4.0.0")
        .summary("A container for commands on modules")
        .complexity("Depends on the subcommand")
        .subcommands(MODULE),
    CommandSpec::new(CommandId::Swapdb, 3, Group::Server, "4.0.0")
        .syntax("index1:integer index2:integer")
        .summary("Swaps two databases of a colocated tenant")
        .complexity("O(N), where N is the number of bytes in the keys")
        .retry(Retry::Ambiguous)
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace, Category::Dangerous]),
    CommandSpec::new(CommandId::Waitaof, 4, Group::Generic, "7.2.0")
        .syntax("numlocal:integer numreplicas:integer timeout:integer")
        .summary("Waits until the connection's writes are synced to the append-only logs of primaries and replicas")
        .complexity("O(N), where N is the number of partitions that the connection wrote to")
        .flags(&[Flag::Blocking])
        .categories(&[Category::Blocking, Category::Connection])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"]),
];

static MODULE: &[CommandSpec] = &[
    CommandSpec::new(CommandId::ModuleList, 2, Group::Server, "4.0.0")
        .summary("Lists the built-in features that are modules in Redis")
        .complexity("O(1)")
        .flags(&[Flag::Admin, Flag::Noscript]),
    CommandSpec::new(CommandId::ModuleHelp, 2, Group::Server, "5.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
