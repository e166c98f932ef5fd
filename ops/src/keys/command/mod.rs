//! The command line: each request executes one command as the viewer, on connections of its own.

mod format;
mod route;
mod rules;
mod table;

pub(super) use table::table;

use super::{
    connection::{Args, Touch},
    error::{Error, error_code},
    reply::Reply,
    session::Session,
    text,
};
use crate::web::{
    Console,
    access::{Permission, Viewer},
};
use axum::{Json, extract::State, http::HeaderMap, response::Result as HttpResult};
use predis_resp::{CommandId, CommandSpec};
use predis_types::{Database, limits::MAX_INLINE_BYTES};
use route::{NodeReply, Target};
use serde::{Deserialize, Serialize};
use std::time::Instant;

/// The audit log keeps this much of a key.
const AUDITED_KEY_BYTES: usize = 128;

#[derive(Deserialize)]
pub(super) struct CommandRequest {
    /// The command, with redis-cli's quoting.
    line: String,
    #[serde(default)]
    db: i64,
    /// The name of the node that executes a command without keys, or `*` for all nodes.
    node: Option<String>,
    /// True if the viewer has confirmed a dangerous command.
    #[serde(default)]
    confirmed: bool,
}

/// What became of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Reply,
    Error,
    /// The command was not executed, and `text` is its consequence.
    NeedsConfirmation,
}

/// The reply of `/api/keys/command`.
#[derive(Debug, Serialize)]
pub(super) struct CommandView {
    outcome: Outcome,
    /// The reply as redis-cli prints it.
    text: String,
    /// What the viewer should know about the reply.
    note: Option<String>,
    /// The nodes that executed a command without keys.
    nodes: Vec<String>,
    /// The time from sending the command to its reply, including the time to connect.
    duration_us: Option<u64>,
    /// The database for the next command, which SELECT changes.
    db: i64,
    /// True if the line may contain a secret, and should stay out of the history.
    is_sensitive: bool,
}

impl CommandView {
    fn new(request: &CommandRequest, outcome: Outcome, text: String) -> CommandView {
        let is_sensitive = rules::is_sensitive(&request.line);
        CommandView {
            outcome,
            text,
            note: None,
            nodes: Vec::new(),
            duration_us: None,
            db: request.db,
            is_sensitive,
        }
    }

    fn error(request: &CommandRequest, message: impl std::fmt::Display) -> CommandView {
        CommandView::new(request, Outcome::Error, format!("(error) {message}"))
    }
}

/// A command that can be sent.
#[derive(Debug)]
struct Command {
    spec: &'static CommandSpec,
    args: Args,
}

/// Handles `POST /api/keys/command`.
pub(super) async fn execute(
    State(console): State<Console>,
    viewer: Viewer,
    headers: HeaderMap,
    Json(request): Json<CommandRequest>,
) -> HttpResult<Json<CommandView>> {
    viewer.require(Permission::ViewValues)?;
    let command = match parse(&request) {
        Ok(command) => command,
        Err(message) => return Ok(Json(CommandView::error(&request, message))),
    };
    if let Some(consequence) = rules::danger(command.spec).filter(|_| !request.confirmed) {
        return Ok(Json(CommandView::new(&request, Outcome::NeedsConfirmation, consequence.to_owned())));
    }
    // SELECT is sent in database 0, so that it also leads out of a database that the server does not have.
    let database = if command.spec.id == CommandId::Select { 0 } else { request.db };
    let session = Session::open(&console, &viewer, &headers, database, Touch::Yes).await?;
    let target = match request.node.as_deref() {
        None => Target::AnyNode,
        Some("*") => Target::AllNodes,
        Some(name) => Target::Node(session.node_named(name)?),
    };
    // A task of its own records the audit entry even if the browser disconnects.
    let task = tokio::spawn(run(console, viewer.actor(), session, command, target, request));
    Ok(Json(task.await.map_err(|error| Error::Failed(error.to_string()))??))
}

/// Splits a line into arguments, and returns the error message if the command cannot be sent.
fn parse(request: &CommandRequest) -> Result<Command, String> {
    if request.line.len() > MAX_INLINE_BYTES {
        return Err(format!(
            "ERR the line is longer than {} KiB. Use redis-cli for large values.",
            MAX_INLINE_BYTES >> 10
        ));
    }
    let args = predis_resp::split_inline(&request.line.clone().into()).map_err(
        |_| "ERR unbalanced quotes. A closing quote must be followed by a space or by the end of the line.",
    )?;
    if args.is_empty() {
        return Err("ERR the line has no command".to_owned());
    }
    let spec = predis_resp::lookup(&args).map_err(|error| error.to_string())?;
    spec.check_arity(args.len()).map_err(|error| error.to_string())?;
    if let Some(reason) = rules::unsupported(spec) {
        return Err(format!("ERR {} is not available in the console. {reason}", rules::display_name(spec)));
    }
    rules::check_blocking(spec, &args)?;
    Ok(Command { spec, args })
}

