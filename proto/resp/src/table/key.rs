//! The command table entries for commands on keys of any type, except those on expiration.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry, Role};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Del, -2, Group::Generic, "1.0.0")
        .syntax("key...")
        .summary("Deletes keys")
        .complexity("O(N), where N is the number of keys removed")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .keys_to_end(1, &[KeyFlag::Rm, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Unlink, -2, Group::Generic, "4.0.0")
        .syntax("key...")
        .summary("Deletes keys and frees their memory later")
        .complexity("O(1) for each key; O(N) afterwards to free N allocations")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .keys_to_end(1, &[KeyFlag::Rm, KeyFlag::Delete]),
    CommandSpec::new(CommandId::Exists, -2, Group::Generic, "1.0.0")
        .syntax("key...")
        .summary("Counts how many of the given keys exist")
        .complexity("O(N), where N is the number of keys checked")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .keys_to_end(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Type, 2, Group::Generic, "1.0.0")
        .syntax("key")
        .summary("Returns the type of a key's value")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Touch, -2, Group::Generic, "3.2.1")
        .syntax("key...")
        .summary("Marks keys as accessed and counts those that exist")
        .complexity("O(N), where N is the number of keys touched")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .keys_to_end(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Scan, -2, Group::Generic, "2.8.0")
        .syntax("cursor:integer [MATCH pattern] [COUNT count:integer] [TYPE type]")
        .summary("Iterates over the keys")
        .complexity("O(1) for every call; O(N) for the whole iteration over N keys")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace])
        .tips(&["nondeterministic_output", "request_policy:special"]),
    CommandSpec::new(CommandId::Wait, 3, Group::Generic, "3.0.0")
        .syntax("numreplicas:integer timeout:integer")
        .summary("Waits until a given number of replicas have acknowledged the connection's writes")
        .complexity("O(N), where N is the number of partitions that the connection wrote to")
        .flags(&[Flag::Noscript])
        .categories(&[Category::Blocking, Category::Connection])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"]),
    CommandSpec::new(CommandId::Keys, 2, Group::Generic, "1.0.0")
        .syntax("pattern")
        .summary("Lists the keys that match a pattern")
        .complexity("O(N), where N is the number of keys of the database")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"]),
    CommandSpec::new(CommandId::Randomkey, 1, Group::Generic, "1.0.0")
        .summary("Returns a random key")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:all_shards", "nondeterministic_output"]),
    CommandSpec::new(CommandId::Rename, 3, Group::Generic, "1.0.0")
        .syntax("key newkey:key")
        .summary("Renames a key, overwriting the destination")
        .complexity("O(1)")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .key(2, &[KeyFlag::Ow, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Renamenx, 3, Group::Generic, "1.0.0")
        .syntax("key newkey:key")
        .summary("Renames a key unless the destination exists")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .key(2, &[KeyFlag::Ow, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Copy, -3, Group::Generic, "6.2.0")
        .syntax("source:key destination:key [DB destination-db:integer] [REPLACE]")
        .summary("Copies a key's value to another key")
        .complexity("O(1) for strings, O(N) for collections of N items")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .key(2, &[KeyFlag::Ow, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::PredisCost, 2, Group::Generic, "0.2.1")
        .syntax("key")
        .summary("Returns the time in milliseconds that a miss of a key costs the application")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::PredisHint, -3, Group::Generic, "0.1.0")
        .syntax("key <KEEP [seconds:integer] | SOON [seconds:integer] | DROP [seconds:integer] | COST milliseconds:double>")
        .summary("Advises the learned eviction policy to keep a key or to evict it first, or states the cost of missing it")
        .complexity("O(log N), where N is the number of hints of the key's partition")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Sort, -2, Group::Generic, "1.0.0")
        .syntax(
            "key [BY pattern] [LIMIT <offset:integer count:integer>] [<GET pattern>...] [ASC | DESC] \
             [ALPHA] [STORE destination:key]",
        )
        .summary("Sorts the elements of a list, set or sorted set, and returns or stores them")
        .complexity("O(N log N)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Set, Category::Sortedset, Category::List, Category::Dangerous])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .movable(Movable::Stored(2))
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::SortRo, -2, Group::Generic, "7.0.0")
        .syntax(
            "key [BY pattern] [LIMIT <offset:integer count:integer>] [<GET pattern>...] [ASC | DESC] \
             [ALPHA]",
        )
        .summary("Returns the sorted elements of a list, set or sorted set")
        .complexity("O(N log N)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Set, Category::Sortedset, Category::List, Category::Dangerous])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .movable(Movable::Stored(2)),
    CommandSpec::new(CommandId::Dump, 2, Group::Generic, "2.6.0")
        .syntax("key")
        .summary("Serializes a key's value in Redis's format")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .tips(&["nondeterministic_output"]),
    CommandSpec::new(CommandId::Restore, -4, Group::Generic, "2.6.0")
        .syntax(
            "key ttl:integer serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds:integer] [FREQ \
             frequency:integer]",
        )
        .summary("Creates a key from a value that DUMP serialized")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .key(1, &[KeyFlag::Ow, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Migrate, -6, Group::Generic, "2.6.0")
        .syntax(
            "host port:integer <key | \"\"> destination-db:integer timeout:integer [COPY] [REPLACE] [AUTH \
             password | AUTH2 <username password>] [KEYS key...]",
        )
        .summary("Moves or copies keys to another server")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Write])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .key(3, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .movable(Movable::Migrated)
        .role(Role::Admin)
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Move, 3, Group::Generic, "1.0.0")
        .syntax("key db:integer")
        .summary("Moves a key to another database")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::Keyspace])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
];
