//! The FUNCTION subcommands, except KILL.
//!
//! Function libraries are stored in the cluster metadata, so LOAD, DELETE, FLUSH and RESTORE take effect on every node.
//! DUMP, LIST and STATS read this node's state.

use super::{Request, are_flush_options, is_keyword};
use crate::clients::session::ListenerKind;
use crate::commands::glob;
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_resp::{CommandId, Reply};
use predis_script::{Function, Library};
use std::sync::Arc;

/// Executes one of the FUNCTION subcommands of this module.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let (_, libraries) =
        request.server.libraries(request.session.tenant(), &request.server.context.meta.published().state);
    match (request.spec.id, &request.args[2..]) {
        (CommandId::FunctionLoad, [options @ .., source]) => {
            if let Some(option) = options.iter().find(|option| !is_keyword(option, "REPLACE")) {
                return Err(Error::Raw(format!("ERR Unknown option given: {}", quoted(option))));
            }
            let new = parse_libraries(request, &[source])?;
            update_libraries(request, &new, |name| !options.is_empty() && name == new[0].name)
                .await
                .map(|_| Reply::bulk(new[0].name.clone()))
        }
        (CommandId::FunctionDelete, [name]) => {
            match update_libraries(request, &[], |library| library == name).await? {
                // Cluster clients send the command to every node, and the first node deletes the library for all. A
                // missing library is therefore an error only on the proxy listener or in a cluster of one node.
                false
                    if request.session.listener == ListenerKind::Proxy
                        || request.server.context.topology.load().nodes.len() == 1 =>
                {
                    Err(Error::Message("Library not found"))
                }
                _ => Ok(Reply::ok()),
            }
        }
        (CommandId::FunctionFlush, mode @ [_]) if !are_flush_options(mode) => {
            Err(Error::Message("FUNCTION FLUSH only supports SYNC|ASYNC option"))
        }
        (CommandId::FunctionFlush, [] | [_]) => {
            update_libraries(request, &[], |_| true).await.map(|_| Reply::ok())
        }
        (CommandId::FunctionRestore, [payload, policy @ ..]) if policy.len() < 2 => {
            restore(request, payload, policy.first()).await
        }
        (CommandId::FunctionDump, _) => Ok(Reply::bulk(predis_rdb::dump_functions(
            &libraries.iter().map(|library| &library.script.text[..]).collect::<Vec<_>>(),
        ))),
        (CommandId::FunctionList, options) => list(&libraries, options),
        (CommandId::FunctionStats, _) => Ok(stats(request, &libraries)),
        _ => Err(Error::Raw(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try FUNCTION HELP.",
            quoted(&request.args[1])
        ))),
    }
}

/// Compiles the source code of libraries. Fails with an OOM error if the tenant's memory is full.
fn parse_libraries<T: AsRef<[u8]>>(request: &Request<'_>, sources: &[T]) -> Result<Vec<Library>, Error> {
    let server = request.server;
    let tenant = request.session.tenant();
    if server.context.engine.memory.is_full(tenant) {
        return Err(Error::OutOfMemory);
    }
    server.parse_libraries(tenant, sources).map_err(Error::Raw)
}

/// Removes the tenant's libraries whose names `should_remove` accepts and adds `new`, in one change to the cluster
/// metadata. Returns true if anything changed.
async fn update_libraries(
    request: &Request<'_>,
    new: &[Library],
    should_remove: impl Fn(&str) -> bool + Sync,
) -> Result<bool, Error> {
    let tenant = request.session.tenant();
    super::replication::ensure_not_following(request)?;
    let changed = request.propose(|state| {
        // Cluster clients send the command to every node, and the first node loads the library for all. Loading
        // identical code again must therefore not fail with "already exists".
        let may_repeat = request.session.listener == ListenerKind::Cluster && state.nodes().len() > 1;
        let is_repeated =
            |old: &Library| may_repeat && new.iter().any(|new| new.script.sha == old.script.sha);
        let action = request
            .server
            .plan_library_change(tenant, state, new, |old| should_remove(&old.name) || is_repeated(old));
        // In Redis, the errors of FUNCTION RESTORE do not put the library's name in quotes.
        action.map_err(|message| {
            Error::Raw(if request.spec.id == CommandId::FunctionLoad {
                message
            } else {
                message.replace('\'', "")
            })
        })
    });
    changed.await
}

