//! COMMAND and its subcommands, which describe the command table to clients.

use super::{Request, is_keyword};
use crate::error::Error;
use crate::glob;
use bytes::Bytes;
use predis_resp::{
    CommandId, CommandSpec, Reply, command_count, command_docs_reply, command_getkeys_reply,
    command_info_reply, commands, find,
};

/// Executes COMMAND or one of its subcommands.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let args = request.args;
    match request.spec.id {
        CommandId::Command => Ok(describe_all()),
        CommandId::CommandCount => Ok(Reply::Integer(command_count() as i64)),
        CommandId::CommandInfo if args.len() == 2 => Ok(describe_all()),
        CommandId::CommandInfo => {
            let describe = |name: &Bytes| find(name).map_or(Reply::Null, command_info_reply);
            Ok(Reply::Array(args[2..].iter().map(describe).collect()))
        }
        CommandId::CommandDocs => Ok(docs(&args[2..])),
        CommandId::CommandGetkeys => Ok(command_getkeys_reply(&args[2..], false)),
        CommandId::CommandGetkeysandflags => Ok(command_getkeys_reply(&args[2..], true)),
        CommandId::CommandList => list(&args[2..]),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Returns the COMMAND INFO entries of all commands.
fn describe_all() -> Reply {
    Reply::Array(commands().map(command_info_reply).collect())
}

/// Executes `COMMAND DOCS [name ...]`. Unknown names are skipped, and no names means all commands.
fn docs(names: &[Bytes]) -> Reply {
    let entry = |spec: &'static CommandSpec| (Reply::text(spec.name), command_docs_reply(spec));
    if names.is_empty() {
        return Reply::Map(commands().map(entry).collect());
    }
    Reply::Map(names.iter().filter_map(|name| find(name)).map(entry).collect())
}

/// Executes `COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]`.
fn list(args: &[Bytes]) -> Result<Reply, Error> {
    let filter: Box<dyn Fn(&CommandSpec) -> bool + '_> = match args {
        [] => Box::new(|_| true),
        [option, kind, value] if is_keyword(option, "FILTERBY") => {
            if is_keyword(kind, "MODULE") {
                // Predis has no modules, so no command matches.
                Box::new(|_| false)
            } else if is_keyword(kind, "ACLCAT") {
                Box::new(|spec| spec.categories.iter().any(|category| is_keyword(value, category.name())))
            } else if is_keyword(kind, "PATTERN") {
                Box::new(|spec| glob::matches(value, spec.name))
            } else {
                return Err(Error::Syntax);
            }
        }
        _ => return Err(Error::Syntax),
    };
    let with_subcommands = commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
    let names = with_subcommands.filter(|spec| filter(spec)).map(|spec| Reply::text(spec.name));
    Ok(Reply::Array(names.collect()))
}
