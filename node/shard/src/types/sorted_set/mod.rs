//! Sorted sets: a member is a field whose value is its score, as bytes that sort as the numbers do.

pub(crate) mod combine;
pub(crate) mod range;

use std::collections::BTreeMap;

use predis_resp::{CommandId, Group, Reply, WrongArity, double_text};
use predis_types::packed;

use super::replies::{self, bulk, removal};
use super::{Kind, Type, ordinal};
use crate::collection::{Fields, Order, Pair, new_edit};
use crate::commands::{double, ensure, length, word};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;

pub(super) const TYPE: Type = Type {
    name: "zset",
    encodings: ["listpack", "skiplist"],
    order: Order::Score,
    group: Group::SortedSet,
    level: 6,
};

const ZSET: Kind = Kind::SORTED_SET;
const SIGN: u64 = 1 << 63;

/// Redis's defaults for `zset-max-listpack-entries` and `zset-max-listpack-value`.
const LISTPACK_MEMBERS: usize = 128;
const LISTPACK_MEMBER_BYTES: usize = 64;

/// `ZREM key member [member ...]`
pub(crate) fn zrem(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    replies::remove(store, request, ZSET)
}

/// `ZCARD key`
pub(crate) fn zcard(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(length(store.read_fields(request.key(), ZSET)?.len()).into())
}

/// `ZSCORE key member`
pub(crate) fn zscore(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(score_reply(store.read_fields(request.key(), ZSET)?, request.args[2]))
}

/// `ZMSCORE key member [member ...]`
pub(crate) fn zmscore(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let set = store.read_fields(request.key(), ZSET)?;
    Ok(Reply::Array(request.args[2..].iter().map(|member| score_reply(set, member)).collect()))
}

/// `BZPOPMIN key [key ...] timeout`, and BZPOPMAX. The engine does the waiting if this replies nil.
pub(crate) fn bzpop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    replies::pop_first(store, request, (pop, 1, request.command.id == CommandId::Bzpopmax), |key, popped| {
        [vec![key], flat(popped)].concat()
    })
}

/// `ZMPOP numkeys key [key ...] MIN|MAX [COUNT count]`, and BZMPOP.
pub(crate) fn zmpop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    replies::pop_many(store, request, pop, ["MIN", "MAX"])
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub(crate) fn zrandmember(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (count, with_scores) = replies::draw_options(request, b"WITHSCORES")?;
    replies::drawn(store, request.key(), ZSET, count, |field| say(scored(field), with_scores))
}

/// `ZSCAN key cursor [MATCH pattern] [COUNT count]`
pub(crate) fn zscan(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    // Redis prints 17 digits if the set is too large for a listpack. `scan` reports a wrong type, after a wrong cursor.
    let is_large = store.lookup_fields(request.key(), ZSET).is_ok_and(|members| {
        members.len() > LISTPACK_MEMBERS
            || members.iter().any(|(member, _)| member.len() > LISTPACK_MEMBER_BYTES)
    });
    let text = if is_large { seventeen_digits } else { double_text };
    let scanned = replies::scan(store, request, ZSET)?;
    Ok(scanned.into_reply(|(member, value)| [bulk(member), Reply::bulk(text(score(value)))]))
}

/// Formats a number as C's `%.17g` does.
fn seventeen_digits(value: f64) -> String {
    let scientific = format!("{value:.16e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let trimmed = |text: &str| text.trim_end_matches('0').trim_end_matches('.').to_owned();
    match exponent.parse::<i32>().unwrap_or_default() {
        16 => format!("{value:.0}"),
        exponent @ -4..16 => trimmed(&format!("{value:.0$}", (16 - exponent) as usize)),
        exponent => format!("{}e{exponent:+03}", trimmed(digits)),
    }
}

/// A member and its score.
pub(super) type Scored<'a> = (&'a [u8], f64);

pub(crate) fn score(value: &[u8]) -> f64 {
    let bits = u64::from_be_bytes(ordinal::padded(value));
    f64::from_bits(if bits & SIGN == 0 { bits.wrapping_neg() } else { bits ^ SIGN })
}

pub(super) fn scored((member, value): Pair<'_>) -> Scored<'_> {
    (member, score(value))
}

/// Both zeros become one, and round numbers of either sign are short.
fn put((member, score): Scored<'_>, fields: &mut Vec<u8>) {
    let bits = if score.is_sign_negative() { score.to_bits().wrapping_neg() } else { score.to_bits() ^ SIGN };
    packed::put((member, Some(ordinal::trimmed(&bits.to_be_bytes()))), fields);
}

pub(super) fn pack<'a>(members: impl IntoIterator<Item = Scored<'a>>) -> Vec<u8> {
    let mut fields = Vec::new();
    members.into_iter().for_each(|member| put(member, &mut fields));
    fields
}

fn say((member, score): Scored<'_>, with_score: bool) -> Reply {
    if with_score { Reply::Array(vec![bulk(member), Reply::Double(score)]) } else { bulk(member) }
}

fn score_reply(set: Fields<'_>, member: &[u8]) -> Reply {
    set.get(member).map_or(Reply::Null, |value| Reply::Double(score(value)))
}

/// The options of ZADD.
#[derive(Clone, Copy, Default)]
pub(super) struct Adding {
    pub(super) only_new: bool,
    pub(super) only_old: bool,
    only_greater: bool,
    only_less: bool,
    counts_changed: bool,
    increments: bool,
}

