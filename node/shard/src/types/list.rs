//! Lists: an element is a field whose name is its position.
//!
//! A position is an integer, with a fraction if the element was put between two neighbours. Positions have gaps and do not
//! change, so that a command changes only the fields of its own elements.

use predis_resp::{CommandId, Group, Reply, WrongArity};
use predis_types::packed;

use super::ordinal::{self, Short};
use super::replies::{self, bulk, is_second, ranks, removal};
use super::{Kind, Type};
use crate::collection::{Fields, Limit, Order, Pair, new_edit};
use crate::commands::{at_least, ensure, integer, length, next, word};
use crate::error::CommandError;
use crate::estimate::LONG_WORK;
use crate::request::{Key, Request};
use crate::responder::{ReplyRef, Responder};
use crate::store::Store;

pub(super) const TYPE: Type = Type {
    name: "list",
    encodings: ["listpack", "quicklist"],
    order: Order::Name,
    group: Group::List,
    level: 6,
};

const LIST: Kind = Kind::LIST;
const ENDS: [&str; 2] = ["LEFT", "RIGHT"];

/// `BLPOP key [key ...] timeout`, and BRPOP. The engine does the waiting if this replies nil.
pub(crate) fn blpop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    replies::pop_first(store, request, (pop, 1, request.command.id == CommandId::Brpop), |key, popped| {
        [vec![key], popped].concat()
    })
}

/// `LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT count]`, and BLMPOP.
pub(crate) fn lmpop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    replies::pop_many(store, request, pop, ENDS)
}

/// `LLEN key`
pub(crate) fn llen(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(length(store.read_fields(request.key(), LIST)?.len()).into())
}

fn position((mut name, _): Pair<'_>) -> (i64, u128) {
    (ordinal::take_signed(&mut name), u128::from_be_bytes(ordinal::padded(name)))
}

/// A position between those of two neighbours, unless they are too close.
fn between(left: Pair<'_>, right: Pair<'_>) -> Option<Short> {
    let ((whole, low), (next, high)) = (position(left), position(right));
    let fraction = low.midpoint(if next == whole { high } else { u128::MAX });
    (fraction != low).then(|| name_of(whole, fraction))
}

fn name_of(whole: i64, fraction: u128) -> Short {
    let mut name = Short::from(&ordinal::signed(whole)[..]);
    name.extend_from_slice_copy(ordinal::trimmed(&fraction.to_be_bytes()));
    name
}

/// Returns the edit that inserts an element before `rank` when its neighbours are too close. It spreads the elements whose
/// positions have the same integer evenly over the fractions.
fn respaced(list: Fields<'_>, rank: usize, new: &[u8], limit: Limit) -> Result<Vec<u8>, CommandError> {
    let (whole, _) = position(list.at(rank - 1).unwrap_or_default());
    let start = list.rank(|field| position(field).0 < whole);
    let end = list.rank(|field| position(field).0 <= whole);
    limit.ensure_range(list, start..end)?;
    let step = 1 << ((end - start + 1) as u128).leading_zeros();
    let elements = |ranks| list.range(ranks).map(|(_, element)| element);
    let mut edit = removal(list.range(start..end));
    for (index, element) in (0_u128..).zip(elements(start..rank).chain([new]).chain(elements(rank..end))) {
        packed::put((&name_of(whole, index * step), Some(element)), &mut edit);
    }
    Ok(edit)
}

/// Elements as fields, at the positions behind one, or before it.
fn numbered<'a>(elements: impl IntoIterator<Item = &'a [u8]>, mut at: i64, step: i64) -> Vec<u8> {
    let mut fields = new_edit();
    for element in elements {
        at = at.wrapping_add(step);
        packed::put((&ordinal::signed(at), Some(element)), &mut fields);
    }
    fields
}

/// The fields of a new list, from the element with index `first` on.
pub(super) fn pack<'a>(elements: impl IntoIterator<Item = &'a [u8]>, first: i64) -> Vec<u8> {
    numbered(elements, first - 1, 1)
}

