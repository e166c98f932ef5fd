//! Sets: a member is a field without a value.

use predis_resp::{Aggregate, CommandId, Group, Reply, parse_integer};
use predis_types::packed::{Field, pack};

use super::replies::{self, bulk};
use super::{Kind, Type};
use crate::arena::Place;
use crate::collection::{self, Fields, MAX_COMPACT_LEN, MAX_FIELDS, Order};
use crate::commands::{at_least, ensure, length, next, word};
use crate::error::CommandError;
use crate::keyspace::Keyspace;
use crate::request::Request;
use crate::responder::ReplyRef;
use crate::store::Store;

pub(super) const TYPE: Type = Type {
    name: "set",
    encodings: ["listpack", "hashtable"],
    order: Order::Arrival,
    group: Group::Set,
    level: 5,
};

const SET: Kind = Kind::SET;

/// The most [work](collection::work) of combining sets.
pub(super) const MAX_WORK: usize = 3 * MAX_FIELDS;

pub(super) const TOO_MANY: &str =
    "ERR a command on sets may look at 6291456 members at most, long ones counting as several";

/// `SREM key member [member ...]`
pub(crate) fn srem(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    replies::remove(store, request, SET)
}

/// `SCARD key`
pub(crate) fn scard(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(length(store.read_fields(request.key(), SET)?.len()).into())
}

/// `SISMEMBER key member`
pub(crate) fn sismember(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(has(store.read_fields(request.key(), SET)?, request.args[2]))
}

/// `SSCAN key cursor [MATCH pattern] [COUNT count]`
pub(crate) fn sscan(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let mut scanned = replies::scan(store, request, SET)?;
    if scanned.is_whole {
        sort_if_integers(&mut scanned.fields, |(member, _)| member);
    }
    Ok(scanned.into_reply(|(member, _)| [bulk(member)]))
}

fn field(member: &[u8]) -> Field<'_> {
    (member, Some(b""))
}

fn members(set: Fields<'_>) -> impl Iterator<Item = &[u8]> {
    set.iter().map(|(member, _)| member)
}

fn has(set: Fields<'_>, member: &[u8]) -> Reply {
    Reply::Integer(set.get(member).is_some().into())
}

/// `SADD key member [member ...]`. Adding what is there is no change.
pub(crate) fn sadd(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let limits = store.limits();
    let set = store.lookup_fields(request.key(), SET)?;
    let new = collection::pack_edit(
        request.args[2..].iter().copied().filter(|member| set.get(member).is_none()).map(field),
    );
    limits.ensure_fits(set, SET, &new)?;
    Ok(Reply::Integer(store.commit_edit(request.key(), SET, &new)))
}

/// The one argument that may follow the key.
fn optional<'a>(request: &Request<'a>) -> Result<Option<&'a [u8]>, CommandError> {
    if request.args.len() > 3 { Err(CommandError::Syntax) } else { Ok(request.args.get(2).copied()) }
}

/// `SPOP key [count]`
pub(crate) fn spop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let count = optional(request)?.map(replies::pop_count);
    let (count, seed) = (count.transpose()?, store.cx.rng);
    let limit = store.limits().change(SET);
    let set = store.lookup_fields(request.key(), SET)?;
    limit.ensure_share(set, count.unwrap_or(1))?;
    let drawn = set.sample(count.unwrap_or(1), seed);
    let drawn: Vec<Vec<u8>> = drawn.into_iter().map(|(member, _)| member.to_vec()).collect();
    store.edit(request.key(), SET, drawn.iter().map(|member| (&member[..], None)))?;
    let mut said = drawn.into_iter().map(Reply::bulk);
    Ok(if count.is_some() { Reply::Set(said.collect()) } else { said.next().unwrap_or(Reply::Null) })
}

/// `SMOVE source destination member`
pub(crate) fn smove(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (from, to, member) = (request.key(), store.key(request.args[2]), request.args[3]);
    if store.lookup(from).is_none() {
        return Ok(Reply::Integer(0));
    }
    let is_new = store.lookup_fields(to, SET)?.get(member).is_none();
    let is_there = store.lookup_fields(from, SET)?.get(member).is_some();
    if is_there && from.bytes != to.bytes {
        // Adding may be refused, removing never.
        store.edit(to, SET, is_new.then_some(field(member)))?;
        store.edit(from, SET, [(member, None)])?;
    }
    Ok(Reply::Integer(is_there.into()))
}

/// `SMISMEMBER key member [member ...]`
pub(crate) fn smismember(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let set = store.read_fields(request.key(), SET)?;
    Ok(Reply::Array(request.args[2..].iter().map(|member| has(set, member)).collect()))
}

