//! CLIENT ID, INFO, LIST, SETNAME, GETNAME, SETINFO, NO-EVICT, NO-TOUCH, PAUSE, UNPAUSE and UNBLOCK.

use super::{Request, is_keyword, verbatim};
use crate::clients::session::Session;
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_client::mark::{Mark, Usage};
use predis_resp::{CommandId, Reply, parse_integer};
use std::collections::BTreeSet;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Executes one of the CLIENT subcommands of this module.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let session = request.session;
    let args = request.args;
    match request.spec.id {
        CommandId::ClientId => Ok(Reply::Integer(session.id as i64)),
        CommandId::ClientInfo => Ok(verbatim(describe_sessions(request, std::slice::from_ref(session)))),
        CommandId::ClientList => list(request),
        CommandId::ClientSetname => {
            session.labels().name = parse_label(&args[2], "Client names")?;
            Ok(Reply::ok())
        }
        CommandId::ClientGetname => {
            let name = session.labels().name.clone();
            Ok(if name.is_empty() { Reply::Null } else { Reply::Bulk(name) })
        }
        CommandId::ClientSetinfo => set_info(session, &args[2], &args[3]),
        CommandId::ClientNoEvict => {
            parse_on_off(&args[2]).map(|on| session.set_no_evict(on)).map(|()| Reply::ok())
        }
        CommandId::ClientNoTouch => {
            parse_on_off(&args[2]).map(|on| session.no_touch.store(on, Relaxed)).map(|()| Reply::ok())
        }
        CommandId::ClientPause => pause(request),
        CommandId::ClientUnpause => {
            request.server.unpause(session.tenant());
            Ok(Reply::ok())
        }
        CommandId::ClientUnblock => unblock(request),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Executes `CLIENT PAUSE timeout [WRITE|ALL]`, which pauses the clients of the caller's tenant on this node.
fn pause(request: &Request<'_>) -> Result<Reply, Error> {
    let timeout_ms = parse_integer(&request.args[2]).ok_or(Error::TimeoutNotAnInteger)?;
    let writes_only =
        parse_switch(&request.args[3..], "ALL", "WRITE", "CLIENT PAUSE mode must be WRITE or ALL")?;
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| Error::TimeoutNegative)?;
    request.server.pause(request.session.tenant(), timeout_ms, !writes_only);
    Ok(Reply::ok())
}

/// Executes `CLIENT UNBLOCK id [TIMEOUT|ERROR]`. Replies 1 if the connection was blocked, and 0 otherwise.
fn unblock(request: &Request<'_>) -> Result<Reply, Error> {
    let with_error = parse_switch(
        &request.args[3..],
        "TIMEOUT",
        "ERROR",
        "CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
    )?;
    let id = parse_integer(&request.args[2]).ok_or(Error::NotAnInteger)?;
    let reply = if with_error {
        Reply::error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
    } else {
        Reply::NullArray
    };
    let target = u64::try_from(id).ok().and_then(|id| visible_session(request, id));
    Ok(i64::from(target.is_some_and(|session| session.unblock(reply))).into())
}

/// Parses `ON` as true and `OFF` as false.
pub(super) fn parse_on_off(word: &Bytes) -> Result<bool, Error> {
    parse_switch(std::slice::from_ref(word), "OFF", "ON", "syntax error")
}

/// Parses an optional keyword. Returns false for `default` or no argument, true for `alternative`, and the error
/// `message` for anything else.
fn parse_switch(
    args: &[Bytes],
    default: &str,
    alternative: &str,
    message: &'static str,
) -> Result<bool, Error> {
    match args {
        [] => Ok(false),
        [word] if is_keyword(word, default) => Ok(false),
        [word] if is_keyword(word, alternative) => Ok(true),
        _ => Err(Error::Message(message)),
    }
}

/// Validates a client name or library label, which the error calls `name`. Only printable ASCII without spaces is
/// allowed, so that the label cannot break a line of CLIENT LIST.
///
/// Returns a copy, because `value` would keep the connection's whole read buffer alive.
pub(super) fn parse_label(value: &Bytes, name: &'static str) -> Result<Bytes, Error> {
    if value.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        Ok(Bytes::copy_from_slice(value))
    } else {
        Err(Error::InvalidLabel(name))
    }
}

