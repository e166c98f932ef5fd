//! The commands that read strings: GET, GETDEL, GETEX, MGET and STRLEN.

use predis_resp::Reply;

use super::deadline::{Deadline, Unit};
use super::{bulk, length};
use crate::error::CommandError;
use crate::request::Request;
use crate::responder::Responder;
use crate::store::Store;

/// `GET key`
#[inline(always)]
pub(crate) fn get(
    store: &mut Store<'_>,
    request: &Request<'_>,
    responder: &mut impl Responder,
) -> Result<(), CommandError> {
    store.read_with(
        request.key(),
        #[inline(always)]
        |found| {
            let entry = found.map(|(_, entry)| entry);
            if entry.is_some_and(|entry| !entry.form().is_string()) {
                return Err(CommandError::WrongType);
            }
            responder.send_entry(entry);
            Ok(())
        },
    )
}

/// `MGET key [key ...]`. As in Redis, a key of another type reads as nil.
#[inline(never)]
pub(crate) fn mget(
    store: &mut Store<'_>,
    request: &Request<'_>,
    responder: &mut impl Responder,
) -> Result<(), CommandError> {
    responder.begin_array(request.args.len() - 1);
    let keys = store.prefetch(request.args[1..].iter().copied());
    let misses_before = store.keyspace.counters.misses;
    for &key in &keys {
        store.read_with(key, |found| {
            responder.send_entry(found.map(|(_, entry)| entry).filter(|entry| entry.form().is_string()))
        });
    }
    if store.keyspace.counters.misses > misses_before + 1 {
        store.note_batch(&keys);
    }
    Ok(())
}

/// `STRLEN key`
pub(crate) fn strlen(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let Some(at) = store.read(request.key()) else { return Ok(Reply::Integer(0)) };
    Ok(Reply::Integer(length(store.entry(at).string_len()?)))
}

/// `GETDEL key`
pub(crate) fn getdel(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let found = store.peek(request.key());
    let old = bulk(store, found)?;
    if found.is_some() {
        store.delete(request.key());
    }
    Ok(old)
}

/// The change that GETEX makes to a key's expiry time.
enum ExpiryChange<'a> {
    Keep,
    Persist,
    Until(Deadline<'a>),
}

/// Parses the options of GETEX. If an option is repeated, the last occurrence applies. Different options are mutually
/// exclusive.
fn parse_getex_options<'a>(options: &[&'a [u8]]) -> Result<ExpiryChange<'a>, CommandError> {
    let mut change = ExpiryChange::Keep;
    let mut rest = options.iter();
    while let Some(option) = rest.next() {
        let unit = Unit::named(option);
        change = match (unit, change) {
            (None, ExpiryChange::Keep | ExpiryChange::Persist) if option.eq_ignore_ascii_case(b"PERSIST") => {
                ExpiryChange::Persist
            }
            (Some(unit), ExpiryChange::Keep) => deadline(unit, rest.next())?,
            (Some(unit), ExpiryChange::Until(previous)) if previous.unit == unit => {
                deadline(unit, rest.next())?
            }
            _ => return Err(CommandError::Syntax),
        };
    }
    Ok(change)
}

fn deadline<'a>(unit: Unit, argument: Option<&&'a [u8]>) -> Result<ExpiryChange<'a>, CommandError> {
    let argument = argument.ok_or(CommandError::Syntax)?;
    Ok(ExpiryChange::Until(Deadline { unit, argument }))
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`
pub(crate) fn getex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let change = parse_getex_options(&request.args[2..])?;
    let key = request.key();
    let Some(at) = store.read(key) else { return Ok(Reply::Null) };
    let value = bulk(store, Some(at))?;
    let current = store.entry(at).expire_at_ms();
    let wanted = match change {
        ExpiryChange::Keep => current,
        ExpiryChange::Persist => None,
        ExpiryChange::Until(deadline) => Some(deadline.at_ms(&store.cx, "getex")?),
    };
    if wanted != current {
        // An expiry time that has already passed deletes the key.
        match wanted {
            Some(at) if at <= store.now_ms() => store.delete(key),
            at => store.expire(key, at),
        }
    }
    Ok(value)
}
