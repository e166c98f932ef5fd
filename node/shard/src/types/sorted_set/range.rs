//! Members of a sorted set between two ranks, scores or names.

use std::ops::Range;

use predis_resp::{CommandId, Reply};

use super::{ZSET, pack, say, score, scored};
use crate::collection::{Fields, Limit, Pair};
use crate::commands::{ensure, integer, length, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::responder::ReplyRef;
use crate::store::Store;
use crate::types::replies::{array, ranks};

#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Name,
}

/// Two ends. Each cuts the members in two, and says whether one that equals it comes before the cut.
enum Span<'a> {
    Ranks(i64, i64),
    Scores([(f64, bool); 2]),
    /// `None` is behind all names.
    Names([Option<(&'a [u8], bool)>; 2]),
}

impl By {
    fn of(id: CommandId) -> By {
        use CommandId::*;
        match id {
            Zrangebyscore | Zrevrangebyscore | Zcount | Zremrangebyscore => By::Score,
            Zrangebylex | Zrevrangebylex | Zlexcount | Zremrangebylex => By::Name,
            _ => By::Rank,
        }
    }

    fn span<'a>(self, min: &'a [u8], max: &'a [u8]) -> Result<Span<'a>, CommandError> {
        let by_score = |end: &[u8], is_max: bool| {
            let open = end.strip_prefix(b"(");
            let text = String::from_utf8_lossy(open.unwrap_or(end));
            let score = if text.is_empty() {
                Some(0.0)
            } else {
                text.trim_start().parse().ok().filter(|score: &f64| !score.is_nan())
            };
            score
                .map(|score| (score, open.is_some() != is_max))
                .ok_or(CommandError::Other("ERR min or max is not a float"))
        };
        let by_name = |end: &'a [u8], is_max: bool| match end {
            b"-" => Ok(Some((&b""[..], false))),
            b"+" => Ok(None),
            [b'[', name @ ..] => Ok(Some((name, is_max))),
            [b'(', name @ ..] => Ok(Some((name, !is_max))),
            _ => Err(CommandError::Other("ERR min or max not valid string range item")),
        };
        Ok(match self {
            By::Rank => Span::Ranks(integer(min)?, integer(max)?),
            By::Score => Span::Scores([by_score(min, false)?, by_score(max, true)?]),
            By::Name => Span::Names([by_name(min, false)?, by_name(max, true)?]),
        })
    }
}

impl Span<'_> {
    fn ranks(&self, set: Fields<'_>) -> Range<usize> {
        fn is_before<T: PartialOrd>(one: T, (cut, with_equal): (T, bool)) -> bool {
            if with_equal { one <= cut } else { one < cut }
        }
        let [start, end] = match *self {
            Span::Ranks(start, stop) => return ranks((start, stop), set.len()),
            Span::Scores(cuts) => cuts.map(|cut| set.rank(|(_, value)| is_before(score(value), cut))),
            Span::Names(cuts) => {
                cuts.map(|cut| set.rank(|(name, _)| cut.is_none_or(|cut| is_before(name, cut))))
            }
        };
        start..end.max(start)
    }

    /// Its members, of which so many are passed over and so many taken.
    fn take<'s>(
        &self,
        set: Fields<'s>,
        (offset, count): (usize, usize),
        backwards: bool,
        limit: Limit,
    ) -> Result<Vec<Pair<'s>>, CommandError> {
        let Range { start, end } = self.ranks(set);
        let passed = offset.min(end - start);
        set.take_within(
            if backwards { start..end - passed } else { start + passed..end },
            count,
            backwards,
            limit,
        )
    }
}

/// `ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`, ZRANGESTORE, and the older forms.
pub(crate) fn zrange<'s>(
    store: &'s mut Store<'_>,
    request: &Request<'_>,
) -> Result<ReplyRef<'s>, CommandError> {
    use CommandId::*;
    let id = request.command.id;
    let (stores, is_general) = (id == Zrangestore, matches!(id, Zrange | Zrangestore));
    let (args, mut options) = request.args[1 + usize::from(stores)..].split_at(3);
    let (mut by, mut backwards) = (By::of(id), matches!(id, Zrevrange | Zrevrangebyscore | Zrevrangebylex));
    let (mut with_scores, mut offset, mut count) = (false, 0, -1);
    while let Ok(option) = next(&mut options) {
        match &*word(option) {
            b"WITHSCORES" if !stores => with_scores = true,
            b"LIMIT" if options.len() > 1 => {
                (offset, count) = (integer(next(&mut options)?)?, integer(next(&mut options)?)?)
            }
            b"REV" if is_general && !backwards => backwards = true,
            b"BYSCORE" if is_general && by == By::Rank => by = By::Score,
            b"BYLEX" if is_general && by == By::Rank => by = By::Name,
            _ => return Err(CommandError::Syntax),
        }
    }
    ensure(
        count == -1 || by != By::Rank,
        "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
    )?;
    ensure(
        !with_scores || by != By::Name,
        "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
    )?;
    let span = match if backwards { by.span(args[2], args[1])? } else { by.span(args[1], args[2])? } {
        Span::Ranks(stop, start) if backwards => Span::Ranks(!stop, !start),
        span => span,
    };
    // A negative offset passes over all, and a negative count takes all.
    let limits = store.limits();
    let window = (if by == By::Rank { 0 } else { offset as usize }, count as usize);
    if stores {
        let taken =
            span.take(store.read_fields(store.key(args[0]), ZSET)?, window, backwards, limits.change(ZSET))?;
        let (len, fields) = (length(taken.len()), pack(taken.into_iter().map(scored)));
        return store.set_result(request.key(), ZSET, &fields, None).map(|()| Reply::Integer(len).into());
    }
    let (set, journal) = store.lend_fields(request.key(), ZSET)?;
    let taken = span.take(set, window, backwards, limits.reply())?.into_iter();
    journal.record_work(taken.len());
    Ok(if with_scores {
        Reply::Array(taken.map(|field| say(scored(field), true)).collect()).into()
    } else {
        array(taken.len(), taken.map(|(member, _)| member))
    })
}

/// `ZCOUNT`, `ZLEXCOUNT key min max`
pub(crate) fn count(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let span = By::of(request.command.id).span(request.args[2], request.args[3])?;
    Ok(length(span.ranks(store.read_fields(request.key(), ZSET)?).len()).into())
}

/// `ZREMRANGEBYRANK`, `ZREMRANGEBYSCORE`, `ZREMRANGEBYLEX key min max`
pub(crate) fn remove(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let span = By::of(request.command.id).span(request.args[2], request.args[3])?;
    let ranks = span.ranks(store.lookup_fields(request.key(), ZSET)?);
    store.remove_ranks(request.key(), ZSET, [0..0, ranks]).map(Reply::Integer)
}
