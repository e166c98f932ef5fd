//! The hash commands that read or write fields and also delete them or change their expiry: HGETDEL, HGETEX and HSETEX.

use std::collections::BTreeSet;

use predis_resp::{CommandId, Reply, WrongArity, parse_integer};

use super::Kind;
use super::field_expiry::{self, NO_COUNT, lookup_hash, read_hash};
use super::replies::{bulk, ensure_short};
use crate::commands::deadline::Unit;
use crate::commands::{ensure, word};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;

/// What a command does to the expiry time of its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expiry {
    Keep,
    Clear,
    /// The fields expire at this Unix time in milliseconds.
    At(u64),
}

/// The condition under which HSETEX writes.
#[derive(Clone, Copy)]
enum Condition {
    /// FNX
    NoFieldExists,
    /// FXX
    AllFieldsExist,
}

/// The arguments of HGETEX or HSETEX after the key.
struct Arguments<'a> {
    expiry: Expiry,
    condition: Option<Condition>,
    /// The names of the fields. For HSETEX, each is followed by its value.
    fields: &'a [&'a [u8]],
}

impl<'a> Arguments<'a> {
    /// Parses the arguments. As in Redis, options may come before or after the fields, and none may be repeated.
    fn parse(request: &Request<'a>, now_ms: u64) -> Result<Arguments<'a>, CommandError> {
        let is_set = request.command.id == CommandId::Hsetex;
        let only_one_expiry = if is_set {
            "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified"
        } else {
            "ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified"
        };
        let mut expiry = None;
        let mut condition = None;
        let mut fields = None;
        let mut rest = request.args.get(2..).unwrap_or_default();
        while let Some(option) = rest.split_off_first() {
            match (&*word(option), is_set) {
                (b"FIELDS", _) => {
                    ensure(fields.is_none(), "ERR FIELDS keyword specified multiple times")?;
                    let count = rest.split_off_first().ok_or(WrongArity { name: request.command.name })?;
                    let count = parse_integer(count)
                        .filter(|count| (1..=i32::MAX.into()).contains(count))
                        .ok_or(CommandError::Other("ERR invalid number of fields"))?;
                    let args_per_field = if is_set { 2 } else { 1 };
                    fields = rest.split_off(..count as usize * args_per_field);
                    ensure(fields.is_some(), "ERR wrong number of arguments")?;
                }
                (name @ (b"FNX" | b"FXX"), true) => {
                    ensure(condition.is_none(), "ERR Only one of FXX or FNX arguments can be specified")?;
                    condition = Some(if name == b"FNX" {
                        Condition::NoFieldExists
                    } else {
                        Condition::AllFieldsExist
                    });
                }
                (b"KEEPTTL", true) | (b"PERSIST", false) => {
                    ensure(expiry.is_none(), only_one_expiry)?;
                    expiry = Some(if is_set { Expiry::Keep } else { Expiry::Clear });
                }
                _ => {
                    let unit = Unit::named(option).ok_or_else(|| unknown_argument(option))?;
                    ensure(expiry.is_none(), only_one_expiry)?;
                    let time =
                        rest.split_off_first().ok_or(CommandError::Other("ERR missing expire time"))?;
                    let unit_ms = if matches!(unit, Unit::Ex | Unit::ExAt) { 1000 } else { 1 };
                    let base_ms = if matches!(unit, Unit::Ex | Unit::Px) { now_ms } else { 0 };
                    let at_ms = field_expiry::parse_time(time, unit_ms, base_ms, request.command.name)?;
                    expiry = Some(Expiry::At(at_ms));
                }
            }
        }
        Ok(Arguments {
            expiry: expiry.unwrap_or(if is_set { Expiry::Clear } else { Expiry::Keep }),
            condition,
            fields: fields.ok_or(CommandError::Other("ERR missing FIELDS argument"))?,
        })
    }
}

/// The maximum number of bytes of an argument that an error message quotes.
const QUOTED_BYTES: usize = 128;

fn unknown_argument(argument: &[u8]) -> CommandError {
    let quoted = String::from_utf8_lossy(&argument[..argument.len().min(QUOTED_BYTES)]);
    CommandError::Worded(format!("ERR unknown argument: {}", quoted.replace(['\r', '\n'], " ")))
}

/// Returns true if a request for HGETEX or HSETEX is valid and has one of the options EX, PX, EXAT and PXAT.
pub(crate) fn has_expiry_time(request: &Request<'_>) -> bool {
    Arguments::parse(request, 0).is_ok_and(|arguments| matches!(arguments.expiry, Expiry::At(_)))
}

/// Returns the values as an array, with nil for each missing field.
fn values_reply(values: &[Option<&[u8]>]) -> Result<Reply, CommandError> {
    ensure_short(values.iter().flatten().map(|value| value.len()))?;
    Ok(Reply::Array(values.iter().map(|value| value.map_or(Reply::Null, bulk)).collect()))
}

/// Deletes fields and returns their values. A field that is named twice is missing the second time.
fn take(store: &mut Store<'_>, key: Key<'_>, names: &[&[u8]]) -> Result<Reply, CommandError> {
    let (kind, hash) = lookup_hash(store, key)?;
    let mut taken = BTreeSet::new();
    let values: Vec<Option<&[u8]>> =
        names.iter().map(|name| hash.value_of(name).filter(|_| taken.insert(*name))).collect();
    let reply = values_reply(&values)?;
    store.edit(key, kind, taken.into_iter().map(|name| (name, None)))?;
    Ok(reply)
}

/// `HGETDEL key FIELDS numfields field [field ...]`
pub(crate) fn hgetdel(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let key = request.key();
    // Redis reports a wrong type before wrong arguments.
    lookup_hash(store, key)?;
    take(store, key, field_expiry::names(&request.args[2..], NO_COUNT)?)
}

/// `HGETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST] FIELDS numfields field [field ...]`
pub(crate) fn hgetex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let key = request.key();
    let now_ms = store.wall_ms();
    let hash = read_hash(store, key)?;
    let Arguments { expiry, fields: names, .. } = Arguments::parse(request, now_ms)?;
    if matches!(expiry, Expiry::At(at_ms) if at_ms <= now_ms) {
        return take(store, key, names);
    }
    let values: Vec<Option<&[u8]>> = names.iter().map(|name| hash.value_of(name)).collect();
    let reply = values_reply(&values)?;
    let new_ms = match expiry {
        Expiry::Keep => return Ok(reply),
        Expiry::Clear => None,
        Expiry::At(at_ms) => Some(at_ms),
    };
    let distinct: BTreeSet<&[u8]> = names.iter().copied().collect();
    let changed = field_expiry::pack(distinct.into_iter().filter_map(|name| {
        let (old_ms, value) = hash.get(name)?;
        (old_ms.is_some() || new_ms.is_some()).then_some((name, new_ms, value))
    }));
    if !changed.is_empty() {
        field_expiry::write_fields(store, key, &changed)?;
    }
    Ok(reply)
}

