//! SET, SETNX, SETEX, PSETEX, GETSET, MSET, MSETNX.

use predis_resp::{Reply, WrongArity};

use super::bulk;
use super::deadline::{Deadline, Unit};
use crate::error::CommandError;
use crate::request::{Arg, Key, Request};
use crate::responder::ReplyRef;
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
    /// Of a time given twice in one unit the last counts; NX excludes XX, and KEEPTTL and the units each other.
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
                && parsed.deadline.as_ref().is_none_or(|before| before.unit == unit)
            {
                let argument = rest.next().ok_or(CommandError::Syntax)?;
                parsed.deadline = Some(Deadline { unit, argument });
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(parsed)
    }

    /// Whether the key must be looked at before it is overwritten.
    fn looks(&self) -> bool {
        self.nx || self.xx || self.get || self.keep_ttl
    }
}

/// Stores a value until a time; a time that has passed leaves no key behind.
#[inline(always)]
fn put(store: &mut Store<'_>, key: Key<'_>, value: Arg<'_>, expire_at_ms: Option<u64>) {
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
pub(crate) fn set(store: &mut Store<'_>, request: &Request<'_>) -> Result<ReplyRef<'static>, CommandError> {
    if request.args.len() > 3 {
        return set_with_options(store, request);
    }
    store.set(request.key(), request.value(2), None);
    Ok(ReplyRef::Ok)
}

fn set_with_options(store: &mut Store<'_>, request: &Request<'_>) -> Result<ReplyRef<'static>, CommandError> {
    let key = request.key();
    let options = SetOptions::parse(&request.args[3..])?;
    let mut expire_at_ms = match &options.deadline {
        Some(deadline) => Some(deadline.at_ms(&store.cx, "set")?),
        None => None,
    };
    let mut answer = ReplyRef::Ok;
    if options.looks() {
        let found = if options.get { store.peek(key) } else { store.lookup(key) };
        if options.get {
            // Copied: it is overwritten before it is said.
            answer = bulk(store, found)?.into();
        }
        if (options.nx && found.is_some()) || (options.xx && found.is_none()) {
            return Ok(if options.get { answer } else { Reply::Null.into() });
        }
        if options.keep_ttl {
            expire_at_ms = found.and_then(|at| store.entry(at).expire_at_ms());
        }
    }
    put(store, key, request.value(2), expire_at_ms);
    Ok(answer)
}

/// `SETNX key value`
pub(crate) fn setnx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let absent = store.lookup(request.key()).is_none();
    if absent {
        put(store, request.key(), request.value(2), None);
    }
    Ok(Reply::Integer(i64::from(absent)))
}

fn set_until(
    store: &mut Store<'_>,
    request: &Request<'_>,
    unit: Unit,
    name: &'static str,
) -> Result<Reply, CommandError> {
    let deadline = Deadline { unit, argument: request.args[2] };
    let at_ms = deadline.at_ms(&store.cx, name)?;
    put(store, request.key(), request.value(3), Some(at_ms));
    Ok(Reply::ok())
}

/// `SETEX key s value`
pub(crate) fn setex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    set_until(store, request, Unit::Ex, "setex")
}

/// `PSETEX key ms value`
pub(crate) fn psetex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    set_until(store, request, Unit::Px, "psetex")
}

/// `GETSET key value`
pub(crate) fn getset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let found = store.peek(request.key());
    let reply = bulk(store, found)?;
    put(store, request.key(), request.value(2), None);
    Ok(reply)
}

/// The keys of MSET and MSETNX.
fn keys<'a>(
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

/// Stores the value behind each of these keys.
fn store_all(store: &mut Store<'_>, request: &Request<'_>, keys: Vec<Key<'_>>) {
    for (key, value) in keys.into_iter().zip((2..).step_by(2)) {
        put(store, key, request.value(value), None);
    }
}

/// `MSET key value [key value ...]`
pub(crate) fn mset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let keys = keys(store, request, "mset")?;
    store_all(store, request, keys);
    Ok(Reply::ok())
}

/// `MSETNX key value [key value ...]`
pub(crate) fn msetnx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let keys = keys(store, request, "msetnx")?;
    let absent = !keys.iter().any(|key| store.lookup(*key).is_some());
    if absent {
        store_all(store, request, keys);
    }
    Ok(Reply::Integer(i64::from(absent)))
}