/// `SRANDMEMBER key [count]`
pub(crate) fn srandmember(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let count = optional(request)?.map(replies::count).transpose()?;
    replies::drawn(store, request.key(), SET, count, |(member, _)| bulk(member))
}

/// Returns the number of members that all collections have, and the work of counting them. It stops at `limit`, unless that is 0.
pub(super) fn count_common(mut sets: Vec<Fields<'_>>, limit: usize) -> Result<(usize, usize), CommandError> {
    sets.sort_by_cached_key(|set| set.len());
    let mut finders: Vec<_> = sets[1..].iter().map(|set| set.finder(sets[0])).collect();
    let mut count = 0;
    let mut work = 0;
    for member in members(sets[0]) {
        let found_in = finders.iter_mut().map(|has| has(member)).take_while(|is_found| *is_found).count();
        work += collection::work(member.len()) * sets.len().min(found_in + 2);
        ensure(work <= MAX_WORK, TOO_MANY)?;
        if found_in == finders.len() {
            count += 1;
            if count == limit {
                break;
            }
        }
    }
    Ok((count, work))
}

/// Returns true if the first key is named again, which makes a difference empty.
pub(crate) fn repeats_first<'k>(mut keys: impl Iterator<Item = &'k [u8]>) -> bool {
    keys.next().is_some_and(|first| keys.any(|key| key == first))
}

/// Looks up the keys of sets as a read does.
fn read_all(store: &mut Store<'_>, keys: &[&[u8]]) -> Vec<Option<Place>> {
    store.prefetch(keys.iter().copied()).into_iter().map(|key| store.read(key)).collect()
}

/// Returns the sets at these places. A missing key is an empty set.
fn sets_at(keyspace: &Keyspace, places: Vec<Option<Place>>) -> Result<Vec<Fields<'_>>, CommandError> {
    places.into_iter().map(|at| at.map_or(Ok(Fields::NONE), |at| keyspace.entry(at).fields(SET))).collect()
}

/// The union, difference or intersection of the sets of these keys, unless that would hold their partition for long.
fn combine<'s>(
    store: &'s mut Store<'_>,
    id: CommandId,
    keys: &[&[u8]],
) -> Result<Vec<&'s [u8]>, CommandError> {
    let places = read_all(store, keys);
    let Store { keyspace, effects, .. } = store;
    let mut sets = sets_at(keyspace, places)?;
    let mut allowed = MAX_WORK;
    let mut spend = |work: usize| {
        allowed = allowed.checked_sub(work).ok_or(CommandError::Other(TOO_MANY))?;
        effects.record_work(work);
        Ok::<(), CommandError>(())
    };
    if matches!(id, CommandId::Sunion | CommandId::Sunionstore) {
        spend(sets.iter().map(|set| set.work()).sum())?;
        // Hashes are compared sooner than members, which lie anywhere.
        let mut all: Vec<(u64, &[u8])> =
            sets.into_iter().flat_map(members).map(|member| (keyspace.hash(member), member)).collect();
        all.sort_unstable();
        all.dedup();
        return Ok(all.into_iter().map(|(_, member)| member).collect());
    }
    let is_common = !matches!(id, CommandId::Sdiff | CommandId::Sdiffstore);
    if is_common {
        sets.sort_by_cached_key(|set| set.len());
    }
    if !is_common && repeats_first(keys.iter().copied()) {
        return Ok(Vec::new());
    }
    spend(sets[0].work())?;
    let mut left: Vec<&[u8]> = members(sets[0]).collect();
    for set in &sets[1..] {
        spend(left.iter().map(|member| collection::work(member.len())).sum())?;
        let mut has = set.finder(sets[0]);
        left.retain(|member| has(member) == is_common);
    }
    Ok(left)
}

/// Sorts the members of a small set of integers by value, which is the order that Redis keeps them in.
pub(super) fn sort_if_integers<T>(members: &mut [T], text: impl Fn(&T) -> &[u8]) {
    let value = |member: &T| parse_integer(text(member));
    if members.len() <= MAX_COMPACT_LEN && members.iter().all(|member| value(member).is_some()) {
        members.sort_by_cached_key(value);
    }
}

/// `SMEMBERS key`; `SINTER`, `SUNION`, `SDIFF key [key ...]`
pub(crate) fn combined<'s>(
    store: &'s mut Store<'_>,
    request: &Request<'_>,
) -> Result<ReplyRef<'s>, CommandError> {
    let mut members = combine(store, request.command.id, &request.args[1..])?;
    sort_if_integers(&mut members, |member| member);
    Ok(ReplyRef::Strings(Aggregate::Set, members))
}