/// Executes `FUNCTION RESTORE payload [FLUSH|APPEND|REPLACE]`.
async fn restore(request: &Request<'_>, payload: &[u8], policy: Option<&Bytes>) -> Result<Reply, Error> {
    let policy_is = |word| policy.is_some_and(|policy| is_keyword(policy, word));
    if policy.is_some() && !["FLUSH", "APPEND", "REPLACE"].into_iter().any(policy_is) {
        return Err(Error::Message(
            "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ));
    }
    let sources = predis_rdb::undump_functions(payload)
        .map_err(|_| Error::Message("DUMP payload version or checksum are wrong"))?;
    let new = parse_libraries(request, &sources)?;
    update_libraries(request, &new, |name| {
        policy_is("FLUSH") || policy_is("REPLACE") && new.iter().any(|new| new.name == name)
    })
    .await
    .map(|_| Reply::ok())
}

/// Executes `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`.
fn list(libraries: &[Arc<Library>], options: &[Bytes]) -> Result<Reply, Error> {
    let mut options = options.iter();
    let mut pattern = None;
    let mut with_code = false;
    while let Some(option) = options.next() {
        if is_keyword(option, "WITHCODE") && !with_code {
            with_code = true;
        } else if is_keyword(option, "LIBRARYNAME") && pattern.is_none() {
            pattern = Some(options.next().ok_or(Error::Message("library name argument was not given"))?);
        } else {
            return Err(Error::Raw(format!("ERR Unknown argument {}", quoted(option))));
        }
    }
    let describe_function = |Function { name, description, flags }| {
        Reply::map([
            ("name", Reply::bulk(name)),
            ("description", description.map_or(Reply::Null, Reply::bulk)),
            ("flags", Reply::Set(flags.names().map(Reply::simple).collect())),
        ])
    };
    let pattern = pattern.map(|pattern| glob::Pattern::new(pattern));
    let entries = libraries
        .iter()
        .filter(|library| {
            pattern.as_ref().is_none_or(|pattern| pattern.matches(&library.name.to_lowercase()))
        })
        .map(|library| {
            let functions = Reply::Array(library.functions.iter().cloned().map(describe_function).collect());
            let fields = [
                ("library_name", Reply::bulk(library.name.clone())),
                ("engine", Reply::text("LUA")),
                ("functions", functions),
            ];
            Reply::map(
                fields
                    .into_iter()
                    .chain(with_code.then(|| ("library_code", Reply::Bulk(library.script.text.clone())))),
            )
        });
    Ok(Reply::Array(entries.collect()))
}

/// Executes FUNCTION STATS. If several of the tenant's scripts are running long on this node, only one is reported.
fn stats(&Request { server, session, .. }: &Request<'_>, libraries: &[Arc<Library>]) -> Reply {
    let running = server.context.engine.executor.long_scripts(session.tenant()).pop().map(|script| {
        let duration_ms = server.context.clock.mono_us().saturating_sub(script.since_us) / 1000;
        let command = Reply::Array(script.args.iter().cloned().map(Reply::Bulk).collect());
        Reply::map([
            ("name", Reply::Bulk(script.args[1].clone())),
            ("command", command),
            ("duration_ms", Reply::Integer(duration_ms as i64)),
        ])
    });
    let counts = [
        ("libraries_count", libraries.len()),
        ("functions_count", libraries.iter().map(|library| library.functions.len()).sum()),
    ];
    Reply::map([
        ("running_script", running.unwrap_or(Reply::Null)),
        (
            "engines",
            Reply::map([(
                "LUA",
                Reply::map(counts.map(|(name, count)| (name, Reply::Integer(count as i64)))),
            )]),
        ),
    ])
}
