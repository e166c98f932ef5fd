//! Unions, intersections and differences of sorted sets. A plain set is one whose scores are 1.

use predis_resp::{CommandId, Flag, Reply, parse_double};

use super::{Scored, ZSET, pack, say, score};
use crate::collection::Fields;
use crate::commands::{at_least, ensure, integer, length, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;
use crate::types::Kind;
use crate::types::set::{MAX_WORK, TOO_MANY, count_common, repeats_first};

#[derive(Clone, Copy)]
struct Source<'a> {
    fields: Fields<'a>,
    weight: f64,
    /// Whether every score counts as 1, as under AGGREGATE COUNT.
    ignores_scores: bool,
}

impl<'a> Source<'a> {
    fn weigh(self, value: &[u8]) -> f64 {
        self.weight * if value.is_empty() || self.ignores_scores { 1.0 } else { score(value) }
    }

    fn members(self) -> impl Iterator<Item = Scored<'a>> {
        self.fields.iter().map(move |(member, value)| (member, or_zero(self.weigh(value))))
    }
}

fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score + 0.0 }
}

struct Options {
    aggregate: fn(f64, f64) -> f64,
    with_scores: bool,
    limit: usize,
}

fn options(id: CommandId, mut args: &[&[u8]], sources: &mut [Source<'_>]) -> Result<Options, CommandError> {
    use CommandId::*;
    let sum = |one, other| or_zero(one + other);
    let mut options = Options { aggregate: sum, with_scores: false, limit: 0 };
    let weighs = matches!(id, Zunion | Zinter | Zunionstore | Zinterstore);
    while let Ok(option) = next(&mut args) {
        match &*word(option) {
            b"WEIGHTS" if weighs && args.len() >= sources.len() => {
                for source in &mut *sources {
                    source.weight = parse_double(next(&mut args)?)
                        .ok_or(CommandError::Other("ERR weight value is not a float"))?;
                }
            }
            b"AGGREGATE" if weighs => {
                let name = &*word(next(&mut args)?);
                sources.iter_mut().for_each(|source| source.ignores_scores = name == b"COUNT");
                options.aggregate = match name {
                    b"SUM" | b"COUNT" => sum,
                    b"MIN" => f64::min,
                    b"MAX" => f64::max,
                    _ => return Err(CommandError::Syntax),
                }
            }
            b"WITHSCORES" if matches!(id, Zunion | Zinter | Zdiff) => options.with_scores = true,
            b"LIMIT" if id == Zintercard => {
                options.limit = at_least(0, next(&mut args)?, "ERR LIMIT can't be negative")?
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(options)
}

/// The members in their order, and the work that they took.
fn combine(
    id: CommandId,
    mut sources: Vec<Source<'_>>,
    aggregate: fn(f64, f64) -> f64,
) -> Result<(Vec<Scored<'_>>, usize), CommandError> {
    let is_union = matches!(id, CommandId::Zunion | CommandId::Zunionstore);
    let is_difference = matches!(id, CommandId::Zdiff | CommandId::Zdiffstore);
    if !is_difference {
        sources.sort_by_cached_key(|source| source.fields.len());
    }
    let work = sources.iter().map(|source| if is_union { source } else { &sources[0] }.fields.work()).sum();
    ensure(work <= MAX_WORK, TOO_MANY)?;
    let mut members: Vec<Scored<'_>> = sources[0].members().collect();
    for source in &sources[1..] {
        if is_union {
            members.extend(source.members());
        } else {
            members.retain_mut(|(member, score)| {
                source
                    .fields
                    .get(member)
                    .map(|value| *score = aggregate(*score, source.weigh(value)))
                    .is_none()
                    == is_difference
            });
        }
    }
    if is_union {
        members.sort_by_key(|(member, _)| *member);
        members.dedup_by(|later, first| {
            (later.0 == first.0).then(|| first.1 = aggregate(first.1, later.1)).is_some()
        });
    }
    members.sort_unstable_by(|one, other| (one.1 + 0.0).total_cmp(&(other.1 + 0.0)).then(one.0.cmp(other.0)));
    Ok((members, work))
}

/// `[destination] numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES] [LIMIT limit]`
pub(crate) fn run(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (id, stores) = (request.command.id, request.command.flags.contains(Flag::Write));
    let mut args = &request.args[1 + usize::from(stores)..];
    let count @ 1.. = integer(next(&mut args)?)? else {
        return Err(CommandError::Worded(format!(
            "ERR at least 1 input key is needed for '{}' command",
            id.name()
        )));
    };
    let keys = args.split_off(..count as usize).ok_or(CommandError::Syntax)?;
    let places: Vec<_> = keys.iter().map(|key| store.read(store.key(key))).collect();
    let mut sources = Vec::with_capacity(places.len());
    for entry in places.into_iter().map(|at| at.map(|at| store.keyspace.entry(at))) {
        let fields =
            entry.map_or(Ok(Fields::NONE), |entry| entry.fields(ZSET).or(entry.fields(Kind::SET)))?;
        sources.push(Source { fields, weight: 1.0, ignores_scores: false });
    }
    let Options { aggregate, with_scores, limit } = options(id, args, &mut sources)?;
    if id == CommandId::Zintercard {
        let (count, work) = count_common(sources.into_iter().map(|source| source.fields).collect(), limit)?;
        store.effects.record_work(work);
        return Ok(length(count).into());
    }
    if matches!(id, CommandId::Zdiff | CommandId::Zdiffstore) && repeats_first(keys.iter().copied()) {
        sources[0].fields = Fields::NONE;
    }
    let (members, work) = combine(id, sources, aggregate)?;
    store.effects.record_work(work);
    if !stores {
        return Ok(Reply::Array(members.into_iter().map(|member| say(member, with_scores)).collect()));
    }
    let count = length(members.len());
    store.set_result(request.key(), ZSET, &pack(members), None)?;
    Ok(count.into())
}
