//! Hashes whose fields expire. A hash becomes one with the first such field, and stays one.
//!
//! ```text
//!   a field's value:  | when it expires, by the wall clock, 8 bytes; all ones: never | the user's value |
//! ```
//! So fields are ordered by their expiry. Those whose time has come are removed before a command looks at the hash.

use predis_resp::{CommandId, Group, Reply};
use predis_types::packed;

use super::replies::removal;
use super::{Kind, Type};
use crate::collection::Order;
use crate::commands::{at_least, ensure, integer, word};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::shard::KeyFilter;
use crate::store::Store;
use crate::{Context, Journal, Shard};

pub(super) const TYPE: Type = Type {
    name: "hash",
    encodings: ["listpackex", "hashtable"],
    order: Order::Score,
    group: Group::Hash,
    level: 6,
};

const NEVER: u64 = u64::MAX;

/// The last moment that Redis takes.
const LAST_MS: i64 = (1 << 48) - 1;

/// What is answered for a field that is not there, and for one that does not expire.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;

/// When a field of a hash of either kind expires, and the user's value.
#[inline]
pub(crate) fn split(kind: Kind, value: &[u8]) -> (Option<u64>, &[u8]) {
    match value.split_first_chunk().filter(|_| kind == Kind::EXPIRING_HASH) {
        Some((at_ms, value)) => (Some(u64::from_be_bytes(*at_ms)).filter(|at_ms| *at_ms != NEVER), value),
        None => (None, value),
    }
}

/// Fields by name, expiry and the user's value.
pub(super) fn pack<'a>(fields: impl IntoIterator<Item = (&'a [u8], Option<u64>, &'a [u8])>) -> Vec<u8> {
    let mut out = Vec::new();
    for (name, at_ms, value) in fields {
        packed::put((name, Some(&[&at_ms.unwrap_or(NEVER).to_be_bytes(), value].concat())), &mut out);
    }
    out
}

/// Of which kind a key's hash is, or would be, once the fields are gone whose time has come.
#[inline]
pub(crate) fn kind_of(store: &mut Store<'_>, key: Key<'_>) -> Kind {
    if !store.keyspace.may_have_due_fields() {
        return Kind::HASH;
    }
    // This fails if too many fields are due. They are then left to background expiry, and the command fails likewise.
    if store.lookup_fields(key, Kind::EXPIRING_HASH).is_ok() {
        remove_due_of(store, key, usize::MAX);
    }
    if store.expiring_fields(key).is_some() { Kind::EXPIRING_HASH } else { Kind::HASH }
}

/// Whether a key has fields whose time has come.
pub(crate) fn has_due(store: &mut Store<'_>, key: &[u8]) -> bool {
    let (kind, now_ms) = (Kind::EXPIRING_HASH, store.wall_ms());
    store.keyspace.may_have_due_fields()
        && store
            .expiring_fields(store.key(key))
            .and_then(|fields| split(kind, fields.at(0)?.1).0)
            .is_some_and(|at_ms| at_ms < now_ms)
}

fn remove_due_of(store: &mut Store<'_>, key: Key<'_>, limit: usize) -> usize {
    let (kind, now_ms, limit) = (Kind::EXPIRING_HASH, store.wall_ms(), if store.frozen { 0 } else { limit });
    let Some(fields) = store.expiring_fields(key) else { return 0 };
    let due = fields
        .range(0..limit)
        .take_while(|(_, value)| split(kind, value).0.is_some_and(|at_ms| at_ms < now_ms));
    let edit = removal(due);
    store.commit_edit(key, kind, &edit).unsigned_abs() as usize
}

impl Shard {
    /// Removes the expired fields of the hash that `request` names, as the command itself would do first. The caller can then
    /// tell these effects from the command's own.
    pub fn expire_fields_for(&mut self, cx: &Context<'_>, request: &Request<'_>, effects: &mut dyn Journal) {
        if request.command.group == Group::Hash && request.command.check_arity(request.args.len()).is_ok() {
            self.with_store(cx, effects, |store| kind_of(store, request.key()));
        }
    }
}

/// Removes up to `limit` fields whose time has come, of any keys. It stops at a key that is locked.
pub(crate) fn remove_due(store: &mut Store<'_>, mut limit: usize, is_locked: KeyFilter<'_>) {
    while limit > 0
        && let Some(key) = store.keyspace.key_with_due_fields(store.now_ms())
        && !is_locked(&key)
    {
        let key = store.key(&key);
        limit -= remove_due_of(store, key, limit).max(1);
        // The wall clock may have been set back since it was noted.
        store.keyspace.note_due_fields(&store.cx, key.hash, key.bytes);
    }
}

/// `FIELDS numfields field [field ...]`; `rule` is the error of a number that is none.
pub(super) fn names<'a>(args: &'a [&'a [u8]], rule: &'static str) -> Result<&'a [&'a [u8]], CommandError> {
    ensure(
        *word(args[0]) == *b"FIELDS",
        "ERR Mandatory argument FIELDS is missing or not at the right position",
    )?;
    ensure(
        at_least(1, args[1], rule)? == args.len() - 2,
        "ERR The `numfields` parameter must match the number of arguments",
    )?;
    Ok(&args[2..])
}

