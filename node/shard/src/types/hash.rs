//! Hashes: the fields are the user's own.

use predis_resp::{Aggregate, CommandId, Group, IntegerText, Reply, WrongArity, parse_integer};

use super::field_expiry::{self, kind_of, lookup_hash, read_hash};
use super::replies::{self, bulk, ensure_short};
use super::{Kind, Type};
use crate::collection::Order;
use crate::commands::{decimal, integer, length};
use crate::error::CommandError;
use crate::request::Request;
use crate::responder::ReplyRef;
use crate::store::Store;

pub(super) const TYPE: Type = Type {
    name: "hash",
    encodings: ["listpack", "hashtable"],
    order: Order::Arrival,
    group: Group::Hash,
    level: 5,
};

/// `HMSET key field value [field value ...]`
pub(crate) fn hmset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    hset(store, request).map(|_| Reply::ok())
}

/// `HGET key field`
pub(crate) fn hget<'s>(
    store: &'s mut Store<'_>,
    request: &Request<'_>,
) -> Result<ReplyRef<'s>, CommandError> {
    value(store, request).map(ReplyRef::String)
}

/// `HDEL key field [field ...]`
pub(crate) fn hdel(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let kind = kind_of(store, request.key());
    replies::remove(store, request, kind)
}

/// `HEXISTS key field`
pub(crate) fn hexists(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(i64::from(value(store, request)?.is_some()).into())
}

/// `HSTRLEN key field`
pub(crate) fn hstrlen(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(length(value(store, request)?.map_or(0, <[u8]>::len)).into())
}

/// `HLEN key`
pub(crate) fn hlen(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(length(read_hash(store, request.key())?.fields.len()).into())
}

/// Reads the field that is named behind the key.
fn value<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<Option<&'s [u8]>, CommandError> {
    Ok(read_hash(store, request.key())?.value_of(request.args[2]))
}

/// The same before it is written: no hit and no miss.
fn old_value<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<Option<&'s [u8]>, CommandError> {
    Ok(lookup_hash(store, request.key())?.1.value_of(request.args[2]))
}

/// Gives that field another value; when it expires does not change.
fn replace(store: &mut Store<'_>, request: &Request<'_>, value: &[u8]) -> Result<i64, CommandError> {
    let (key, name) = (request.key(), request.args[2]);
    let kind = kind_of(store, key);
    if kind == Kind::HASH {
        return store.edit(key, kind, [(name, Some(value))]);
    }
    let at_ms = store.lookup_fields(key, kind)?.timed(kind.order()).get(name).and_then(|(at_ms, _)| at_ms);
    store.edit_packed(key, kind, &field_expiry::pack([(name, at_ms, value)]))
}

/// `HSET key field value [field value ...]`
pub(crate) fn hset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (pairs, []) = request.args[2..].as_chunks() else {
        return Err(WrongArity { name: request.command.name }.into());
    };
    let key = request.key();
    Ok(Reply::Integer(match kind_of(store, key) {
        Kind::HASH => store.edit(key, Kind::HASH, pairs.iter().map(|[name, value]| (*name, Some(*value))))?,
        kind => store.edit_packed(
            key,
            kind,
            &field_expiry::pack(pairs.iter().map(|[name, value]| (*name, None, *value))),
        )?,
    }))
}

/// `HSETNX key field value`
pub(crate) fn hsetnx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    if old_value(store, request)?.is_none() {
        return hset(store, request);
    }
    Ok(Reply::Integer(0))
}

/// `HINCRBY key field increment`
pub(crate) fn hincrby(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let increment = integer(request.args[3])?;
    let old = old_value(store, request)?.map_or(Some(0), parse_integer);
    let old = old.ok_or(CommandError::Other("ERR hash value is not an integer"))?;
    let sum = old.checked_add(increment).ok_or(CommandError::Overflow)?;
    replace(store, request, IntegerText::new(sum).as_bytes())?;
    Ok(Reply::Integer(sum))
}

/// `HINCRBYFLOAT key field increment`
pub(crate) fn hincrbyfloat(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let add = |old, instead_of: CommandError, words| {
        decimal::add(old, request.args[3])
            .map_err(|error| if error == instead_of { CommandError::Other(words) } else { error })
    };
    add(b"0", CommandError::NotFinite, "ERR value is NaN or Infinity")?;
    let sum = add(
        old_value(store, request)?.unwrap_or(b"0"),
        CommandError::NotAFloat,
        "ERR hash value is not a float",
    )?;
    replace(store, request, sum.as_bytes())?;
    Ok(Reply::bulk(sum))
}

/// `HMGET key field [field ...]`
pub(crate) fn hmget(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let hash = read_hash(store, request.key())?;
    let values: Vec<Option<&[u8]>> = request.args[2..].iter().map(|name| hash.value_of(name)).collect();
    ensure_short(values.iter().flatten().map(|value| value.len()))?;
    Ok(Reply::Array(values.into_iter().map(|value| value.map_or(Reply::Null, bulk)).collect()))
}

/// `HGETALL key`, `HKEYS key`, `HVALS key`
pub(crate) fn all<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<ReplyRef<'s>, CommandError> {
    let kind = kind_of(store, request.key());
    let hash = store.walk_fields(request.key(), kind, usize::MAX)?.timed(kind.order());
    let fields = hash.fields.iter().map(|(name, value)| (name, hash.value(value)));
    Ok(match request.command.id {
        CommandId::Hkeys => ReplyRef::Strings(Aggregate::Array, fields.map(|(name, _)| name).collect()),
        CommandId::Hvals => ReplyRef::Strings(Aggregate::Array, fields.map(|(_, value)| value).collect()),
        _ => ReplyRef::Strings(Aggregate::Map, fields.flat_map(<[_; 2]>::from).collect()),
    })
}

/// `HRANDFIELD key [count [WITHVALUES]]`
pub(crate) fn hrandfield(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (count, with_values) = replies::draw_options(request, b"WITHVALUES")?;
    let kind = kind_of(store, request.key());
    replies::drawn(store, request.key(), kind, count, |(name, value)| {
        if with_values { Reply::Array(vec![bulk(name), bulk(value)]) } else { bulk(name) }
    })
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`
pub(crate) fn hscan(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (kind, args) = (kind_of(store, request.key()), request.args);
    let Some(at) = (3..args.len()).step_by(2).find(|at| args[*at].eq_ignore_ascii_case(b"NOVALUES")) else {
        return Ok(replies::scan(store, request, kind)?.into_reply(|(name, value)| [name, value].map(bulk)));
    };
    let args = &[&args[..at], &args[at + 1..]].concat();
    Ok(replies::scan(store, &Request { args, ..*request }, kind)?.into_reply(|(name, _)| [bulk(name)]))
}