/// Executes `CLIENT SETINFO LIB-NAME name` or `CLIENT SETINFO LIB-VER version`.
fn set_info(session: &Session, option: &Bytes, value: &Bytes) -> Result<Reply, Error> {
    if is_keyword(option, "LIB-NAME") {
        session.labels().lib_name = parse_label(value, "lib-name")?;
        // Another node's proxy and the smart client mark their connections with special library names.
        let mark = Mark::parse(value).filter(|_| session.listener == crate::ListenerKind::Cluster);
        let usage = mark.map(|mark| mark.usage);
        session.is_ordered.store(usage == Some(Usage::Ordered), Relaxed);
        session.is_shared.store(matches!(usage, Some(Usage::Shared | Usage::Ordered)), Relaxed);
        session.is_from_proxy.store(mark.is_some_and(|mark| mark.is_proxy), Relaxed);
        session.is_from_smart_client.store(mark.is_some_and(|mark| !mark.is_proxy), Relaxed);
    } else if is_keyword(option, "LIB-VER") {
        session.labels().lib_ver = parse_label(value, "lib-ver")?;
    } else {
        return Err(Error::UnknownLabel(quoted(option)));
    }
    Ok(Reply::ok())
}

/// Executes `CLIENT LIST [TYPE type | ID id ...]`.
fn list(request: &Request<'_>) -> Result<Reply, Error> {
    let sessions = match &request.args[2..] {
        [] => visible_sessions(request),
        [option, kind] if is_keyword(option, "TYPE") => {
            let kind = parse_client_type(kind)?;
            visible_sessions(request).into_iter().filter(|session| session.client_type() == kind).collect()
        }
        [option, ids @ ..] if is_keyword(option, "ID") && !ids.is_empty() => {
            let ids = ids.iter().map(parse_client_id).collect::<Result<BTreeSet<u64>, Error>>()?;
            ids.into_iter().filter_map(|id| visible_session(request, id)).collect()
        }
        _ => return Err(Error::Syntax),
    };
    Ok(verbatim(describe_sessions(request, &sessions)))
}

/// Returns true if the user may see a connection: any with cluster scope, and otherwise an authenticated connection of the
/// user's tenant.
fn is_visible(request: &Request<'_>, session: &Session) -> bool {
    let is_of_tenant = || session.identity().is_some() && session.tenant() == request.session.tenant();
    !session.is_killed() && (request.has_cluster_scope() || is_of_tenant())
}

/// Returns the connections that the user may see.
pub(super) fn visible_sessions(request: &Request<'_>) -> Vec<Arc<Session>> {
    let mut all = request.server.clients.all();
    all.retain(|session| is_visible(request, session));
    all
}

/// Returns the connection with this id, if the user may see it.
fn visible_session(request: &Request<'_>, id: u64) -> Option<Arc<Session>> {
    request.server.clients.get(id).filter(|session| is_visible(request, session))
}

/// Parses a client id, which must be positive.
fn parse_client_id(arg: &Bytes) -> Result<u64, Error> {
    let id = parse_integer(arg).and_then(|id| u64::try_from(id).ok());
    id.filter(|id| *id > 0).ok_or(Error::InvalidClientId)
}

/// Parses a client type into the name that [`Session::client_type`] uses for it.
pub(super) fn parse_client_type(kind: &Bytes) -> Result<&'static str, Error> {
    ["normal", "master", "replica", "slave", "pubsub"]
        .into_iter()
        .find(|name| is_keyword(kind, name))
        .map(|name| if name == "slave" { "replica" } else { name })
        .ok_or_else(|| Error::UnknownClientType(quoted(kind)))
}

/// Formats one line of CLIENT LIST for each session.
fn describe_sessions(request: &Request<'_>, sessions: &[Arc<Session>]) -> Vec<u8> {
    let now_us = request.server.context.clock.mono_us();
    let mut out = Vec::new();
    for session in sessions {
        session.write_client_info(now_us, &mut out);
        out.push(b'\n');
    }
    out
}
