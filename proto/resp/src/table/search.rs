//! The command table entries for search. Their versions are those of Redis's search module.

use crate::{Category, CommandId, CommandSpec, Flag, Group, Retry, Role};

const fn search(id: CommandId, arity: i32, since: &'static str) -> CommandSpec {
    CommandSpec::new(id, arity, Group::Search, since).flags(&[Flag::Noscript]).categories(&[Category::Search])
}

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    search(CommandId::FtCreate, -5, "1.0.0")
        .syntax("index [ON <HASH | JSON>] [PREFIX count:integer prefix...] [option...] SCHEMA field definition...")
        .summary("Creates a search index")
        .complexity("O(1); existing keys are indexed in the background")
        .flags(&[Flag::Write])
        .retry(Retry::Ambiguous),
    search(CommandId::FtAlter, -6, "1.0.0")
        .syntax("index SCHEMA ADD field definition...")
        .summary("Adds fields to a search index")
        .complexity("O(1); existing keys are indexed again in the background")
        .flags(&[Flag::Write])
        .retry(Retry::Ambiguous),
    search(CommandId::FtDropindex, -2, "2.0.0")
        .syntax("index [DD]")
        .summary("Drops a search index, and with DD also deletes its documents")
        .complexity("O(1), or O(N) with DD, where N is the number of documents")
        .flags(&[Flag::Write])
        .categories(&[Category::Dangerous])
        .retry(Retry::Ambiguous),
    search(CommandId::FtInfo, 2, "1.0.0")
        .syntax("index")
        .summary("Returns the definition and the state of a search index")
        .complexity("O(1) for every partition")
        .flags(&[Flag::Readonly]),
    search(CommandId::FtList, 1, "2.0.0")
        .summary("Lists the search indexes")
        .complexity("O(N), where N is the number of indexes")
        .flags(&[Flag::Readonly]),
    search(CommandId::FtSearch, -3, "1.0.0")
        .syntax("index query [SORTBY field [ASC | DESC]] [LIMIT offset:integer count:integer] [option...]")
        .summary("Finds documents by their text, tags, numbers and vectors")
        .complexity("O(N), where N is the number of documents that match a part of the query")
        .flags(&[Flag::Readonly]),
    search(CommandId::FtAggregate, -3, "1.1.0")
        .syntax("index query [LOAD count:integer field...] [step...] [WITHCURSOR] [option...]")
        .summary("Groups, transforms, filters and sorts the documents that match a query")
        .complexity("O(N log N), where N is the number of documents that match the query")
        .flags(&[Flag::Readonly]),
    search(CommandId::FtAliasadd, 3, "1.0.0")
        .syntax("alias index")
        .summary("Adds an alias for a search index")
        .complexity("O(N), where N is the number of indexes")
        .flags(&[Flag::Write])
        .retry(Retry::Ambiguous),
    search(CommandId::FtAliasupdate, 3, "1.0.0")
        .syntax("alias index")
        .summary("Adds an alias, or points it at another search index")
        .complexity("O(N), where N is the number of indexes")
        .flags(&[Flag::Write])
        .retry(Retry::Ambiguous),
    search(CommandId::FtAliasdel, 2, "1.0.0")
        .syntax("alias")
        .summary("Removes an alias of a search index")
        .complexity("O(N), where N is the number of indexes")
        .flags(&[Flag::Write])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::FtCursor, -2, Group::Search, "1.1.0")
        .summary("A container for commands on the cursors of FT.AGGREGATE")
        .complexity("Depends on the subcommand")
        .subcommands(CURSOR),
];

/// These lack the flag `readonly`, on which clients repeat a command: a repeated read would skip rows.
static CURSOR: &[CommandSpec] = &[
    CommandSpec::new(CommandId::FtCursorHelp, 2, Group::Search, "1.1.0")
        .summary("Lists the subcommands")
        .complexity("O(1)")
        .flags(&[Flag::Loading, Flag::Stale])
        .categories(&[Category::Search]),
    search(CommandId::FtCursorDel, 4, "1.1.0")
        .syntax("index cursor:integer")
        .summary("Deletes a cursor")
        .complexity("O(N), where N is the number of rows that are left")
        .categories(&[Category::Read])
        .role(Role::ReadOnly)
        .retry(Retry::Ambiguous),
    search(CommandId::FtCursorRead, -4, "1.1.0")
        .syntax("index cursor:integer [COUNT count:integer]")
        .summary("Reads the next rows of a cursor")
        .complexity("O(N), where N is the number of returned rows")
        .categories(&[Category::Read])
        .role(Role::ReadOnly)
        .retry(Retry::Ambiguous),
];
