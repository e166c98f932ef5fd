//! The command table entries for JSON commands. Their versions are those of Redis's JSON module.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Retry};

const fn json(id: CommandId, arity: i32, since: &'static str) -> CommandSpec {
    CommandSpec::new(id, arity, Group::Json, since)
        .complexity("O(N), where N is the size of the document")
        .categories(&[Category::Json])
}

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    json(CommandId::JsonSet, -4, "1.0.0")
        .syntax("key path value [NX | XX] [FPHA <BF16 | FP16 | FP32 | FP64>]")
        .summary("Sets a document, or the values at a path")
        .flags(&[Flag::Write, Flag::Denyoom])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    json(CommandId::JsonGet, -2, "1.0.0")
        .syntax("key [INDENT indent] [NEWLINE newline] [SPACE space] [path...]")
        .summary("Returns the values at paths as JSON")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonMset, -4, "2.6.0")
        .syntax("<key path value>...")
        .summary("Sets values in several documents")
        .flags(&[Flag::Write, Flag::Denyoom])
        .keys_to_end(3, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonMget, -3, "1.0.0")
        .syntax("key... path")
        .summary("Returns the values at a path in several documents")
        .flags(&[Flag::Readonly])
        .keys_between(1, -2, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonMerge, -4, "2.6.0")
        .syntax("key path value")
        .summary("Applies a merge patch to the values at a path")
        .flags(&[Flag::Write, Flag::Denyoom])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonDel, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Deletes a document, or the values at a path")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonForget, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Deletes a document, or the values at a path")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonClear, -2, "2.0.0")
        .syntax("key [path]")
        .summary("Empties the containers at a path, and sets its numbers to 0")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonType, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Returns the types of the values at a path")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonResp, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Returns the values at a path as nested replies")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonNumincrby, 4, "1.0.0")
        .syntax("key path value:double")
        .summary("Adds to the numbers at a path")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonNummultby, 4, "1.0.0")
        .syntax("key path value:double")
        .summary("Multiplies the numbers at a path")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonNumpowby, 4, "1.0.0")
        .syntax("key path value:double")
        .summary("Raises the numbers at a path to a power")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonToggle, 3, "2.0.0")
        .syntax("key path")
        .summary("Negates the booleans at a path")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Update])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonStrappend, -3, "1.0.0")
        .syntax("key [path] value")
        .summary("Appends to the strings at a path")
        .flags(&[Flag::Write, Flag::Denyoom])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonStrlen, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Returns the lengths of the strings at a path")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonArrappend, -3, "1.0.0")
        .syntax("key path value...")
        .summary("Appends to the arrays at a path")
        .flags(&[Flag::Write, Flag::Denyoom])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonArrinsert, -5, "1.0.0")
        .syntax("key path index:integer value...")
        .summary("Inserts into the arrays at a path")
        .flags(&[Flag::Write, Flag::Denyoom])
        .key(1, &[KeyFlag::Rw, KeyFlag::Insert])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonArrindex, -4, "1.0.0")
        .syntax("key path value [start:integer [stop:integer]]")
        .summary("Finds a value in the arrays at a path")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonArrlen, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Returns the lengths of the arrays at a path")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonArrpop, -2, "1.0.0")
        .syntax("key [path [index:integer]]")
        .summary("Removes and returns an element of the arrays at a path")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Access, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonArrtrim, 5, "1.0.0")
        .syntax("key path start:integer stop:integer")
        .summary("Keeps a range of the arrays at a path")
        .flags(&[Flag::Write])
        .key(1, &[KeyFlag::Rw, KeyFlag::Delete])
        .retry(Retry::Ambiguous),
    json(CommandId::JsonObjkeys, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Returns the names in the objects at a path")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonObjlen, -2, "1.0.0")
        .syntax("key [path]")
        .summary("Returns the numbers of members of the objects at a path")
        .flags(&[Flag::Readonly])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonDebug, -2, "1.0.0")
        .summary("A container for commands that inspect documents")
        .complexity("Depends on the subcommand")
        .subcommands(DEBUG_SUBCOMMANDS),
];

static DEBUG_SUBCOMMANDS: &[CommandSpec] = &[
    json(CommandId::JsonDebugMemory, -3, "1.0.0")
        .syntax("key [path]")
        .summary("Returns the sizes of the values at a path")
        .flags(&[Flag::Readonly])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access]),
    json(CommandId::JsonDebugHelp, 2, "1.0.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale]),
];
