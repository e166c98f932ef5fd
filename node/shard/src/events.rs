//! Keyspace notifications: what Redis calls each effect of a command. Does not know who listens.

use predis_resp::{CommandId, Group};
use predis_types::packed::Unpack;

use crate::commands::bounded_counter;
use crate::commands::string_set::keeps_ttl;
use crate::types::{field_expiry, hash_combined};
use crate::{DeleteReason, Effect, Request};

/// Something that happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The letter of its class in `notify-keyspace-events`.
    pub class: u8,
    /// Its name.
    pub name: &'static str,
    /// The key, as it is stored.
    pub key: &'a [u8],
}

/// The names of the events on the source and on the destination of a command that moves a key.
#[derive(Clone, Copy)]
struct MoveEvents {
    from: &'static str,
    to: &'static str,
}

const RENAME: MoveEvents = MoveEvents { from: "rename_from", to: "rename_to" };
const MOVE: MoveEvents = MoveEvents { from: "move_from", to: "move_to" };

/// A key that a command has moved.
struct Moved<'a> {
    events: MoveEvents,
    from: &'a [u8],
    to: &'a [u8],
}

impl<'a> Moved<'a> {
    /// Finds the move at the end of a command's effects, and returns it with the effects before it.
    fn split_off(request: &Request<'_>, effects: &'a [Effect]) -> Option<(&'a [Effect], Moved<'a>)> {
        let events = match request.command.id {
            CommandId::Rename | CommandId::Renamenx => RENAME,
            CommandId::Move => MOVE,
            _ => return None,
        };
        match effects {
            [before @ .., Effect::Rename { from, to }]
            | [before @ .., Effect::Set { key: to, .. }, Effect::Delete { key: from, .. }] => {
                Some((before, Moved { events, from, to }))
            }
            _ => None,
        }
    }
}

/// Returns the key to which the effects of a RENAME, RENAMENX, MOVE or COPY have given a value.
pub fn destination<'a>(request: &Request<'_>, effects: &'a [Effect]) -> Option<&'a [u8]> {
    match (request.command.id, effects) {
        (CommandId::Copy, [.., Effect::Set { key, .. }]) => Some(key),
        _ => Moved::split_off(request, effects).map(|(_, moved)| moved.to),
    }
}

impl Event<'_> {
    /// Renames the event of a RESTORE or a DEL that does the work of `command`, whose keys are in several slots.
    pub fn attribute_to(&mut self, command: CommandId) {
        use CommandId::*;
        (self.class, self.name) = match (self.name, command) {
            ("del", Rename | Renamenx) => (b'g', RENAME.from),
            ("restore", Rename | Renamenx) => (b'g', RENAME.to),
            ("restore", Copy) => (b'g', "copy_to"),
            ("restore", Bitop) => (b'$', "set"),
            ("restore", Pfmerge) => (b'$', "pfadd"),
            ("restore", Sort) => (b'l', "sortstore"),
            ("restore", Georadius | Georadiusbymember) => (b'z', "georadiusstore"),
            ("restore", Sdiffstore | Sinterstore | Sunionstore) => (b's', command.name()),
            ("restore", Zdiffstore | Zinterstore | Zunionstore | Zrangestore | Geosearchstore) => {
                (b'z', command.name())
            }
            _ => return,
        };
    }
}

/// Returns the events of a command's effects or, without a request, of effects that no command had. Hash fields that had
/// expired must have been removed before the command, by [`crate::Shard::expire_fields_for`].
pub fn events<'a>(request: Option<&Request<'_>>, effects: &'a [Effect]) -> Vec<Event<'a>> {
    let mut events = Vec::new();
    let (before_move, moved) = request.and_then(|request| Moved::split_off(request, effects)).unzip();
    for effect in before_move.unwrap_or(effects) {
        let Some(key) = effect.key() else { continue };
        let named = match (effect, request) {
            (Effect::Delete { reason: DeleteReason::Expired, .. }, _) => Some((b'x', "expired")),
            (Effect::Delete { reason: DeleteReason::Evicted, .. }, _) => Some((b'e', "evicted")),
            (_, Some(request)) => of_command(request, effect),
            (Effect::Edit { .. }, None) => Some((b'h', "hexpired")),
            (Effect::Delete { .. }, None) => Some((b'g', "del")),
            (_, None) => None,
        };
        let expiry = request.zip(named).and_then(|(request, (_, name))| expiry_event(request, name, effect));
        events.extend(named.into_iter().chain(expiry).map(|(class, name)| Event { class, name, key }));
    }
    events.dedup();
    if let Some(Moved { events: names, from, to }) = moved {
        events.extend([(names.from, from), (names.to, to)].map(|(name, key)| Event {
            class: b'g',
            name,
            key,
        }));
    }
    events
}

