//! Loads data that comes from Redis: the entries of an RDB file, and the commands of an append-only file or a replication stream.
//!
//! Expiry times have no effect on either. A key that has expired by this node's clock may have been alive when the source
//! executed a later command on it, and the source sends its own deletion if the key did expire.

use std::borrow::Cow;

use bytes::Bytes;
use predis_policy::AccessProfile;
use predis_rdb::{Object, Piece};
use predis_resp::{CommandId, Flag, Reply, lookup, parse_integer};
use predis_types::Database;

use crate::admission::{is_out_of_memory, max_entry_cost};
use crate::cost::Cost;
use crate::effect::{Effect, Journal};
use crate::error::CommandError;
use crate::types::dump::pack_collection;
use crate::types::stream::EarlierPieces;
use crate::value::Value;
use crate::{Context, Shard, Source, execute};

/// The number of keys whose cache misses overlap.
const PREFETCH_KEYS: usize = 16;

/// The tenant's memory budget does not hold the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutOfMemory;

/// A key of an RDB file, or a further piece of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The effect that sets the key or adds the piece. Its expiry time is by the wall clock.
    pub effect: Effect,
    /// What the file says about the key's accesses and its miss cost.
    pub profile: AccessProfile,
}

impl From<Effect> for Loaded {
    fn from(effect: Effect) -> Loaded {
        Loaded { effect, profile: AccessProfile::default() }
    }
}

/// Converts the entries of an RDB file into effects for [`Shard::load`].
#[derive(Default)]
pub struct RdbConverter {
    earlier: EarlierPieces,
}

impl RdbConverter {
    /// Returns the effect that sets a key, or that adds a further piece to the key of the previous call. `expire_at_ms` is a time
    /// of the wall clock.
    ///
    /// # Errors
    /// The reason why Predis cannot store the value.
    pub fn convert(
        &mut self,
        database: Database,
        key: Vec<u8>,
        object: Object,
        piece: Option<Piece>,
        expire_at_ms: Option<u64>,
    ) -> Result<Effect, String> {
        let key = if database == Database::FIRST { key } else { database.stored(&key).into_owned() }.into();
        if let Object::String(string) = object {
            return Ok(Effect::Set { key, value: Value::String(string.into()), expire_at_ms });
        }
        let Piece { offset, has_field_expiry } =
            piece.unwrap_or(Piece { offset: 0, has_field_expiry: false });
        if offset == 0 {
            self.earlier = EarlierPieces::default();
        }
        let (kind, fields) = pack_collection(&object, offset as i64, has_field_expiry, &mut self.earlier)
            .map_err(|error| error.to_string())?;
        Ok(match offset {
            0 => Effect::Set { key, value: Value::Collection(kind, fields.into()), expire_at_ms },
            _ => Effect::Edit { key, kind, fields: fields.into() },
        })
    }
}

impl Shard {
    /// Sets keys or adds pieces to them. A piece of a key that has been evicted is dropped. The budget is not checked; see
    /// [`Shard::admits_load`].
    pub fn load(&mut self, cx: &Context<'_>, loaded: &[Loaded], effects: &mut dyn Journal) {
        self.with_store(&Context { source: Source::Copy, ..*cx }, effects, |store| {
            for group in loaded.chunks(PREFETCH_KEYS) {
                let keys =
                    store.prefetch(group.iter().map(|loaded| loaded.effect.key().map_or(&[][..], |key| key)));
                for (Loaded { effect, profile }, key) in group.iter().zip(keys) {
                    match effect.borrowed() {
                        Effect::Set { value, expire_at_ms, .. } => {
                            let expire_at_ms =
                                expire_at_ms.map(|at| at.saturating_add_signed(-cx.wall_ahead_ms));
                            let owned = match effect {
                                Effect::Set { value: Value::String(string), .. } => Some(string),
                                _ => None,
                            };
                            let owned = owned.filter(|string| string.len() >= predis_resp::LONG_BYTES);
                            store.commit(
                                key.hash,
                                Effect::Set { key: key.bytes, value, expire_at_ms },
                                owned,
                            );
                        }
                        piece if store.keyspace.find(key.hash, key.bytes).is_some() => {
                            store.commit(key.hash, piece, None);
                        }
                        _ => {}
                    }
                    if *profile != AccessProfile::default() {
                        store.restore_profile(key, *profile);
                    }
                }
            }
        });
    }

    /// Checks that the tenant has memory for [`Shard::load`], or can evict keys to get it.
    ///
    /// # Errors
    /// Fails if it has not, or if one of the keys alone exceeds the budget.
    pub fn admits_load(&self, cx: &Context<'_>, loaded: &[Loaded]) -> Result<(), OutOfMemory> {
        let fits = |loaded: &Loaded| match &loaded.effect {
            Effect::Set { key, value, expire_at_ms } => {
                Cost::Memory.of(key.len(), value.size_bytes(), expire_at_ms.is_some())
                    <= max_entry_cost(cx.pool)
            }
            _ => true,
        };
        let has_memory = !is_out_of_memory(cx.pool) && self.has_key_capacity(cx.tenant);
        if has_memory && loaded.iter().all(fits) { Ok(()) } else { Err(OutOfMemory) }
    }