/// Executes a command, and records it in the audit log if it may have changed something.
async fn run(
    console: Console,
    actor: String,
    mut session: Session,
    command: Command,
    target: Target,
    request: CommandRequest,
) -> Result<CommandView, Error> {
    let is_change = rules::is_change(command.spec, &command.args);
    let tenant = if is_change { Some(session.tenant_name().await?) } else { None };
    let started = Instant::now();
    let result = route::execute(&mut session, command.spec, &command.args, target).await;
    let duration_us = Some(started.elapsed().as_micros() as u64);

    if let Some(tenant) = tenant {
        let was_denied = match &result {
            Ok(executed) => executed.replies.iter().all(|node| is_denial(&node.reply, command.spec)),
            Err(error) => error.is_about_credentials(),
        };
        if !was_denied {
            console.ops.audit.record(&actor, "command", &audit_subject(&command, &tenant, request.db));
        }
    }

    let executed = match result {
        Ok(executed) => executed,
        Err(error) if error.is_about_credentials() => return Err(error),
        Err(error) => {
            let is_uncertain = is_change && !matches!(error, Error::Unreachable(_));
            let note =
                is_uncertain.then(|| "The command may have been executed, or a part of it.".to_owned());
            return Ok(CommandView { note, duration_us, ..CommandView::error(&request, error) });
        }
    };
    let has_failed = executed.replies.iter().any(|node| matches!(node.reply, Reply::Error(_)));
    let outcome = if has_failed { Outcome::Error } else { Outcome::Reply };
    let mut view = CommandView::new(&request, outcome, format_replies(command.spec, &executed.replies));
    if command.spec.id == CommandId::Select && !has_failed {
        let selected = predis_resp::parse_integer(&command.args[1]).and_then(Database::new);
        view.db = selected.map_or(view.db, |database| database.number().into());
    }
    let nodes = executed.replies.into_iter().filter_map(|reply| reply.node).collect();
    Ok(CommandView { note: executed.note, nodes, duration_us, ..view })
}

/// Returns true if the node rejected the whole command because of the viewer's role. A script may have written before that.
fn is_denial(reply: &Reply, spec: &CommandSpec) -> bool {
    matches!(reply, Reply::Error(line) if error_code(line) == "NOPERM") && !spec.runs_script()
}

/// Formats one reply, or those of several nodes under their names.
fn format_replies(spec: &CommandSpec, replies: &[NodeReply]) -> String {
    let format_one = |NodeReply { node, reply }: &NodeReply| match node {
        Some(node) if replies.len() > 1 => format!("# {node}\n{}", format::reply(spec.id, reply)),
        _ => format::reply(spec.id, reply),
    };
    replies.iter().map(format_one).collect::<Vec<_>>().join("\n")
}

/// Describes a command by its name and first key. Other arguments are left out, because they can be values or secrets.
fn audit_subject(Command { spec, args }: &Command, tenant: &str, db: i64) -> String {
    let mut subject = rules::display_name(spec);
    let mut keys = spec.keys_of(args);
    if let Some(key) = keys.next().map(|index| &args[index]) {
        let ellipsis = if key.len() > AUDITED_KEY_BYTES { "…" } else { "" };
        subject += &format!(" {}{ellipsis}", text::escape(&key[..key.len().min(AUDITED_KEY_BYTES)]));
    }
    match keys.count() {
        0 => {}
        1 => subject += " and 1 more key",
        more => subject += &format!(" and {more} more keys"),
    }
    format!("{subject} (tenant {tenant}, db {db})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::connection::args;

    fn parse_line(line: &str) -> Result<Command, String> {
        parse(&CommandRequest { line: line.to_owned(), db: 0, node: None, confirmed: false })
    }

    #[test]
    fn quoting_follows_redis_cli() {
        let command = parse_line(r#"  hset "a b\x00\xff" 'it\'s \n' é  "#).unwrap();
        assert_eq!(command.args, args!["hset", b"a b\0\xff", "it's \\n", "é"]);
        // A line break cannot smuggle in a second command.
        assert_eq!(parse_line("del a\r\nflushall").unwrap().args, args!["del", "a", "flushall"]);
    }

    #[test]
    fn a_line_that_cannot_be_sent_gets_the_reason() {
        for (line, reason) in [
            (" ", "ERR the line has no command"),
            ("get \"a", "ERR unbalanced quotes"),
            ("nonsense", "ERR unknown command 'nonsense'"),
            ("get", "ERR wrong number of arguments for 'get'"),
            ("subscribe news", "ERR SUBSCRIBE is not available in the console."),
            ("client reply off", "ERR CLIENT REPLY is not available in the console."),
            ("blpop jobs 0", "ERR the console waits at most 5 s"),
            (&format!("set a {}", "x".repeat(70_000)), "ERR the line is longer than 64 KiB"),
        ] {
            let message = parse_line(line).unwrap_err();
            assert!(message.starts_with(reason), "{message}");
        }
    }

    #[test]
    fn the_audit_entry_has_no_values() {
        let subject = |line: &str| audit_subject(&parse_line(line).unwrap(), "acme", 2);
        assert_eq!(subject(r#"set "a\nb" secret"#), r"SET a\nb (tenant acme, db 2)");
        assert_eq!(subject("mset a secret b secret"), "MSET a and 1 more key (tenant acme, db 2)");
        assert_eq!(subject("eval secret 3 a b c secret"), "EVAL a and 2 more keys (tenant acme, db 2)");
        assert_eq!(subject("config set requirepass secret"), "CONFIG SET (tenant acme, db 2)");
        assert_eq!(subject("acl setuser ada >secret"), "ACL SETUSER (tenant acme, db 2)");
        assert_eq!(
            subject(&format!("del {}", "k".repeat(500))),
            format!("DEL {}… (tenant acme, db 2)", "k".repeat(128))
        );
    }
}