/// Returns the event that follows the event `name` if the effect sets an expiry time together with a value.
fn expiry_event(request: &Request<'_>, name: &str, effect: &Effect) -> Option<(u8, &'static str)> {
    match effect {
        Effect::Set { expire_at_ms: Some(_), .. } if name == "set" && !keeps_ttl(request) => {
            Some((b'g', "expire"))
        }
        Effect::Edit { kind, fields, .. } if request.command.id == CommandId::Hsetex => {
            let (expire_at_ms, _) = field_expiry::split(*kind, Unpack(fields).next()?.1?);
            (expire_at_ms.is_some() && hash_combined::has_expiry_time(request)).then_some((b'h', "hexpire"))
        }
        _ => None,
    }
}

fn of_command(request: &Request<'_>, effect: &Effect) -> Option<(u8, &'static str)> {
    use CommandId::*;
    if request.command.group == Group::Json {
        return Some((
            b'd',
            if request.command.id == JsonForget { JsonDel.name() } else { request.command.name },
        ));
    }
    let generic = match (request.command.id, effect) {
        (_, Effect::Delete { .. }) => "del",
        (_, Effect::Expire { at: None, .. }) => "persist",
        (_, Effect::Expire { .. }) => "expire",
        (Copy, _) => "copy_to",
        (Restore, _) => "restore",
        _ => {
            let class = match request.command.group {
                Group::List | Group::Generic => b'l',
                Group::Set => b's',
                Group::Hash => b'h',
                Group::SortedSet | Group::Geo => b'z',
                Group::Stream => b't',
                _ => b'$',
            };
            let removes = matches!(effect, Effect::Edit { fields, .. } if matches!(Unpack(fields).next(), Some((_, None))));
            return name(request, removes).map(|name| (class, name));
        }
    };
    Some((b'g', generic))
}

fn name(request: &Request<'_>, removes: bool) -> Option<&'static str> {
    use CommandId::*;
    let &Request { command, args, .. } = request;
    let is = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
    let end = command.keys_of(args).last()? + 1;
    Some(match (command.id, removes) {
        (Setnx | Setex | Psetex | Getset | Mset | Msetnx | Msetex | Bitop, _) => "set",
        (Incr | Decr | Decrby, _) => "incrby",
        (Increx, _) if bounded_counter::is_float(request) => "incrbyfloat",
        (Increx, _) => "incrby",
        (Bitfield, _) => "setbit",
        (Pfmerge, _) => "pfadd",
        (Lmove | Blmove | Lmpop | Blmpop, true) if is(end, "LEFT") => "lpop",
        (Lmove | Blmove | Lmpop | Blmpop | Rpoplpush | Brpoplpush | Brpop, true) => "rpop",
        (Lmove | Blmove, _) if is(4, "RIGHT") => "rpush",
        (Lmove | Blmove | Rpoplpush | Brpoplpush | Lpushx, _) => "lpush",
        (Rpushx, _) => "rpush",
        (Blpop, _) => "lpop",
        (Sort, _) => "sortstore",
        (Smove, true) => "srem",
        (Smove, false) => "sadd",
        (_, true) if command.group == Group::Hash => "hdel",
        (Hpexpire | Hexpireat | Hpexpireat, _) => "hexpire",
        (Hgetex, _) if hash_combined::has_expiry_time(request) => "hexpire",
        (Hgetex, _) => "hpersist",
        (Hmset | Hsetnx | Hsetex, _) => "hset",
        (Zadd, _) if (2..args.len() - 2).take(6).any(|at| is(at, "INCR")) => "zincr",
        (Zincrby, _) => "zincr",
        (Zmpop | Bzmpop, _) if is(end, "MAX") => "zpopmax",
        (Zmpop | Bzmpop | Bzpopmin, _) => "zpopmin",
        (Bzpopmax, _) => "zpopmax",
        (Geoadd, _) => "zadd",
        (Georadius | Georadiusbymember, _) => "georadiusstore",
        (Xadd, true) => "xtrim",
        (XgroupCreate, _) => "xgroup-create",
        (XgroupSetid, _) => "xgroup-setid",
        (XgroupDestroy, _) => "xgroup-destroy",
        (XgroupCreateconsumer, _) => "xgroup-createconsumer",
        (XgroupDelconsumer, _) => "xgroup-delconsumer",
        // The edit begins with the stream's counters if it deletes an entry, and otherwise only removes pending entries.
        (Xdelex | Xackdel, false) => "xdel",
        (Xdelex | Xackdel | Xnack | Xreadgroup | Xack | Xclaim | Xautoclaim | Pfcount, _) => return None,
        _ => command.name,
    })
}