    /// Executes a write that a Redis has executed in `database`, on a shard that has all of the tenant's keys.
    ///
    /// # Errors
    /// The error reply, also for a command that does not work on keys.
    pub fn replay(
        &mut self,
        cx: &Context<'_>,
        database: Database,
        args: &[Bytes],
        effects: &mut dyn Journal,
    ) -> Result<(), String> {
        let wall_ms = cx.now_ms.saturating_add_signed(cx.wall_ahead_ms);
        let args = with_absolute_expiry(args, wall_ms);
        let command = lookup(&args).map_err(|error| error.to_string())?;
        command.check_arity(args.len()).map_err(|error| error.to_string())?;
        match command.id {
            CommandId::Flushall => drop(self.flush(cx, effects)),
            CommandId::Flushdb => self.remove_database(cx, database, effects),
            CommandId::Swapdb => {
                let parse =
                    |arg: &Bytes| parse_integer(arg).and_then(Database::new).ok_or("ERR invalid DB index");
                self.swap_databases_at(cx, 0, [parse(&args[1])?, parse(&args[2])?], effects)?;
            }
            id if !Shard::executes(id) => return Err(format!("ERR '{}' cannot be replayed", command.name)),
            _ if command.flags.contains(Flag::Denyoom) && self.admits_load(cx, &[]).is_err() => {
                return Err(CommandError::OutOfMemory.to_string());
            }
            _ => {
                let mut stored: Vec<Cow<'_, [u8]>> = args.iter().map(|arg| Cow::Borrowed(&arg[..])).collect();
                command.keys_of(&args).for_each(|at| stored[at] = database.stored(&args[at]));
                let stored: Vec<&[u8]> = stored.iter().map(AsRef::as_ref).collect();
                let request = self.request(command, &stored);
                let reply = self.with_store_at(cx, 0, (effects, false), |store| {
                    store.replayed_at_ms = wall_ms;
                    execute::reply(store, &request)
                });
                if let Reply::Error(error) = reply {
                    return Err(error.into_owned());
                }
            }
        }
        Ok(())
    }

    /// Deletes the keys of one database, including those that have expired.
    fn remove_database(&mut self, cx: &Context<'_>, database: Database, effects: &mut dyn Journal) {
        if self.len_of(cx.tenant, database) == self.len(cx.tenant) {
            return drop(self.flush(cx, effects));
        }
        self.with_store(cx, effects, |store| {
            let keys = store.keyspace.places().map(|at| store.keyspace.key(at));
            let keys: Vec<Vec<u8>> =
                keys.filter(|key| Database::split(key).0 == database).map(Cow::into_owned).collect();
            keys.iter().for_each(|key| store.delete(store.key(key)));
        });
    }
}

/// Rewrites a relative expiry time, which Redis replicated before version 7, as a time of the wall clock.
fn with_absolute_expiry(args: &[Bytes], wall_ms: u64) -> Cow<'_, [Bytes]> {
    let absolute = |time: &Bytes, unit_ms: i64| {
        let at_ms = parse_integer(time)?.checked_mul(unit_ms)?.checked_add_unsigned(wall_ms)?;
        Some(Bytes::from(at_ms.to_string()))
    };
    let is = |arg: &Bytes, word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
    let rewrite = || {
        let id = lookup(args).ok()?.id;
        let unit_ms = if matches!(id, CommandId::Expire | CommandId::Setex) { 1000 } else { 1 };
        Some(match (id, &args[1..]) {
            (CommandId::Expire | CommandId::Pexpire, [key, time, options @ ..]) => {
                [&["PEXPIREAT".into(), key.clone(), absolute(time, unit_ms)?], options].concat()
            }
            (CommandId::Setex | CommandId::Psetex, [key, time, value]) => {
                vec!["SET".into(), key.clone(), value.clone(), "PXAT".into(), absolute(time, unit_ms)?]
            }
            (CommandId::Set, [_, _, options @ ..]) => {
                let at = 3 + options.iter().position(|option| is(option, "EX") || is(option, "PX"))?;
                let time = absolute(args.get(at + 1)?, if is(&args[at], "EX") { 1000 } else { 1 })?;
                [&args[..at], &["PXAT".into(), time], &args[at + 2..]].concat()
            }
            (CommandId::Restore, [_, time, _, options @ ..])
                if time != "0" && !options.iter().any(|option| is(option, "ABSTTL")) =>
            {
                [&args[..2], &[absolute(time, 1)?], &args[3..], &["ABSTTL".into()]].concat()
            }
            _ => return None,
        })
    };
    rewrite().map_or(Cow::Borrowed(args), Cow::Owned)
}