fn end_of(list: Fields<'_>, at_tail: bool) -> Option<Pair<'_>> {
    list.at(if at_tail { list.len().saturating_sub(1) } else { 0 })
}

/// Adds elements at one end; how many the list has then.
fn push(
    store: &mut Store<'_>,
    key: Key<'_>,
    elements: &[&[u8]],
    at_tail: bool,
) -> Result<Reply, CommandError> {
    let limits = store.limits();
    let list = store.lookup_fields(key, LIST)?;
    let len = list.len();
    let step = if at_tail { 1 } else { -1 };
    let end = end_of(list, at_tail).map_or(0, |(mut name, _)| ordinal::take_signed(&mut name));
    let fields = numbered(elements.iter().copied(), end, step);
    limits.ensure_fits(list, LIST, &fields)?;
    store.commit_edit(key, LIST, &fields);
    Ok(length(len + elements.len()).into())
}

fn pop(store: &mut Store<'_>, key: Key<'_>, count: usize, at_tail: bool) -> Result<Vec<Reply>, CommandError> {
    let limit = store.limits().change(LIST);
    let list = store.lookup_fields(key, LIST)?;
    let taken = list.take_within(0..list.len(), count, at_tail, limit)?;
    let (said, edit) = (taken.iter().map(|(_, element)| bulk(element)).collect(), removal(taken));
    store.commit_edit(key, LIST, &edit);
    Ok(said)
}

/// All elements from one end, a few at a time.
fn walk(list: Fields<'_>, from_tail: bool) -> impl Iterator<Item = Pair<'_>> {
    const STRIDE: usize = 64;
    let len = list.len();
    (0..len)
        .step_by(STRIDE)
        .flat_map(move |done| list.take(if from_tail { 0..len - done } else { done..len }, STRIDE, from_tail))
}

/// `LPUSH`, `RPUSH`, `LPUSHX`, `RPUSHX key element [element ...]`
pub(crate) fn lpush(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let id = request.command.id;
    if matches!(id, CommandId::Lpushx | CommandId::Rpushx) && store.lookup(request.key()).is_none() {
        return Ok(Reply::Integer(0));
    }
    push(store, request.key(), &request.args[2..], matches!(id, CommandId::Rpush | CommandId::Rpushx))
}

/// `LPOP`, `RPOP key [count]`
#[inline(never)]
pub(crate) fn lpop(
    store: &mut Store<'_>,
    request: &Request<'_>,
    responder: &mut impl Responder,
) -> Result<(), CommandError> {
    let key = request.key();
    let at_tail = request.command.id == CommandId::Rpop;
    match request.args[2..] {
        [] => {
            // The reply borrows the element, so it is sent before the removal, which cannot fail.
            let end = end_of(store.lookup_fields(key, LIST)?, at_tail);
            responder.send(request, ReplyRef::String(end.map(|(_, element)| element)));
            let edit = removal(end);
            store.commit_edit(key, LIST, &edit);
        }
        [count] => {
            let count = replies::pop_count(count)?;
            let exists = store.lookup(key).is_some();
            let reply = if exists { Reply::Array(pop(store, key, count, at_tail)?) } else { Reply::Null };
            responder.send(request, reply.into());
        }
        _ => return Err(WrongArity { name: request.command.name }.into()),
    }
    Ok(())
}

/// `LMOVE source destination LEFT|RIGHT LEFT|RIGHT`, `RPOPLPUSH source destination`, and their blocking forms.
pub(crate) fn lmove(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (from, to) = (request.key(), store.key(request.args[2]));
    let (from_tail, to_tail) = match request.args[3..] {
        [from, to, ..] => (is_second(from, ENDS)?, is_second(to, ENDS)?),
        _ => (true, false),
    };
    request.command.timeout_of(request.args).map_err(CommandError::Other)?;
    let list = store.lookup_fields(from, LIST)?;
    let Some(taken) = end_of(list, from_tail) else { return Ok(Reply::Null) };
    let (element, edit) = (taken.1.to_vec(), removal([taken]));
    // Adding may be refused, removing never.
    push(store, to, &[&element], to_tail)?;
    store.commit_edit(from, LIST, &edit);
    Ok(Reply::bulk(element))
}

fn at_index<'a>(list: Fields<'a>, index: &[u8]) -> Result<Option<Pair<'a>>, CommandError> {
    integer(index).map(|index| list.range(ranks((index, index), list.len())).next())
}

