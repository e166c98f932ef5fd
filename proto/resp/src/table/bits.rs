//! The command table entries for bitmap and HyperLogLog commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Setbit, 4, Group::Bitmap, "2.2.0")
        .syntax("key offset:integer value:integer")
        .summary("Sets or clears the bit at an offset")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Bitmap])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Getbit, 3, Group::Bitmap, "2.2.0")
        .syntax("key offset:integer")
        .summary("Returns the bit at an offset")
        .complexity("O(1)")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Bitmap])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Bitcount, -2, Group::Bitmap, "2.6.0")
        .syntax("key [start:integer end:integer [BYTE | BIT]]")
        .summary("Counts the bits that are set")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Bitmap])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Bitpos, -3, Group::Bitmap, "2.8.7")
        .syntax("key bit:integer [start:integer [end:integer [BYTE | BIT]]]")
        .summary("Finds the first set or clear bit")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Bitmap])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Bitop, -4, Group::Bitmap, "2.6.0")
        .syntax("<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey:key key...")
        .summary("Stores the bitwise AND, OR, XOR or NOT of strings")
        .complexity("O(N), where N is the number of bytes")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Bitmap])
        .key(2, &[KeyFlag::Ow, KeyFlag::Update])
        .keys_between(3, -1, &[KeyFlag::Ro, KeyFlag::Access])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Bitfield, -2, Group::Bitmap, "3.2.0")
        .syntax(
            "key [<GET <encoding offset:integer> | [OVERFLOW <WRAP | SAT | FAIL>] <SET <encoding \
             offset:integer value:integer> | INCRBY <encoding offset:integer increment:integer>>>...]",
        )
        .summary("Reads and changes integers of any width in a string")
        .complexity("O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Bitmap])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update, KeyFlag::VariableFlags])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::BitfieldRo, -2, Group::Bitmap, "6.0.0")
        .syntax("key [<GET <encoding offset:integer>>...]")
        .summary("Reads integers of any width in a string")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly, Flag::Fast])
        .categories(&[Category::Bitmap])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Pfadd, -2, Group::Hyperloglog, "2.8.9")
        .syntax("key [element...]")
        .summary("Adds elements to a HyperLogLog")
        .complexity("O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Fast])
        .categories(&[Category::Hyperloglog])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert]),
    CommandSpec::new(CommandId::Pfcount, -2, Group::Hyperloglog, "2.8.9")
        .syntax("key...")
        .summary("Estimates the number of distinct elements in HyperLogLogs")
        .complexity("O(1) for each key")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Hyperloglog])
        .keys_between(1, -1, &[KeyFlag::Rw, KeyFlag::Access]),
    CommandSpec::new(CommandId::Pfdebug, 3, Group::Hyperloglog, "2.8.9")
        .syntax("subcommand key")
        .summary("Shows the internal encoding of a HyperLogLog, or converts it to the dense encoding")
        .complexity("O(1)")
        .flags(&[Flag::Write, Flag::Denyoom, Flag::Admin])
        .categories(&[Category::Hyperloglog])
        .key(2, &[KeyFlag::Rw, KeyFlag::Access]),
    CommandSpec::new(CommandId::Pfselftest, 1, Group::Hyperloglog, "2.8.9")
        .summary("Tests the HyperLogLog implementation")
        .complexity("O(1)")
        .flags(&[Flag::Admin])
        .categories(&[Category::Hyperloglog]),
    CommandSpec::new(CommandId::Pfmerge, -2, Group::Hyperloglog, "2.8.9")
        .syntax("destkey:key [sourcekey:key...]")
        .summary("Merges HyperLogLogs into one")
        .complexity("O(1) for each key")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Hyperloglog])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Insert])
        .keys_between(2, -1, &[KeyFlag::Ro, KeyFlag::Access]),
];
