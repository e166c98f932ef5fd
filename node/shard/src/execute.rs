//! From a command's id to the function that carries it out.
//!
//! Does not know what any of them does. Commands that concern many partitions at once are methods of
//! [`crate::Shard`] instead, which the node composes.

use bytes::Bytes;
use predis_resp::{CommandId, Reply, encode_array_len, encode_bulk, encode_ok};

use crate::commands::{
    Answer, bit_field, bits, counter, expire, generic, hyperloglog, lcs, object, range, rename, string_get,
    string_set,
};
use crate::entry::Entry;
use crate::error::CommandError;
use crate::out::Out;
use crate::request::Request;
use crate::store::Store;
use crate::types;

/// A command's function. The arguments, its name first, are as many as its arity allows.
pub(crate) type Handler = fn(&mut Store<'_>, &Request<'_>) -> Result<Reply, CommandError>;

/// The same of a command that lends strings to its answer.
pub(crate) type Lender = for<'s> fn(&'s mut Store<'_>, &Request<'_>) -> Result<Answer<'s>, CommandError>;

/// Whether a command is on the keys of one partition.
#[inline]
pub(crate) fn is_on_keys(id: CommandId) -> bool {
    matches!(id, CommandId::Get | CommandId::Mget | CommandId::Set)
        || handler(id).is_some()
        || types::lender(id).is_some()
}

/// Whether a command may take so long that others have their turn after it, and that a transaction cannot have many of them.
pub(crate) fn takes_long(id: CommandId) -> bool {
    id == CommandId::Lcs
}

/// The function of a command on keys but those that [`run`] knows; `None` for any other.
fn handler(id: CommandId) -> Option<Handler> {
    Some(match id {
        CommandId::Getdel => string_get::getdel,
        CommandId::Getex => string_get::getex,
        CommandId::Strlen => string_get::strlen,
        CommandId::Setnx => string_set::setnx,
        CommandId::Setex => string_set::setex,
        CommandId::Psetex => string_set::psetex,
        CommandId::Getset => string_set::getset,
        CommandId::Mset => string_set::mset,
        CommandId::Msetnx => string_set::msetnx,
        CommandId::Incr => counter::incr,
        CommandId::Decr => counter::decr,
        CommandId::Incrby => counter::incrby,
        CommandId::Decrby => counter::decrby,
        CommandId::Incrbyfloat => counter::incrbyfloat,
        CommandId::Append => range::append,
        CommandId::Lcs => lcs::lcs,
        CommandId::Setrange => range::setrange,
        CommandId::Getrange | CommandId::Substr => range::getrange,
        CommandId::Expire => expire::expire,
        CommandId::Pexpire => expire::pexpire,
        CommandId::Expireat => expire::expireat,
        CommandId::Pexpireat => expire::pexpireat,
        CommandId::Ttl => expire::ttl,
        CommandId::Pttl => expire::pttl,
        CommandId::Expiretime => expire::expiretime,
        CommandId::Pexpiretime => expire::pexpiretime,
        CommandId::Persist => expire::persist,
        CommandId::Del | CommandId::Unlink => generic::del,
        CommandId::Exists => generic::exists,
        CommandId::Type => generic::type_name,
        CommandId::Touch => generic::touch,
        CommandId::Rename => rename::rename,
        CommandId::Renamenx => rename::renamenx,
        CommandId::Setbit => bits::setbit,
        CommandId::Getbit => bits::getbit,
        CommandId::Bitcount => bits::bitcount,
        CommandId::Bitpos => bits::bitpos,
        CommandId::Bitop => bits::bitop,
        CommandId::Bitfield | CommandId::BitfieldRo => bit_field::bitfield,
        CommandId::Pfadd => hyperloglog::pfadd,
        CommandId::Pfcount => hyperloglog::pfcount,
        CommandId::Pfdebug => hyperloglog::pfdebug,
        CommandId::Pfselftest => hyperloglog::pfselftest,
        CommandId::Pfmerge => hyperloglog::pfmerge,
        CommandId::Sort | CommandId::SortRo => types::sort,
        CommandId::Dump => types::dump,
        CommandId::Restore => types::restore,
        CommandId::Move => rename::move_key,
        CommandId::Copy => rename::copy,
        CommandId::ObjectEncoding => object::encoding,
        CommandId::ObjectRefcount => object::refcount,
        CommandId::ObjectIdletime => object::idletime,
        CommandId::ObjectFreq => object::freq,
        CommandId::MemoryUsage => object::memory_usage,
        CommandId::PredisHint => object::hint,
        _ => return types::handler(id),
    })
}

