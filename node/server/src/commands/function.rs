//! FUNCTION LOAD, DELETE, FLUSH, RESTORE, which the cluster agrees on; DUMP, LIST, STATS.

use super::{Request, is};
use crate::error::{Error, quoted};
use crate::glob;
use crate::session::ListenerKind;
use bytes::Bytes;
use predis_resp::{CommandId, Reply};
use predis_script::{Function, Library};
use std::sync::Arc;

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let (_, known) =
        request.server.libraries(request.session.tenant(), &request.server.context.meta.published().state);
    match (request.spec.id, &request.args[2..]) {
        (CommandId::FunctionLoad, [options @ .., text]) => {
            if let Some(option) = options.iter().find(|option| !is(option, "REPLACE")) {
                return Err(Error::Line(format!("ERR Unknown option given: {}", quoted(option))));
            }
            let new = read(request, &[text])?;
            change(request, &new, |name| !options.is_empty() && name == new[0].name)
                .await
                .map(|_| Reply::bulk(new[0].name.clone()))
        }
        (CommandId::FunctionDelete, [name]) => match change(request, &[], |known| known == name).await? {
            // Cluster clients send it to every node, and the first has done it for all.
            false
                if request.session.listener == ListenerKind::Proxy
                    || request.server.context.topology.load().nodes.len() == 1 =>
            {
                Err(Error::Plain("Library not found"))
            }
            _ => Ok(Reply::ok()),
        },
        (CommandId::FunctionFlush, [mode]) if !is(mode, "SYNC") && !is(mode, "ASYNC") => {
            Err(Error::Plain("FUNCTION FLUSH only supports SYNC|ASYNC option"))
        }
        (CommandId::FunctionFlush, [] | [_]) => change(request, &[], |_| true).await.map(|_| Reply::ok()),
        (CommandId::FunctionRestore, [payload, policy @ ..]) if policy.len() < 2 => {
            restore(request, payload, policy.first()).await
        }
        (CommandId::FunctionDump, _) => Ok(Reply::bulk(predis_rdb::dump_functions(
            &known.iter().map(|library| &library.script.text[..]).collect::<Vec<_>>(),
        ))),
        (CommandId::FunctionList, options) => list(&known, options),
        (CommandId::FunctionStats, _) => Ok(stats(request, &known)),
        _ => Err(Error::Line(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try FUNCTION HELP.",
            quoted(&request.args[1])
        ))),
    }
}

fn read<T: AsRef<[u8]>>(request: &Request<'_>, texts: &[T]) -> Result<Vec<Library>, Error> {
    let (server, tenant) = (request.server, request.session.tenant());
    if server.context.engine.memory.is_full(tenant) {
        return Err(Error::OutOfMemory);
    }
    server.read_libraries(tenant, texts).map_err(Error::Line)
}

/// Removes the libraries that go and adds new ones; whether that changed anything.
async fn change(request: &Request<'_>, new: &[Library], goes: impl Fn(&str) -> bool) -> Result<bool, Error> {
    let tenant = request.session.tenant();
    let changed = request.agree(|state| {
        // Cluster clients send it to every node, and the first has done it for all.
        let may_repeat = request.session.listener == ListenerKind::Cluster && state.nodes().len() > 1;
        let is_repeated =
            |old: &Library| may_repeat && new.iter().any(|new| new.script.sha == old.script.sha);
        let change =
            request.server.change_libraries((tenant, state), new, |old| goes(&old.name) || is_repeated(old));
        // FUNCTION RESTORE quotes no name.
        change.map_err(|line| {
            Error::Line(if request.spec.id == CommandId::FunctionLoad {
                line
            } else {
                line.replace('\'', "")
            })
        })
    });
    changed.await
}

/// `FUNCTION RESTORE payload [FLUSH|APPEND|REPLACE]`
async fn restore(request: &Request<'_>, payload: &[u8], policy: Option<&Bytes>) -> Result<Reply, Error> {
    let says = |word| policy.is_some_and(|policy| is(policy, word));
    if policy.is_some() && !["FLUSH", "APPEND", "REPLACE"].into_iter().any(says) {
        return Err(Error::Plain(
            "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ));
    }
    let texts = predis_rdb::undump_functions(payload)
        .map_err(|_| Error::Plain("DUMP payload version or checksum are wrong"))?;
    let new = read(request, &texts)?;
    change(request, &new, |name| says("FLUSH") || says("REPLACE") && new.iter().any(|new| new.name == name))
        .await
        .map(|_| Reply::ok())
}

/// `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`
fn list(known: &[Arc<Library>], options: &[Bytes]) -> Result<Reply, Error> {
    let (mut options, mut pattern, mut with_code) = (options.iter(), None, false);
    while let Some(option) = options.next() {
        if is(option, "WITHCODE") && !with_code {
            with_code = true;
        } else if is(option, "LIBRARYNAME") && pattern.is_none() {
            pattern = Some(options.next().ok_or(Error::Plain("library name argument was not given"))?);
        } else {
            return Err(Error::Line(format!("ERR Unknown argument {}", quoted(option))));
        }
    }
    let function = |Function { name, description, flags }| {
        Reply::map([
            ("name", Reply::bulk(name)),
            ("description", description.map_or(Reply::Null, Reply::bulk)),
            ("flags", Reply::Set(flags.names().map(Reply::simple).collect())),
        ])
    };
    let said = known
        .iter()
        .filter(|library| pattern.is_none_or(|pattern| glob::matches(pattern, &library.name.to_lowercase())))
        .map(|library| {
            let functions = Reply::Array(library.functions.iter().cloned().map(function).collect());
            let facts = [
                ("library_name", Reply::bulk(library.name.clone())),
                ("engine", Reply::text("LUA")),
                ("functions", functions),
            ];
            Reply::map(
                facts
                    .into_iter()
                    .chain(with_code.then(|| ("library_code", Reply::Bulk(library.script.text.clone())))),
            )
        });
    Ok(Reply::Array(said.collect()))
}

fn stats(&Request { server, session, .. }: &Request<'_>, known: &[Arc<Library>]) -> Reply {
    let running = server.context.engine.executor.long_scripts(session.tenant()).pop().map(|script| {
        let took_ms = server.context.clock.mono_us().saturating_sub(script.since_us) / 1000;
        let command = Reply::Array(script.args.iter().cloned().map(Reply::Bulk).collect());
        Reply::map([
            ("name", Reply::Bulk(script.args[1].clone())),
            ("command", command),
            ("duration_ms", Reply::Integer(took_ms as i64)),
        ])
    });
    let counts = [
        ("libraries_count", known.len()),
        ("functions_count", known.iter().map(|library| library.functions.len()).sum()),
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
