//! COMMAND and its subcommands, which describe the command table to clients.

use super::{Request, is_keyword, modules::MODULES};
use crate::commands::glob;
use crate::error::Error;
use bytes::Bytes;
use predis_resp::{
    CommandId, CommandSpec, Reply, command_docs_reply, command_getkeys_reply, command_info_reply, commands,
    find,
};

/// Executes COMMAND or one of its subcommands.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let args = request.args;
    // Commands that `rename-command` has renamed or disabled are left out.
    let renames = &request.server.context.access_config.renames;
    let all = commands().filter(|spec| !renames.hides(spec.id));
    let find = |name: &Bytes| find(name).filter(|spec| !renames.hides(spec.id));
    match request.spec.id {
        CommandId::Command => Ok(Reply::Array(all.map(command_info_reply).collect())),
        CommandId::CommandCount => Ok(Reply::Integer(all.count() as i64)),
        CommandId::CommandInfo if args.len() == 2 => Ok(Reply::Array(all.map(command_info_reply).collect())),
        CommandId::CommandInfo => {
            let describe = |name: &Bytes| find(name).map_or(Reply::Null, command_info_reply);
            Ok(Reply::Array(args[2..].iter().map(describe).collect()))
        }
        CommandId::CommandDocs if args.len() == 2 => Ok(docs(all)),
        CommandId::CommandDocs => Ok(docs(args[2..].iter().filter_map(find))),
        CommandId::CommandGetkeys => Ok(command_getkeys_reply(&args[2..], false)),
        CommandId::CommandGetkeysandflags => Ok(command_getkeys_reply(&args[2..], true)),
        CommandId::CommandList => list(all, &args[2..]),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Returns the reply to COMMAND DOCS.
fn docs(specs: impl Iterator<Item = &'static CommandSpec>) -> Reply {
    Reply::Map(specs.map(|spec| (Reply::text(spec.name), command_docs_reply(spec))).collect())
}

/// Executes `COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]`.
fn list(all: impl Iterator<Item = &'static CommandSpec>, args: &[Bytes]) -> Result<Reply, Error> {
    let filter: Box<dyn Fn(&CommandSpec) -> bool + '_> = match args {
        [] => Box::new(|_| true),
        [option, kind, value] if is_keyword(option, "FILTERBY") => {
            if is_keyword(kind, "MODULE") {
                Box::new(|spec| {
                    MODULES.iter().any(|module| module.group == spec.group && *value == module.name)
                })
            } else if is_keyword(kind, "ACLCAT") {
                Box::new(|spec| spec.categories.iter().any(|category| is_keyword(value, category.name())))
            } else if is_keyword(kind, "PATTERN") {
                let pattern = glob::Pattern::new(value);
                Box::new(move |spec| pattern.matches(spec.name))
            } else {
                return Err(Error::Syntax);
            }
        }
        _ => return Err(Error::Syntax),
    };
    let with_subcommands = all.flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
    let names = with_subcommands.filter(|spec| filter(spec)).map(|spec| Reply::text(spec.name));
    Ok(Reply::Array(names.collect()))
}