/// `HSETEX key [FNX | FXX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL] FIELDS numfields field value [field value ...]`
pub(crate) fn hsetex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let key = request.key();
    let now_ms = store.wall_ms();
    let Arguments { expiry, condition, fields } = Arguments::parse(request, now_ms)?;
    let (pairs, _) = fields.as_chunks::<2>();
    let (kind, existing) = lookup_hash(store, key)?;
    let exists = |[name, _]: &[&[u8]; 2]| existing.get(name).is_some();
    let is_allowed = match condition {
        None => true,
        Some(Condition::NoFieldExists) => !pairs.iter().any(exists),
        Some(Condition::AllFieldsExist) => pairs.iter().all(exists),
    };
    if !is_allowed {
        return Ok(Reply::Integer(0));
    }

    let future_ms = match expiry {
        Expiry::At(at_ms) if at_ms > now_ms => Some(at_ms),
        _ => None,
    };
    if kind == Kind::HASH && future_ms.is_none() {
        store.edit(key, kind, pairs.iter().map(|[name, value]| (*name, Some(*value))))?;
    } else {
        let packed = field_expiry::pack(pairs.iter().map(|[name, value]| {
            let old_ms = || existing.get(name)?.0;
            (*name, if expiry == Expiry::Keep { old_ms() } else { future_ms }, *value)
        }));
        field_expiry::write_fields(store, key, &packed)?;
    }
    // With a time that has passed, Redis also sets the fields and then deletes them, and notifies subscribers of both.
    if matches!(expiry, Expiry::At(at_ms) if at_ms <= now_ms) {
        let distinct: BTreeSet<&[u8]> = pairs.iter().map(|[name, _]| *name).collect();
        store.edit(key, kind, distinct.into_iter().map(|name| (name, None)))?;
    }
    Ok(Reply::Integer(1))
}