impl Adding {
    /// Takes the options that arguments begin with; those about scores only if `has_scores`.
    pub(super) fn take(args: &mut &[&[u8]], has_scores: bool) -> Adding {
        let mut adding = Adding::default();
        while let [option @ [b'A'..=b'z', ..], rest @ ..] = args {
            *match &*word(option) {
                b"NX" => &mut adding.only_new,
                b"XX" => &mut adding.only_old,
                b"CH" => &mut adding.counts_changed,
                b"GT" if has_scores => &mut adding.only_greater,
                b"LT" if has_scores => &mut adding.only_less,
                b"INCR" if has_scores => &mut adding.increments,
                _ => break,
            } = true;
            *args = rest;
        }
        adding
    }

    fn allows(self, old: Option<f64>, new: f64) -> bool {
        let is_refused =
            |old| self.only_new || self.only_greater && new <= old || self.only_less && new >= old;
        !old.map_or(self.only_old, is_refused)
    }

    pub(super) fn add(
        self,
        store: &mut Store<'_>,
        key: Key<'_>,
        members: &[Scored<'_>],
    ) -> Result<Reply, CommandError> {
        let limits = store.limits();
        let set = store.lookup_fields(key, ZSET)?;
        // A member may be named twice.
        let mut given: BTreeMap<&[u8], f64> = BTreeMap::new();
        let (mut fields, mut changed, mut last) = (new_edit(), 0, None);
        for &(member, number) in members {
            let old = given.get(member).copied().or_else(|| set.get(member).map(score));
            let new = old.filter(|_| self.increments).map_or(number, |old| old + number);
            if !self.allows(old, new) {
                continue;
            }
            ensure(!new.is_nan(), "ERR resulting score is not a number (NaN)")?;
            last = Some(new);
            if old != Some(new) {
                put((member, new), &mut fields);
                changed += 1;
                if members.len() > 1 {
                    given.insert(member, new);
                }
            }
        }
        limits.ensure_fits(set, ZSET, &fields)?;
        let added = store.commit_edit(key, ZSET, &fields);
        Ok(if self.increments {
            last.map_or(Reply::Null, Reply::Double)
        } else {
            Reply::Integer(if self.counts_changed { changed } else { added })
        })
    }
}

/// `ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]`, `ZINCRBY key increment member`
pub(crate) fn zadd(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let mut args = &request.args[2..];
    let mut adding = Adding::take(&mut args, true);
    adding.increments |= request.command.id == CommandId::Zincrby;
    let (pairs @ [_, ..], []) = args.as_chunks() else { return Err(CommandError::Syntax) };
    ensure(
        !(adding.only_new && adding.only_old),
        "ERR XX and NX options at the same time are not compatible",
    )?;
    let conditions = u8::from(adding.only_new) + u8::from(adding.only_greater) + u8::from(adding.only_less);
    ensure(conditions < 2, "ERR GT, LT, and/or NX options at the same time are not compatible")?;
    ensure(
        !adding.increments || pairs.len() == 1,
        "ERR INCR option supports a single increment-element pair",
    )?;
    let members = pairs.iter().map(|[score, member]| double(score).map(|score| (*member, score)));
    adding.add(store, request.key(), &members.collect::<Result<smallvec::SmallVec<_, 2>, _>>()?)
}

/// `ZRANK`, `ZREVRANK key member [WITHSCORE]`
pub(crate) fn zrank(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let with_score = match request.args[3..] {
        [] => false,
        [option] if option.eq_ignore_ascii_case(b"WITHSCORE") => true,
        [_] => return Err(CommandError::Syntax),
        _ => return Err(WrongArity { name: request.command.name }.into()),
    };
    let (set, member) = (store.read_fields(request.key(), ZSET)?, request.args[2]);
    let Some(value) = set.get(member) else { return Ok(Reply::Null) };
    let rank = set.rank_of(Order::Score, (member, value));
    let rank = Reply::Integer(if request.command.id == CommandId::Zrank {
        length(rank)
    } else {
        length(set.len()) - 1 - length(rank)
    });
    Ok(if with_score { Reply::Array(vec![rank, Reply::Double(score(value))]) } else { rank })
}

fn pop(store: &mut Store<'_>, key: Key<'_>, count: usize, highest: bool) -> Result<Vec<Reply>, CommandError> {
    let limit = store.limits().change(ZSET);
    let set = store.lookup_fields(key, ZSET)?;
    let taken = set.take_within(0..set.len(), count, highest, limit)?;
    let (said, edit) = (taken.iter().map(|field| say(scored(*field), true)).collect(), removal(taken));
    store.commit_edit(key, ZSET, &edit);
    Ok(said)
}

/// The member and the score of the one that was popped.
fn flat(mut popped: Vec<Reply>) -> Vec<Reply> {
    if let Some(Reply::Array(pair)) = popped.pop() { pair } else { Vec::new() }
}

/// `ZPOPMIN`, `ZPOPMAX key [count]`
pub(crate) fn zpop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let highest = request.command.id == CommandId::Zpopmax;
    Ok(Reply::Array(match request.args[2..] {
        [] => flat(pop(store, request.key(), 1, highest)?),
        [count] => pop(store, request.key(), replies::pop_count(count)?, highest)?,
        _ => return Err(CommandError::Syntax),
    }))
}
