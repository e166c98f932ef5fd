//! The command table entries for string commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Append, 3, Group::String, "2.0.0")
        .syntax("key value")
        .summary("Appends to a string, creating the key if it does not exist")
        .complexity("O(1), amortised over repeated appends")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Decr, 2, Group::String, "1.0.0")
        .syntax("key")
        .summary("Decrements an integer by one; a missing key counts as 0")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Decrby, 3, Group::String, "1.0.0")
        .syntax("key decrement:integer")
        .summary("Decrements an integer by a given amount; a missing key counts as 0")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Delex, -2, Group::String, "8.4.0")
        .syntax("key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]")
        .summary("Deletes a key, optionally only if its value or its digest matches")
        .complexity("O(1), or O(N) to compute a digest, where N is the length of the value")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete, KeyFlag::VariableFlags]),
    CommandSpec::new(CommandId::Delifeq, 3, Group::String, "9.0.0")
        .syntax("key value")
        .summary("Deletes a string if it has the given value")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rm, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Digest, 2, Group::String, "8.4.0")
        .syntax("key")
        .summary("Returns the XXH3 digest of a string")
        .complexity("O(N), where N is the length of the value")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Get, 2, Group::String, "1.0.0")
        .syntax("key")
        .summary("Returns the string value of a key")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Getdel, 2, Group::String, "6.2.0")
        .syntax("key")
        .summary("Returns a string and deletes its key")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Getex, -2, Group::String, "6.2.0")
        .syntax(
            "key [EX seconds:integer | PX milliseconds:integer | EXAT unix-seconds:unix-time | PXAT \
             unix-milliseconds:unix-time | PERSIST]",
        )
        .summary("Returns a string and optionally changes its expiration time")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update]),
    CommandSpec::new(CommandId::Getrange, 4, Group::String, "2.4.0")
        .syntax("key start:integer end:integer")
        .summary("Returns a substring")
        .complexity("O(N), where N is the number of bytes returned")
        .flags(&[Flag::Readonly])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Getset, 3, Group::String, "1.0.0")
        .syntax("key value")
        .summary("Sets a string and returns the previous value")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .deprecated("6.2.0", "`SET` with the `GET` argument")
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Incr, 2, Group::String, "1.0.0")
        .syntax("key")
        .summary("Increments an integer by one; a missing key counts as 0")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Incrby, 3, Group::String, "1.0.0")
        .syntax("key increment:integer")
        .summary("Increments an integer by a given amount; a missing key counts as 0")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Incrbyfloat, 3, Group::String, "2.6.0")
        .syntax("key increment:double")
        .summary("Increments a floating-point number; a missing key counts as 0")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Increx, -2, Group::String, "8.8.0")
        .syntax(
            "key [BYFLOAT increment:double | BYINT increment:integer] [SATURATE] [LBOUND lowerbound] \
             [UBOUND upperbound] [EX seconds:integer | PX milliseconds:integer | EXAT \
             unix-seconds:unix-time | PXAT unix-milliseconds:unix-time | PERSIST] [ENX]",
        )
        .summary("Increments a number within bounds, and optionally changes its expiration time")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Lcs, -3, Group::String, "7.0.0")
        .syntax("key1:key key2:key [LEN] [IDX] [MINMATCHLEN min-match-len:integer] [WITHMATCHLEN]")
        .summary("Finds the longest common subsequence of two strings")
        .complexity("O(N*M), where N and M are the lengths of the strings")
        .flags(&[Flag::Readonly])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Mget, -2, Group::String, "1.0.0")
        .syntax("key...")
        .summary("Returns the string values of several keys")
        .complexity("O(N), where N is the number of keys read")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::String])
        .tips(&["request_policy:multi_shard"])
        .keys_to_end(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Mset, -3, Group::String, "1.0.1")
        .syntax("<key value>...")
        .summary("Sets the string values of several keys")
        .complexity("O(N), where N is the number of keys set")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::String])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .keys_to_end(2, &[KeyFlag::Ow, KeyFlag::Update]),
    CommandSpec::new(CommandId::Msetex, -4, Group::String, "8.4.0")
        .syntax(
            "numkeys:integer <key value>... [NX | XX] [EX seconds:integer | PX milliseconds:integer | EXAT \
             unix-seconds:unix-time | PXAT unix-milliseconds:unix-time | KEEPTTL]",
        )
        .summary("Sets several strings with a shared expiration time")
        .complexity("O(N), where N is the number of keys set")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::String])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .movable(Movable::CountedPairs(1)),
    CommandSpec::new(CommandId::Msetnx, -3, Group::String, "1.0.1")
        .syntax("<key value>...")
        .summary("Atomically sets several strings unless any of the keys exists")
        .complexity("O(N), where N is the number of keys set")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::String])
        .tips(&["request_policy:multi_shard", "response_policy:agg_min"])
        .keys_to_end(2, &[KeyFlag::Ow, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Psetex, 4, Group::String, "2.6.0")
        .syntax("key milliseconds:integer value")
        .summary("Sets a string with a time to live in milliseconds")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ow, KeyFlag::Update]),
    CommandSpec::new(CommandId::Set, -3, Group::String, "1.0.0")
        .syntax(
            "key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX \
             seconds:integer | PX milliseconds:integer | EXAT unix-seconds:unix-time | PXAT \
             unix-milliseconds:unix-time | KEEPTTL]",
        )
        .summary("Sets the string value of a key, replacing a value of any type")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update, KeyFlag::VariableFlags]),
    CommandSpec::new(CommandId::Setex, 4, Group::String, "2.0.0")
        .syntax("key seconds:integer value")
        .summary("Sets a string with a time to live in seconds")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ow, KeyFlag::Update]),
    CommandSpec::new(CommandId::Setnx, 3, Group::String, "1.0.0")
        .syntax("key value")
        .summary("Sets a string unless the key exists")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ow, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Setrange, 4, Group::String, "2.2.0")
        .syntax("key offset:integer value")
        .summary("Overwrites part of a string, creating the key if it does not exist")
        .complexity("O(1) for short values, O(M) where M is the length of the value")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Strlen, 2, Group::String, "2.2.0")
        .syntax("key")
        .summary("Returns the length of a string")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ro]),
    CommandSpec::new(CommandId::Substr, 4, Group::String, "1.0.0")
        .syntax("key start:integer end:integer")
        .summary("Returns a substring")
        .complexity("O(N), where N is the number of bytes returned")
        .flags(&[Flag::Readonly])
        .categories(&[Category::String])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .deprecated("2.0.0", "`GETRANGE`"),
];