/// Brings the strings of a command's keys from the device, unless it is known not to read them.
#[inline(never)]
fn bring(store: &mut Store<'_>, &Request { command, args, .. }: &Request<'_>) -> Result<(), CommandError> {
    use CommandId::*;
    let reads = match command.id {
        Set => args[3..].iter().any(|option| option.eq_ignore_ascii_case(b"GET")),
        Setnx | Setex | Psetex | Mset | Msetnx | Strlen | Del | Unlink | Exists | Type | Touch => false,
        Expire | Pexpire | Expireat | Pexpireat | Ttl | Pttl | Expiretime | Pexpiretime | Persist => false,
        ObjectRefcount | ObjectIdletime | ObjectFreq | MemoryUsage | PredisHint => false,
        id => types::handler(id).is_none() && types::lender(id).is_none(),
    };
    let keys = command.keys_of(args).take_while(|_| reads).filter_map(|index| args.get(index).copied());
    store.keyspace.bring(keys).map_err(|_| CommandError::DeviceFailed)
}

/// Runs any command but [`CommandId::Get`] and [`CommandId::Mget`], with as many arguments as its arity allows.
fn run<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<Answer<'s>, CommandError> {
    let command = request.command;
    if store.keyspace.tiered().is_some() {
        bring(store, request)?;
    }
    if command.id == CommandId::Set {
        return string_set::set(store, request);
    }
    match handler(command.id) {
        Some(handler) => handler(store, request).map(Answer::Reply),
        None => types::lender(command.id).ok_or(CommandError::NotOnKeys(command.id.name()))?(store, request),
    }
}

/// Runs the command; its reply as a value.
pub(crate) fn reply(store: &mut Store<'_>, request: &Request<'_>) -> Reply {
    let &Request { command, args, .. } = request;
    let value = |entry: Option<Entry<'_>>| entry.map_or(Reply::Null, |entry| Reply::Bulk(entry.to_bytes()));
    let answer = match (command.check_arity(args.len()), command.id) {
        (Err(error), _) => Err(error.into()),
        (_, CommandId::Get | CommandId::Mget)
            if store.keyspace.tiered().is_some() && bring(store, request).is_err() =>
        {
            Err(CommandError::DeviceFailed)
        }
        (_, CommandId::Get) => string_get::get(store, request, value).map(Answer::Reply),
        (_, CommandId::Mget) => {
            let mut values = Vec::with_capacity(args.len());
            string_get::mget(store, request, |entry| values.push(value(entry)));
            return Reply::Array(values);
        }
        _ => run(store, request),
    };
    let bulk = |string| Reply::Bulk(Bytes::copy_from_slice(string));
    match answer {
        Ok(Answer::Reply(reply)) => reply,
        Ok(Answer::Done) => Reply::ok(),
        Ok(Answer::String(string)) => string.map_or(Reply::Null, bulk),
        Ok(Answer::Strings(aggregate, strings)) => aggregate.of(strings.into_iter().map(bulk)),
        Err(error) => error.into(),
    }
}

/// Runs the command and writes its reply. What it found is copied once, from where it lies, or not at all if it is long.
pub(crate) fn answer(store: &mut Store<'_>, request: &Request<'_>, out: &mut Out<'_>) {
    let &Request { command, args, .. } = request;
    let answer = match (command.check_arity(args.len()), command.id) {
        (Err(error), _) => Err(error.into()),
        (_, CommandId::Get) => match string_get::get(
            store,
            request,
            #[inline(always)]
            |entry| out.put(entry),
        ) {
            Ok(()) => return,
            Err(error) => Err(error),
        },
        (_, CommandId::Mget) => {
            encode_array_len(args.len() - 1, out.bytes);
            return string_get::mget(store, request, |entry| out.put(entry));
        }
        // Without options it reads nothing and cannot fail.
        (_, CommandId::Set) if args.len() == 3 => {
            store.set(request.key(), request.value(2), None);
            return encode_ok(out.bytes);
        }
        _ => run(store, request),
    };
    match answer {
        Ok(Answer::Reply(reply)) => out.say(&command.shape(args.len(), reply, out.protocol)),
        Ok(Answer::Done) => encode_ok(out.bytes),
        Ok(Answer::String(Some(string))) => encode_bulk(string, out.bytes),
        Ok(Answer::String(None)) => out.say(&Reply::Null),
        Ok(Answer::Strings(aggregate, strings)) => aggregate.encode(&strings, out.protocol, out.bytes),
        Err(error) => out.say(&error.into()),
    }
}
