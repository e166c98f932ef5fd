//! Hashes whose fields expire. A hash becomes one with the first such field, and stays one.
//!
//! Fields that have expired are removed before a command looks at the hash.

use predis_resp::{CommandId, Group, Reply};
use predis_types::packed;

use super::replies::removal;
use super::{Kind, Type};
use crate::collection::{Fields, NEVER, Order, Table, Timed, new_edit, put_timed, split_time};
use crate::commands::{at_least, ensure, integer, word};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::shard::KeyFilter;
use crate::store::Store;
use crate::{Context, Effect, Journal, Shard};

pub(super) const TYPE: Type = Type {
    name: "hash",
    encodings: ["listpackex", "hashtable"],
    order: Order::Expiry,
    group: Group::Hash,
    level: 6,
};

/// The last moment that Redis takes.
const LAST_MS: i64 = (1 << 48) - 1;

/// What is answered for a field that is not there, and for one that does not expire.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;

/// Returns the expiry time and the user's value of a packed field, from a hash of either kind.
#[inline]
pub(crate) fn split(kind: Kind, value: &[u8]) -> (Option<u64>, &[u8]) {
    if kind == Kind::EXPIRING_HASH { split_time(value) } else { (None, value) }
}

/// Packs fields that are given by their name, expiry time and the user's value.
pub(super) fn pack<'a>(fields: impl IntoIterator<Item = (&'a [u8], Option<u64>, &'a [u8])>) -> Vec<u8> {
    let mut out = new_edit();
    fields.into_iter().for_each(|(name, at_ms, value)| put_timed(name, at_ms, value, &mut out));
    out
}

/// Packs the fields of a plain hash, or of an edit of one, for an expiring hash.
pub(crate) fn convert<'a, V: Into<Option<&'a [u8]>>>(plain: impl Iterator<Item = (&'a [u8], V)>) -> Vec<u8> {
    let mut out = new_edit();
    for (name, value) in plain {
        match value.into() {
            Some(value) => put_timed(name, None, value, &mut out),
            None => packed::put((name, None), &mut out),
        }
    }
    out
}

/// Of which kind a key's hash is, or would be, once the fields are gone whose time has come.
#[inline]
pub(crate) fn kind_of(store: &mut Store<'_>, key: Key<'_>) -> Kind {
    if store.keyspace.may_have_due_fields() { kind_after_expiry(store, key) } else { Kind::HASH }
}

fn kind_after_expiry(store: &mut Store<'_>, key: Key<'_>) -> Kind {
    let now_ms = store.wall_ms();
    let Some(fields) = store.expiring_fields(key) else { return Kind::HASH };
    // The lookup fails if too many fields are due. They are then left to background expiry, and the command fails likewise.
    if is_due(fields, now_ms) && store.lookup_fields(key, Kind::EXPIRING_HASH).is_ok() {
        remove_due_of(store, key, usize::MAX);
        return store.expiring_fields(key).map_or(Kind::HASH, |_| Kind::EXPIRING_HASH);
    }
    Kind::EXPIRING_HASH
}

/// Returns the unexpired fields of a hash of either kind, as [`Store::read_fields`] does.
#[inline]
pub(crate) fn read_hash<'s>(store: &'s mut Store<'_>, key: Key<'_>) -> Result<Timed<'s>, CommandError> {
    let kind = kind_of(store, key);
    Ok(store.read_fields(key, kind)?.timed(kind.order()))
}

/// Like [`read_hash`], but counts no hit or miss. It also returns the kind.
#[inline]
pub(super) fn lookup_hash<'s>(
    store: &'s mut Store<'_>,
    key: Key<'_>,
) -> Result<(Kind, Timed<'s>), CommandError> {
    let kind = kind_of(store, key);
    Ok((kind, store.lookup_fields(key, kind)?.timed(kind.order())))
}

fn is_due(fields: Fields<'_>, now_ms: u64) -> bool {
    fields.first_expiry_ms().is_some_and(|at_ms| at_ms < now_ms)
}

/// Whether a key has fields whose time has come.
pub(crate) fn has_due(store: &mut Store<'_>, key: &[u8]) -> bool {
    let now_ms = store.wall_ms();
    store.keyspace.may_have_due_fields()
        && store.expiring_fields(store.key(key)).is_some_and(|fields| is_due(fields, now_ms))
}