/// `LINDEX key index`
pub(crate) fn lindex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let list = store.read_fields(request.key(), LIST)?;
    let found = if list.is_empty() { None } else { at_index(list, request.args[2])? };
    Ok(found.map_or(Reply::Null, |(_, element)| bulk(element)))
}

/// `LSET key index element`
pub(crate) fn lset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    store.lookup(request.key()).ok_or(CommandError::NoSuchKey)?;
    let found = at_index(store.lookup_fields(request.key(), LIST)?, request.args[2])?;
    let name = Short::from(found.ok_or(CommandError::Other("ERR index out of range"))?.0);
    store.edit(request.key(), LIST, [(&name[..], Some(request.args[3]))]).map(|_| Reply::ok())
}

/// `LRANGE key start stop`
pub(crate) fn lrange<'s>(
    store: &'s mut Store<'_>,
    request: &Request<'_>,
) -> Result<ReplyRef<'s>, CommandError> {
    let ends = (integer(request.args[2])?, integer(request.args[3])?);
    let limit = store.limits().reply();
    let (list, journal) = store.lend_fields(request.key(), LIST)?;
    let ranks = ranks(ends, list.len());
    limit.ensure_range(list, ranks.clone())?;
    journal.record_work(ranks.len());
    Ok(replies::array(ranks.len(), list.range(ranks).map(|(_, element)| element)))
}

/// `LTRIM key start stop`
pub(crate) fn ltrim(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let ends = (integer(request.args[2])?, integer(request.args[3])?);
    let len = store.lookup_fields(request.key(), LIST)?.len();
    let kept = ranks(ends, len);
    store.remove_ranks(request.key(), LIST, [0..kept.start, kept.end..len]).map(|_| Reply::ok())
}

/// 0 stands for all.
fn most(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}

/// `LREM key count element`
pub(crate) fn lrem(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (search, mut seen) = (Search::parse(request)?, 0);
    // One match beyond the limit is enough to reject the command.
    let wanted = search.wanted().min(store.limits().change(LIST).fields + 1);
    let all = walk(store.lookup_fields(request.key(), LIST)?, search.rank < 0).inspect(|_| seen += 1);
    let mut found = 0;
    let edit =
        removal(all.filter(|(_, element)| *element == search.element).take(wanted).inspect(|_| found += 1));
    store.effects.record_work(seen);
    store.commit_removal(request.key(), LIST, &edit, found).map(Reply::Integer)
}

/// `LINSERT key BEFORE|AFTER pivot element`
pub(crate) fn linsert(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (key, is_after, new) =
        (request.key(), is_second(request.args[2], ["BEFORE", "AFTER"])?, request.args[4]);
    let Some(at) = store.lookup(key) else { return Ok(Reply::Integer(0)) };
    let entry = store.keyspace.entry(at);
    let list = entry.fields(LIST)?;
    let (pivot, len) = (list.iter().position(|(_, element)| element == request.args[3]), list.len());
    store.effects.record_work(pivot.unwrap_or(len));
    let Some(rank) = pivot.map(|pivot| pivot + usize::from(is_after)) else { return Ok(Reply::Integer(-1)) };
    let Some((left, right)) = rank.checked_sub(1).and_then(|left| list.at(left)).zip(list.at(rank)) else {
        return push(store, key, &[new], is_after);
    };
    if let Some(name) = between(left, right) {
        store.edit(key, LIST, [(&name[..], Some(new))])?;
    } else {
        // This happens about once in 100 insertions at one place.
        let edit = respaced(list, rank, new, store.limits().change(LIST))?;
        store.edit_packed(key, LIST, &edit)?;
    }
    Ok(length(len + 1).into())
}

