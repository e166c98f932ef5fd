//! The commands that replace strings: SET, SETNX, SETEX, PSETEX, GETSET, MSET, MSETNX and MSETEX.

use predis_policy::WriteKind;
use predis_resp::{CommandId, Reply, WrongArity, parse_integer};

use super::compare::Comparison;
use super::deadline::{Deadline, Unit};
use super::{bulk, ensure};
use crate::arena::Place;
use crate::error::CommandError;
use crate::request::{Arg, Key, Request};
use crate::responder::{ReplyRef, Responder};
use crate::store::Store;

/// The options of SET and MSETEX.
#[derive(Default)]
struct SetOptions<'a> {
    nx: bool,
    xx: bool,
    /// IFEQ, IFNE, IFDEQ or IFDNE, with its argument.
    condition: Option<(Comparison, &'a [u8])>,
    get: bool,
    keep_ttl: bool,
    deadline: Option<Deadline<'a>>,
}

impl<'a> SetOptions<'a> {
    /// Parses the options of SET. If an option is repeated, the last occurrence applies. NX, XX and the comparisons are
    /// mutually exclusive, and so are EX, PX, EXAT, PXAT and KEEPTTL.
    fn parse(options: &[&'a [u8]]) -> Result<SetOptions<'a>, CommandError> {
        let mut parsed = SetOptions::default();
        let mut rest = options.iter();
        while let Some(option) = rest.next() {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is(b"NX") && !parsed.xx && parsed.condition.is_none() {
                parsed.nx = true;
            } else if is(b"XX") && !parsed.nx && parsed.condition.is_none() {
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
            } else if let Some(comparison) = Comparison::named(option)
                && !parsed.nx
                && !parsed.xx
                && parsed.condition.is_none_or(|(previous, _)| previous == comparison)
            {
                parsed.condition = Some((comparison, rest.next().ok_or(CommandError::Syntax)?));
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(parsed)
    }

    /// Returns true if the existing key must be looked up before it is overwritten.
    fn needs_lookup(&self) -> bool {
        self.nx || self.xx || self.condition.is_some() || self.get || self.keep_ttl
    }

    /// Returns true if NX or XX forbids the write. `found` is the place of the key, if it exists.
    fn forbids(&self, found: Option<Place>) -> bool {
        if found.is_some() { self.nx } else { self.xx }
    }

    /// Returns true if NX or XX forbids the write of one of these keys.
    fn forbids_any(&self, store: &mut Store<'_>, keys: &[Key<'_>]) -> bool {
        keys.iter().any(|key| self.forbids(store.lookup(*key)))
    }
}

/// Returns true if the request is a SET or an MSETEX with KEEPTTL.
pub(crate) fn keeps_ttl(request: &Request<'_>) -> bool {
    let options = match request.command.id {
        CommandId::Set => &request.args[3..],
        _ => request.command.options_after_pairs(request.args),
    };
    SetOptions::parse(options).is_ok_and(|options| options.keep_ttl)
}

/// Stores a value without changing the expiry time of the key, which is at `found` if it exists.
fn set_keeping_ttl(store: &mut Store<'_>, key: Key<'_>, value: Arg<'_>, found: Option<Place>) {
    let expire_at_ms = found.and_then(|at| store.entry(at).expire_at_ms());
    store.set(key, value, expire_at_ms);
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

/// `SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [expiry | KEEPTTL]`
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
    let expire_at_ms = match &options.deadline {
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
        let is_forbidden = match options.condition {
            Some((comparison, argument)) => {
                !comparison.holds(found.map(|at| store.entry(at).string()).transpose()?, argument)?
            }
            None => options.forbids(found),
        };
        if is_forbidden {
            return Ok(if options.get { reply } else { Reply::Null.into() });
        }
        if options.nx {
            store.declare(WriteKind::IfAbsent);
        }
        if options.keep_ttl {
            set_keeping_ttl(store, key, request.value(2), found);
            return Ok(reply);
        }
    }
    set_or_expire(store, key, request.value(2), expire_at_ms);
    Ok(reply)
}

/// `SETNX key value`
pub(crate) fn setnx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let found = store.lookup(request.key());
    if found.is_none() {
        store.declare(WriteKind::IfAbsent);
        set_or_expire(store, request.key(), request.value(2), None);
    }
    Ok(Reply::Integer(i64::from(found.is_none())))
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
    if let (pairs, []) = request.args[1..].as_chunks() {
        Ok(store.prefetch(pairs.iter().map(|[key, _value]| *key)))
    } else {
        Err(WrongArity { name }.into())
    }
}

/// Sets each key to the argument that follows the key in the request.
fn store_all(store: &mut Store<'_>, request: &Request<'_>, keys: Vec<Key<'_>>) {
    store.note_batch(&keys);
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
    let absent = !SetOptions { nx: true, ..SetOptions::default() }.forbids_any(store, &keys);
    if absent {
        store_all(store, request, keys);
    }
    Ok(Reply::Integer(i64::from(absent)))
}

/// `MSETEX numkeys key value [key value ...] [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
pub(crate) fn msetex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let is_valid_count =
        parse_integer(request.args[1]).is_some_and(|count| (1..=i32::MAX.into()).contains(&count));
    ensure(is_valid_count, "ERR invalid numkeys value")?;
    let keys = store.prefetch(request.keys());
    ensure(!keys.is_empty(), "ERR wrong number of key-value pairs")?;
    let options = SetOptions::parse(request.command.options_after_pairs(request.args))?;
    if options.get || options.condition.is_some() {
        return Err(CommandError::Syntax);
    }
    let expire_at_ms =
        options.deadline.as_ref().map(|deadline| deadline.at_ms(&store.cx, "msetex")).transpose()?;
    if (options.nx || options.xx) && options.forbids_any(store, &keys) {
        return Ok(Reply::Integer(0));
    }
    store.note_batch(&keys);
    for (key, key_index) in keys.into_iter().zip(request.command.keys_of(request.args)) {
        let value = request.value(key_index + 1);
        if options.keep_ttl {
            let found = store.lookup(key);
            set_keeping_ttl(store, key, value, found);
        } else {
            set_or_expire(store, key, value, expire_at_ms);
        }
    }
    Ok(Reply::Integer(1))
}