fn remove_due_of(store: &mut Store<'_>, key: Key<'_>, limit: usize) -> usize {
    let now_ms = store.wall_ms();
    let limit = if store.frozen { 0 } else { limit };
    let Some(fields) = store.expiring_fields(key) else { return 0 };
    let edit = removal(fields.expired(now_ms).take(limit));
    store.commit_edit(key, Kind::EXPIRING_HASH, &edit).unsigned_abs() as usize
}

impl Shard {
    /// Removes the expired fields of the hash that `request` names, as the command itself would do first. The caller can then
    /// tell these effects from the command's own.
    pub fn expire_fields_for(&mut self, cx: &Context<'_>, request: &Request<'_>, effects: &mut dyn Journal) {
        if request.command.group == Group::Hash && request.command.check_arity(request.args.len()).is_ok() {
            self.with_store(cx, effects, |store| kind_of(store, store.keyspace.rehash(request).key()));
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

/// Writes fields that were packed by [`pack`]. A plain hash is converted first.
pub(super) fn write_fields(store: &mut Store<'_>, key: Key<'_>, fields: &[u8]) -> Result<(), CommandError> {
    if let Some(entry) = store.lookup(key).map(|at| store.entry(at))
        && let Ok(plain) = entry.fields(Kind::HASH)
    {
        // A hash without an index is small, so it is sent whole, which needs no work from the readers of pages.
        if entry.table().is_some_and(Table::is_indexed) && store.tuning.allows_relative_effects() {
            store.commit(key.hash, Effect::Convert { key: key.bytes }, None);
        } else {
            store.limits().change(Kind::EXPIRING_HASH).ensure_whole(plain)?;
            store.set_fields(key, Kind::EXPIRING_HASH, &convert(plain.iter()), entry.expire_at_ms())?;
        }
    }
    store.edit_packed(key, Kind::EXPIRING_HASH, fields).map(drop)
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

/// What a command does to one field.
enum FieldAction {
    Keep,
    Delete,
    /// Sets or removes the expiry time.
    Expire(Option<u64>),
}

/// Applies to each of the named fields what `decide` returns for its expiry time, and replies with the numbers that it returns.
fn for_each(
    store: &mut Store<'_>,
    key: Key<'_>,
    names: &[&[u8]],
    decide: impl Fn(Option<u64>) -> (FieldAction, i64),
) -> Result<Reply, CommandError> {
    let replies = names.iter().map(|name| {
        let (kind, hash) = lookup_hash(store, key)?;
        let Some((old_ms, value)) = hash.get(name) else { return Ok(Reply::Integer(NO_FIELD)) };
        let (action, reply) = decide(old_ms);
        match action {
            FieldAction::Keep => {}
            FieldAction::Delete => drop(store.edit(key, kind, [(*name, None)])?),
            FieldAction::Expire(at_ms) => {
                let field = pack([(*name, at_ms, value)]);
                write_fields(store, key, &field)?;
            }
        }
        Ok(Reply::Integer(reply))
    });
    replies.collect::<Result<_, _>>().map(Reply::Array)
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
    for_each(store, key, names, |old_ms| {
        if condition.is_some_and(|holds| !holds(old_ms.unwrap_or(NEVER), at_ms)) {
            (FieldAction::Keep, 0)
        } else if at_ms <= now_ms {
            (FieldAction::Delete, 2)
        } else {
            (FieldAction::Expire(Some(at_ms)), 1)
        }
    })
}

pub(super) const NO_COUNT: &str = "ERR Number of fields must be a positive integer";

/// `HTTL`, `HPTTL`, `HEXPIRETIME`, `HPEXPIRETIME key FIELDS numfields field [field ...]`
pub(crate) fn ttl(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (unit_ms, base_ms) = scale(request.command.id, store.wall_ms());
    for_each(store, request.key(), names(&request.args[2..], NO_COUNT)?, |at_ms| {
        let time = at_ms.map(|at_ms| at_ms.saturating_sub(base_ms).div_ceil(unit_ms) as i64);
        (FieldAction::Keep, time.unwrap_or(NO_EXPIRY))
    })
}

/// `HPERSIST key FIELDS numfields field [field ...]`
pub(crate) fn persist(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    for_each(store, request.key(), names(&request.args[2..], NO_COUNT)?, |at_ms| match at_ms {
        Some(_) => (FieldAction::Expire(None), 1),
        None => (FieldAction::Keep, NO_EXPIRY),
    })
}
