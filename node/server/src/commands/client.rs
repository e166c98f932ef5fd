//! CLIENT ID, INFO, LIST, SETNAME, GETNAME, SETINFO, NO-EVICT, NO-TOUCH, PAUSE, UNPAUSE, UNBLOCK.

use super::{Request, is, text};
use crate::error::{Error, quoted};
use crate::session::Session;
use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_integer};
use std::sync::{Arc, atomic::Ordering::Relaxed};

pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let (session, args) = (request.session, request.args);
    match request.spec.id {
        CommandId::ClientId => Ok(Reply::Integer(session.id as i64)),
        CommandId::ClientInfo => Ok(text(lines(request, std::slice::from_ref(session)))),
        CommandId::ClientList => list(request),
        CommandId::ClientSetname => {
            session.labels().name = valid_label(&args[2], "Client names")?;
            Ok(Reply::ok())
        }
        CommandId::ClientGetname => {
            let name = session.labels().name.clone();
            Ok(if name.is_empty() { Reply::Null } else { Reply::Bulk(name) })
        }
        CommandId::ClientSetinfo => set_info(session, &args[2], &args[3]),
        CommandId::ClientNoEvict => is_on(&args[2]).map(|on| session.set_no_evict(on)).map(|()| Reply::ok()),
        CommandId::ClientNoTouch => {
            is_on(&args[2]).map(|on| session.no_touch.store(on, Relaxed)).map(|()| Reply::ok())
        }
        CommandId::ClientPause => {
            let ms = parse_integer(&args[2]).ok_or(Error::TimeoutNotAnInteger)?;
            let holds_reads =
                !is_second(&args[3..], ["ALL", "WRITE"], "CLIENT PAUSE mode must be WRITE or ALL")?;
            request.server.pause(
                session.tenant(),
                u64::try_from(ms).map_err(|_| Error::TimeoutNegative)?,
                holds_reads,
            );
            Ok(Reply::ok())
        }
        CommandId::ClientUnpause => {
            request.server.unpause(session.tenant());
            Ok(Reply::ok())
        }
        CommandId::ClientUnblock => {
            let fails = is_second(
                &args[3..],
                ["TIMEOUT", "ERROR"],
                "CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
            )?;
            let id = parse_integer(&args[2]).ok_or(Error::NotAnInteger)?;
            let reply = if fails {
                Reply::error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
            } else {
                Reply::NullArray
            };
            Ok(i64::from(
                visible(request)
                    .iter()
                    .find(|other| other.id as i64 == id)
                    .is_some_and(|other| other.unblock(reply)),
            )
            .into())
        }
        _ => Err(Error::NotHere(request.spec.name)),
    }
}

pub(super) fn is_on(word: &Bytes) -> Result<bool, Error> {
    is_second(std::slice::from_ref(word), ["OFF", "ON"], "syntax error")
}

/// Whether an optional argument is the second of two words.
fn is_second(args: &[Bytes], [first, second]: [&str; 2], rule: &'static str) -> Result<bool, Error> {
    match args {
        [] => Ok(false),
        [word] if is(word, first) || is(word, second) => Ok(is(word, second)),
        _ => Err(Error::Plain(rule)),
    }
}

/// A name as it is to be stored: it must not break the line that describes the connection. Copied, because the
/// argument shares the memory of the buffer it was read into.
pub(super) fn valid_label(given: &Bytes, what: &'static str) -> Result<Bytes, Error> {
    if given.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        Ok(Bytes::copy_from_slice(given))
    } else {
        Err(Error::BadLabel(what))
    }
}

fn set_info(session: &Session, option: &Bytes, value: &Bytes) -> Result<Reply, Error> {
    if is(option, "LIB-NAME") {
        session.labels().lib_name = valid_label(value, "lib-name")?;
        let is_shared =
            session.listener == crate::ListenerKind::Cluster && value == predis_resp::SHARED_CONNECTION;
        session.is_shared.store(is_shared, std::sync::atomic::Ordering::Relaxed);
    } else if is(option, "LIB-VER") {
        session.labels().lib_ver = valid_label(value, "lib-ver")?;
    } else {
        return Err(Error::UnknownLabel(quoted(option)));
    }
    Ok(Reply::ok())
}

/// `CLIENT LIST [TYPE type] [ID id ...]`
fn list(request: &Request<'_>) -> Result<Reply, Error> {
    let all = visible(request);
    let sessions = match &request.args[2..] {
        [] => all,
        [option, kind] if is(option, "TYPE") => {
            let kind = client_type(kind)?;
            all.into_iter().filter(|session| session.kind() == kind).collect()
        }
        [option, ids @ ..] if is(option, "ID") && !ids.is_empty() => {
            let ids = ids.iter().map(client_id).collect::<Result<Vec<u64>, Error>>()?;
            all.into_iter().filter(|session| ids.contains(&session.id)).collect()
        }
        _ => return Err(Error::Syntax),
    };
    Ok(text(lines(request, &sessions)))
}

/// The connections that the user may see: its tenant's, or, for who looks after the cluster, all.
pub(super) fn visible(request: &Request<'_>) -> Vec<Arc<Session>> {
    let tenant = request.session.tenant();
    let mut all = request.server.clients.all();
    if !request.is_of_cluster() {
        all.retain(|session| session.identity().is_some() && session.tenant() == tenant);
    }
    all
}

fn client_id(arg: &Bytes) -> Result<u64, Error> {
    let id = parse_integer(arg).and_then(|id| u64::try_from(id).ok());
    id.filter(|id| *id > 0).ok_or(Error::InvalidClientId)
}

/// A type of clients, by the name that [`Session::kind`] gives it.
pub(super) fn client_type(kind: &Bytes) -> Result<&'static str, Error> {
    ["normal", "master", "replica", "slave", "pubsub"]
        .into_iter()
        .find(|name| is(kind, name))
        .ok_or_else(|| Error::UnknownClientType(quoted(kind)))
}

fn lines(request: &Request<'_>, sessions: &[Arc<Session>]) -> Vec<u8> {
    let now_us = request.server.context.clock.mono_us();
    let mut out = Vec::new();
    for session in sessions {
        session.describe(now_us, &mut out);
        out.push(b'\n');
    }
    out
}