/// What an LPOS, LREM or LINSERT looks for.
struct Search<'a> {
    element: &'a [u8],
    /// The number of the first match that counts. A negative one counts from the tail.
    rank: i64,
    /// How many matches count, if that is stated. 0 stands for all.
    count: Option<usize>,
    max_len: usize,
}

impl<'a> Search<'a> {
    fn parse(request: &Request<'a>) -> Result<Search<'a>, CommandError> {
        let args = request.args;
        let first = |element| Search { element, rank: 1, count: None, max_len: 0 };
        match request.command.id {
            CommandId::Lpos => parse_options(first(args[2]), &args[3..]),
            CommandId::Lrem => {
                let count = integer(args[2])?;
                let rank = if count < 0 { -1 } else { 1 };
                Ok(Search { rank, count: Some(count.unsigned_abs() as usize), ..first(args[3]) })
            }
            _ => Ok(first(args[3])),
        }
    }

    /// Returns the number of matches after which the search ends, not counting those that its rank skips.
    fn wanted(&self) -> usize {
        self.count.map_or(1, most)
    }
}

/// Applies the options of LPOS to a search.
fn parse_options<'a>(search: Search<'a>, mut options: &[&[u8]]) -> Result<Search<'a>, CommandError> {
    let Search { element, mut rank, mut count, mut max_len } = search;
    while let Ok(option) = next(&mut options) {
        match (&*word(option), next(&mut options)?) {
            (b"RANK", number) => rank = integer(number)?,
            (b"COUNT", number) => count = Some(at_least(0, number, "ERR COUNT can't be negative")?),
            (b"MAXLEN", number) => max_len = at_least(0, number, "ERR MAXLEN can't be negative")?,
            _ => return Err(CommandError::Syntax),
        }
        ensure(
            rank != i64::MIN,
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        )?;
        ensure(
            rank != 0,
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
             negative to start from the end of the list",
        )?;
    }
    Ok(Search { element, rank, count, max_len })
}

/// Returns about how many elements an LPOS, LREM or LINSERT visits. In a long list, it looks whether the search ends among the
/// first elements, because that takes less time than running the command as a long one.
pub(crate) fn searched_len(list: Fields<'_>, request: &Request<'_>) -> usize {
    const PROBED_ELEMENTS: usize = 2048;
    if list.len() < LONG_WORK {
        return list.len();
    }
    // A request with invalid arguments fails before it visits an element.
    let Ok(search) = Search::parse(request) else { return 0 };
    let len = list.len().min(most(search.max_len));
    let last_match = (search.rank.unsigned_abs() as usize - 1).saturating_add(search.wanted() - 1);
    if last_match >= PROBED_ELEMENTS {
        return len;
    }
    let probed = walk(list, search.rank < 0).take(len.min(PROBED_ELEMENTS));
    if probed.filter(|(_, element)| *element == search.element).nth(last_match).is_some() { 0 } else { len }
}

/// `LPOS key element [RANK rank] [COUNT count] [MAXLEN len]`
pub(crate) fn lpos(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let search @ Search { rank, count, max_len, .. } = Search::parse(request)?;
    let limit = store.limits().reply();
    let list = store.read_fields(request.key(), LIST)?;
    let (len, mut seen) = (list.len(), 0);
    let all = walk(list, rank < 0).take(most(max_len)).inspect(|_| seen += 1).enumerate();
    let found =
        all.filter(|(_, (_, element))| *element == search.element).skip(rank.unsigned_abs() as usize - 1);
    let index = |(at, _)| length(if rank < 0 { len - 1 - at } else { at }).into();
    let mut said: Vec<Reply> = found.take(search.wanted().min(limit.fields + 1)).map(index).collect();
    store.effects.record_work(seen);
    limit.ensure_count(said.len())?;
    Ok(if count.is_some() { Reply::Array(said) } else { said.pop().unwrap_or(Reply::Null) })
}