/// `SINTERCARD numkeys key [key ...] [LIMIT limit]`
pub(crate) fn sintercard(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let count = at_least(1, request.args[1], "ERR numkeys should be greater than 0")?;
    let too_many = CommandError::Other("ERR Number of keys can't be greater than number of args");
    let (keys, mut options) = request.args[2..].split_at_checked(count).ok_or(too_many)?;
    let mut limit = 0;
    while let Ok(option) = next(&mut options) {
        let b"LIMIT" = &*word(option) else { return Err(CommandError::Syntax) };
        limit = at_least(0, next(&mut options)?, "ERR LIMIT can't be negative")?;
    }
    let places = read_all(store, keys);
    let (count, work) = count_common(sets_at(store.keyspace, places)?, limit)?;
    store.effects.record_work(work);
    Ok(length(count).into())
}

/// `SINTERSTORE`, `SUNIONSTORE`, `SDIFFSTORE destination key [key ...]`
pub(crate) fn store_combined(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let members = combine(store, request.command.id, &request.args[2..])?;
    let (count, fields) = (members.len(), pack(members.into_iter().map(field)));
    store.set_result(request.key(), SET, &fields, None)?;
    Ok(Reply::Integer(length(count)))
}

#[cfg(test)]
mod tests {
    use crate::tests::rig::Rig;

    #[test]
    fn a_long_member_that_is_named_often_is_too_much_work() {
        let refused =
            "-ERR a command on sets may look at 6291456 members at most, long ones counting as several";
        let (add, often) = (format!("SADD s {}", "m".repeat(1 << 20)), " s".repeat(4_000));
        Rig::new().script(&[
            (&add, ":1"),
            (&format!("SINTER{often}"), refused),
            (&format!("SUNION{often}"), refused),
            (&format!("SINTERCARD 4000{often}"), refused),
        ]);
    }

    #[test]
    fn counting_an_intersection_stops_at_its_limit() {
        let members: String = (0..2_000).map(|number| format!(" {number}")).collect();
        let often = " s".repeat(4_000);
        Rig::new().script(&[
            (&format!("SADD s{members}"), ":2000"),
            ("ZADD z 1 7 2 8 3 x", ":3"),
            // Without a limit, these would visit too many members.
            (&format!("SINTERCARD 4000{often} LIMIT 3"), ":3"),
            (&format!("ZINTERCARD 4000{often} LIMIT 3"), ":3"),
            ("ZINTERCARD 2 s z LIMIT 3", ":2"),
            ("SINTERCARD 2 s s LIMIT 0", ":2000"),
            ("SINTERCARD 2 s none", ":0"),
            ("SINTERCARD 2 none z", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ]);
    }

    #[test]
    fn sets_of_every_form_are_combined() {
        // The sizes are those of a leaf, two compact tables and a table with a hash index.
        let sets = [(7, 50), (2, 400), (3, 300), (5, 2000)];
        let mut rig = Rig::new();
        for (step, len) in sets {
            let members: String = (0..len).map(|number| format!(" {}", number * step)).collect();
            rig.call(&format!("SADD s{step}{members}"));
        }
        for ((step, len), (other, other_len)) in
            sets.into_iter().flat_map(|set| sets.map(|other| (set, other)))
        {
            let members = (0..len).map(|number| number * step);
            let common = members.filter(|member| member % other == 0 && member / other < other_len).count();
            rig.script(&[
                (&format!("SINTERCARD 2 s{step} s{other}"), &format!(":{common}")),
                (&format!("SINTERSTORE to s{step} s{other} s{step}"), &format!(":{common}")),
                (&format!("SDIFFSTORE to s{step} none s{other}"), &format!(":{}", len - common)),
                (&format!("ZDIFFSTORE to 2 s{step} s{other}"), &format!(":{}", len - common)),
            ]);
        }
    }

    #[test]
    fn sets_are_changed_and_combined() {
        Rig::new().script(&[
            ("SADD a 1 2 3 3", ":3"),
            ("SADD b 3 4", ":2"),
            ("TYPE a", "set"),
            ("HLEN a", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
            ("SMISMEMBER a 1 4", "[:1 :0]"),
            ("SINTER a b", r#"["3"]"#),
            ("SDIFF a none b", r#"["1" "2"]"#),
            ("SUNIONSTORE a a b", ":4"),
            ("SMOVE b c 4", ":1"),
            ("SMOVE b b 3", ":1"),
            ("SRANDMEMBER c -2", r#"["4" "4"]"#),
            ("SPOP c 5", r#"["4"]"#),
            ("SREM b 3 3 9", ":1"),
            ("SINTERSTORE a a none", ":0"),
            ("EXISTS a b c", ":0"),
        ]);
    }
}
