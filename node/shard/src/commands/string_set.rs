//! The commands that replace strings: SET, SETNX, SETEX, PSETEX, GETSET, MSET and MSETNX.

use predis_resp::{Reply, WrongArity};

use super::bulk;
use super::deadline::{Deadline, Unit};
use crate::error::CommandError;
use crate::request::{Arg, Key, Request};
use crate::responder::{ReplyRef, Responder};
use crate::store::Store;

/// The options of SET.
#[derive(Default)]
struct SetOptions<'a> {
    nx: bool,
    xx: bool,
    get: bool,
    keep_ttl: bool,
    deadline: Option<Deadline<'a>>,
}

impl<'a> SetOptions<'a> {
    /// Parses the options of SET. If an expiry option is repeated, the last occurrence applies. NX and XX are mutually
    /// exclusive, and so are EX, PX, EXAT, PXAT and KEEPTTL.
    fn parse(options: &[&'a [u8]]) -> Result<SetOptions<'a>, CommandError> {
        let mut parsed = SetOptions::default();
        let mut rest = options.iter();
        while let Some(option) = rest.next() {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is(b"NX") && !parsed.xx {
                parsed.nx = true;
            } else if is(b"XX") && !parsed.nx {
                parsed.xx = true;
            } else if is(b"GET") {
                parsed.get = true;
            } else if is(b"KEEPTTL") && parsed.deadline.is_none() {
                parsed.keep_ttl = true;
            } else if let Some(unit) = Unit::named(option)
                && !parsed.keep_ttl
                && parsed.deadline.as_ref().is_none_or(|previous| previous.unit == unit)
            {
                let argument = rest.next().ok_or(CommandError::Syntax)?;
                parsed.deadline = Some(Deadline { unit, argument });
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(parsed)
    }

    /// Returns true if the existing key must be looked up before it is overwritten.
    fn needs_lookup(&self) -> bool {
        self.nx || self.xx || self.get || self.keep_ttl
    }
}

/// Stores a value with an optional expiry time. If that time has already passed, deletes the key instead.
#[inline(always)]
fn set_or_expire(store: &mut Store<'_>, key: Key<'_>, value: Arg<'_>, expire_at_ms: Option<u64>) {
    if expire_at_ms.is_some_and(|at| at <= store.now_ms()) {
        if store.lookup(key).is_some() {
            store.delete(key);
        }
        return;
    }
    store.set(key, value, expire_at_ms);
}

/// `SET key value [NX | XX] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
#[inline(always)]
pub(crate) fn set(
    store: &mut Store<'_>,
    request: &Request<'_>,
    responder: &mut impl Responder,
) -> Result<(), CommandError> {
    if request.args.len() > 3 {
        return set_with_options(store, request).map(|reply| responder.send(request, reply));
    }
    store.set(request.key(), request.value(2), None);
    responder.send_ok();
    Ok(())
}

#[inline(never)]
fn set_with_options(store: &mut Store<'_>, request: &Request<'_>) -> Result<ReplyRef<'static>, CommandError> {
    let key = request.key();
    let options = SetOptions::parse(&request.args[3..])?;
    let mut expire_at_ms = match &options.deadline {
        Some(deadline) => Some(deadline.at_ms(&store.cx, "set")?),
        None => None,
    };
    let mut reply = ReplyRef::Ok;
    if options.needs_lookup() {
        let found = if options.get { store.peek(key) } else { store.lookup(key) };
        if options.get {
            // The reply must own the old value, because the key is overwritten before the reply is written.
            reply = bulk(store, found)?.into();
        }
        if (options.nx && found.is_some()) || (options.xx && found.is_none()) {
            return Ok(if options.get { reply } else { Reply::Null.into() });
        }
        if options.keep_ttl {
            expire_at_ms = found.and_then(|at| store.entry(at).expire_at_ms());
        }
    }
    set_or_expire(store, key, request.value(2), expire_at_ms);
    Ok(reply)
}

/// `SETNX key value`
pub(crate) fn setnx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let absent = store.lookup(request.key()).is_none();
    if absent {
        set_or_expire(store, request.key(), request.value(2), None);
    }
    Ok(Reply::Integer(i64::from(absent)))
}

/// Implements SETEX and PSETEX. `name` is the command name for error messages.
fn set_with_ttl(
    store: &mut Store<'_>,
    request: &Request<'_>,
    unit: Unit,
    name: &'static str,
) -> Result<Reply, CommandError> {
    let deadline = Deadline { unit, argument: request.args[2] };
    let at_ms = deadline.at_ms(&store.cx, name)?;
    set_or_expire(store, request.key(), request.value(3), Some(at_ms));
    Ok(Reply::ok())
}

/// `SETEX key s value`
pub(crate) fn setex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    set_with_ttl(store, request, Unit::Ex, "setex")
}

/// `PSETEX key ms value`
pub(crate) fn psetex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    set_with_ttl(store, request, Unit::Px, "psetex")
}

/// `GETSET key value`
pub(crate) fn getset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let found = store.peek(request.key());
    let reply = bulk(store, found)?;
    set_or_expire(store, request.key(), request.value(2), None);
    Ok(reply)
}

/// Returns the prefetched keys of MSET or MSETNX, or an arity error if the last key has no value.
fn mset_keys<'a>(
    store: &Store<'_>,
    request: &Request<'a>,
    name: &'static str,
) -> Result<Vec<Key<'a>>, CommandError> {
    let pairs = request.args[1..].chunks_exact(2);
    if pairs.remainder().is_empty() {
        Ok(store.prefetch(pairs.map(|pair| pair[0])))
    } else {
        Err(WrongArity { name }.into())
    }
}

/// Sets each key to the argument that follows the key in the request.
fn store_all(store: &mut Store<'_>, request: &Request<'_>, keys: Vec<Key<'_>>) {
    for (key, value_index) in keys.into_iter().zip((2..).step_by(2)) {
        set_or_expire(store, key, request.value(value_index), None);
    }
}

/// `MSET key value [key value ...]`
pub(crate) fn mset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let keys = mset_keys(store, request, "mset")?;
    store_all(store, request, keys);
    Ok(Reply::ok())
}

/// `MSETNX key value [key value ...]`
pub(crate) fn msetnx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let keys = mset_keys(store, request, "msetnx")?;
    let absent = !keys.iter().any(|key| store.lookup(*key).is_some());
    if absent {
        store_all(store, request, keys);
    }
    Ok(Reply::Integer(i64::from(absent)))
}