/// Writes fields that were packed by [`pack`]. A plain hash is converted first, which rewrites all of its fields.
pub(super) fn write_fields(store: &mut Store<'_>, key: Key<'_>, fields: &[u8]) -> Result<(), CommandError> {
    if let Some(entry) = store.lookup(key).map(|at| store.entry(at))
        && let Ok(plain) = entry.fields(Kind::HASH)
    {
        store.limits().change(Kind::EXPIRING_HASH).ensure_whole(plain)?;
        let converted = pack(plain.iter().map(|(name, value)| (name, None, value)));
        store.set_fields(key, Kind::EXPIRING_HASH, &converted, entry.expire_at_ms())?;
    }
    store.edit_packed(key, Kind::EXPIRING_HASH, fields).map(drop)
}

/// Sets or removes the expiry time of an existing field.
fn set_expiry(
    store: &mut Store<'_>,
    key: Key<'_>,
    name: &[u8],
    at_ms: Option<u64>,
) -> Result<(), CommandError> {
    let kind = kind_of(store, key);
    let field = pack(store.lookup_fields(key, kind)?.get(name).map(|old| (name, at_ms, split(kind, old).1)));
    write_fields(store, key, &field)
}

/// Parses a field's expiry time, which is given in units of `unit_ms` after `base_ms`, and returns it as a Unix time in
/// milliseconds. `command` is the name for error messages.
pub(super) fn parse_time(
    argument: &[u8],
    unit_ms: u64,
    base_ms: u64,
    command: &'static str,
) -> Result<u64, CommandError> {
    let time = integer(argument)?;
    ensure(time >= 0, "ERR invalid expire time, must be >= 0")?;
    let at_ms = time.unsigned_abs().saturating_mul(unit_ms).saturating_add(base_ms);
    if at_ms > LAST_MS as u64 { Err(CommandError::InvalidExpireTime(command)) } else { Ok(at_ms) }
}

/// Answers for each field what `act` makes of it and its expiry.
fn for_each(
    store: &mut Store<'_>,
    key: Key<'_>,
    names: &[&[u8]],
    act: impl Fn(&mut Store<'_>, &[u8], Option<u64>) -> Result<i64, CommandError>,
) -> Result<Reply, CommandError> {
    let answers = names.iter().map(|name| {
        let kind = kind_of(store, key);
        let found = store.lookup_fields(key, kind)?.get(name).map(|value| split(kind, value).0);
        found.map_or(Ok(NO_FIELD), |at_ms| act(store, name, at_ms)).map(Reply::Integer)
    });
    answers.collect::<Result<_, _>>().map(Reply::Array)
}

/// The milliseconds of a command's unit, and from when on it counts.
fn scale(id: CommandId, now_ms: u64) -> (u64, u64) {
    use CommandId::*;
    let unit_ms = if matches!(id, Hexpire | Hexpireat | Httl | Hexpiretime) { 1000 } else { 1 };
    (unit_ms, if matches!(id, Hexpire | Hpexpire | Httl | Hpttl) { now_ms } else { 0 })
}

/// `HEXPIRE`, `HPEXPIRE`, `HEXPIREAT`, `HPEXPIREAT key time [NX|XX|GT|LT] FIELDS numfields field [field ...]`
pub(crate) fn expire(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let key = request.key();
    let now_ms = store.wall_ms();
    let (unit_ms, base_ms) = scale(request.command.id, now_ms);
    let at_ms = parse_time(request.args[2], unit_ms, base_ms, request.command.name)?;
    let condition: Option<fn(u64, u64) -> bool> = match &*word(request.args[3]) {
        b"NX" => Some(|old, _| old == NEVER),
        b"XX" => Some(|old, _| old != NEVER),
        b"GT" => Some(|old, new| new > old),
        b"LT" => Some(|old, new| new < old),
        _ => None,
    };
    let names = names(
        &request.args[3 + usize::from(condition.is_some())..],
        "ERR Parameter `numFields` should be greater than 0",
    )?;
    for_each(store, key, names, |store, name, old| {
        if condition.is_some_and(|holds| !holds(old.unwrap_or(NEVER), at_ms)) {
            Ok(0)
        } else if at_ms <= now_ms {
            let kind = kind_of(store, key);
            store.edit(key, kind, [(name, None)]).map(|_| 2)
        } else {
            set_expiry(store, key, name, Some(at_ms)).map(|()| 1)
        }
    })
}

pub(super) const NO_COUNT: &str = "ERR Number of fields must be a positive integer";

/// `HTTL`, `HPTTL`, `HEXPIRETIME`, `HPEXPIRETIME key FIELDS numfields field [field ...]`
pub(crate) fn ttl(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (unit_ms, base_ms) = scale(request.command.id, store.wall_ms());
    for_each(store, request.key(), names(&request.args[2..], NO_COUNT)?, |_, _, at_ms| {
        Ok(at_ms.map_or(NO_EXPIRY, |at_ms| at_ms.saturating_sub(base_ms).div_ceil(unit_ms) as i64))
    })
}

/// `HPERSIST key FIELDS numfields field [field ...]`
pub(crate) fn persist(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    for_each(store, request.key(), names(&request.args[2..], NO_COUNT)?, |store, name, at_ms| {
        at_ms.map_or(Ok(NO_EXPIRY), |_| set_expiry(store, request.key(), name, None).map(|()| 1))
    })
}
