//! Hashes: the fields are the user's own.

use predis_resp::{CommandId, Group, IntegerText, Reply, WrongArity, parse_integer};

use super::replies::{self, bulk, ensure_short};
use super::{Kind, Type};
use crate::commands::{decimal, integer, length};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::request::Request;
use crate::store::Store;

pub(super) const TYPE: Type = Type { name: "hash", group: Group::Hash, level: 5, handler };
const HASH: Kind = Kind::of(Group::Hash).expect("it is among the types");

fn handler(id: CommandId) -> Option<Handler> {
    Some(match id {
        CommandId::Hset => hset,
        CommandId::Hmset => |store, request| hset(store, request).map(|_| Reply::ok()),
        CommandId::Hsetnx => hsetnx,
        CommandId::Hdel => |store, request| replies::remove(store, request, HASH),
        CommandId::Hincrby => hincrby,
        CommandId::Hincrbyfloat => hincrbyfloat,
        CommandId::Hget => |store, request| Ok(value(store, request)?.map_or(Reply::Null, bulk)),
        CommandId::Hexists => |store, request| Ok(i64::from(value(store, request)?.is_some()).into()),
        CommandId::Hstrlen => {
            |store, request| Ok(length(value(store, request)?.map_or(0, <[u8]>::len)).into())
        }
        CommandId::Hlen => |store, request| Ok(length(store.read_fields(request.key(), HASH)?.len()).into()),
        CommandId::Hmget => hmget,
        CommandId::Hgetall | CommandId::Hkeys | CommandId::Hvals => all,
        CommandId::Hrandfield => hrandfield,
        CommandId::Hscan => {
            |store, request| replies::scan(store, request, HASH, |(name, value)| [name, value].map(bulk))
        }
        _ => return None,
    })
}

/// Reads the field that is named behind the key.
fn value<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<Option<&'s [u8]>, CommandError> {
    Ok(store.read_fields(request.key(), HASH)?.get(request.args[2]))
}

/// The same before it is written: no hit and no miss.
fn old_value<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<Option<&'s [u8]>, CommandError> {
    Ok(store.lookup_fields(request.key(), HASH)?.get(request.args[2]))
}

/// `HSET key field value [field value ...]`
fn hset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (pairs, []) = request.args[2..].as_chunks() else {
        return Err(WrongArity { name: request.command.name }.into());
    };
    store
        .edit(request.key(), HASH, pairs.iter().map(|[name, value]| (*name, Some(*value))))
        .map(Reply::Integer)
}

/// `HSETNX key field value`
fn hsetnx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    if old_value(store, request)?.is_some() { Ok(Reply::Integer(0)) } else { hset(store, request) }
}

/// `HINCRBY key field increment`
fn hincrby(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let increment = integer(request.args[3])?;
    let old = old_value(store, request)?.map_or(Some(0), parse_integer);
    let old = old.ok_or(CommandError::Other("ERR hash value is not an integer"))?;
    let sum = old.checked_add(increment).ok_or(CommandError::Overflow)?;
    store.edit(request.key(), HASH, [(request.args[2], Some(IntegerText::new(sum).as_bytes()))])?;
    Ok(Reply::Integer(sum))
}

/// `HINCRBYFLOAT key field increment`
fn hincrbyfloat(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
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
    store.edit(request.key(), HASH, [(request.args[2], Some(sum.as_bytes()))])?;
    Ok(Reply::bulk(sum))
}

/// `HMGET key field [field ...]`
fn hmget(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let fields = store.read_fields(request.key(), HASH)?;
    let values: Vec<Option<&[u8]>> = request.args[2..].iter().map(|name| fields.get(name)).collect();
    ensure_short(values.iter().flatten().map(|value| value.len()))?;
    Ok(Reply::Array(values.into_iter().map(|value| value.map_or(Reply::Null, bulk)).collect()))
}

/// `HGETALL key`, `HKEYS key`, `HVALS key`
fn all(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let fields = store.walk_fields(request.key(), HASH, usize::MAX)?.iter();
    Ok(match request.command.id {
        CommandId::Hkeys => Reply::Array(fields.map(|(name, _)| bulk(name)).collect()),
        CommandId::Hvals => Reply::Array(fields.map(|(_, value)| bulk(value)).collect()),
        _ => Reply::Map(fields.map(|(name, value)| (bulk(name), bulk(value))).collect()),
    })
}

/// `HRANDFIELD key [count [WITHVALUES]]`
fn hrandfield(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let count = request.args.get(2).copied().map(replies::count).transpose()?;
    let with_values = match request.args[2..] {
        [] | [_] => false,
        [_, option] if option.eq_ignore_ascii_case(b"WITHVALUES") => true,
        _ => return Err(CommandError::Syntax),
    };
    replies::drawn(store, request.key(), HASH, count, |(name, value)| {
        if with_values { Reply::Array(vec![bulk(name), bulk(value)]) } else { bulk(name) }
    })
}
