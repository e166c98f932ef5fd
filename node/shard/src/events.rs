//! Keyspace notifications: what Redis calls each effect of a command. Does not know who listens.

use predis_resp::{CommandId, Group};
use predis_types::packed::Unpack;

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

/// The events of a command's effects, or of those that no command had.
pub fn events<'a>(request: Option<&Request<'_>>, effects: &'a [Effect]) -> Vec<Event<'a>> {
    let mut events = Vec::new();
    for effect in effects {
        let Some(key) = effect.key() else { continue };
        let named = match (effect, request) {
            (Effect::Delete { reason: DeleteReason::Expired, .. }, _) => Some((b'x', "expired")),
            (Effect::Delete { reason: DeleteReason::Evicted, .. }, _) => Some((b'e', "evicted")),
            (_, Some(request)) => of_command(request, effect),
            (Effect::Edit { .. }, None) => Some((b'h', "hexpired")),
            (Effect::Delete { .. }, None) => Some((b'g', "del")),
            (_, None) => None,
        };
        let sets_expiry =
            matches!((named, effect), (Some((_, "set")), Effect::Set { expire_at_ms: Some(_), .. }))
                && request.is_some_and(|request| {
                    !request.args[3..].iter().any(|option| option.eq_ignore_ascii_case(b"KEEPTTL"))
                });
        events.extend(
            named.into_iter().chain(sets_expiry.then_some((b'g', "expire"))).map(|(class, name)| Event {
                class,
                name,
                key,
            }),
        );
    }
    events.dedup();
    // What is moved is added first, and told last.
    if let [.., to, from] = &mut events[..]
        && from.name.ends_with("_from")
    {
        std::mem::swap(to, from);
    }
    events
}

fn of_command(request: &Request<'_>, effect: &Effect) -> Option<(u8, &'static str)> {
    use CommandId::*;
    let generic = match (request.command.id, effect) {
        (Rename | Renamenx, Effect::Delete { .. }) => "rename_from",
        (Move, Effect::Delete { .. }) => "move_from",
        (_, Effect::Delete { .. }) => "del",
        (_, Effect::Expire { at: None, .. }) => "persist",
        (_, Effect::Expire { .. }) => "expire",
        (Rename | Renamenx, _) => "rename_to",
        (Move, _) => "move_to",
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

fn name(&Request { command, args, .. }: &Request<'_>, removes: bool) -> Option<&'static str> {
    use CommandId::*;
    let is = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
    let end = command.keys_of(args).last()? + 1;
    Some(match (command.id, removes) {
        (Setnx | Setex | Psetex | Getset | Mset | Msetnx | Bitop, _) => "set",
        (Incr | Decr | Decrby, _) => "incrby",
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
        (Hdel | Hexpire | Hpexpire | Hexpireat | Hpexpireat, true) => "hdel",
        (_, true) if command.group == Group::Hash => "hexpired",
        (Hpexpire | Hexpireat | Hpexpireat, _) => "hexpire",
        (Hmset | Hsetnx, _) => "hset",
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
        (Xreadgroup | Xack | Xclaim | Xautoclaim | Pfcount, _) => return None,
        _ => command.name,
    })
}
