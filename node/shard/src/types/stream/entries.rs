//! XADD, XTRIM, XRANGE, XREVRANGE, XSETID.

use std::ops::Range;

use super::Stream;
use predis_resp::{CommandId, Reply, WrongArity};

use super::deletion::{Readers, References};
use super::layout::{ALL, Edit, Head, Id, id_of};
use super::{STREAM, existing, id_text, lookup, parse_id, parse_range, read, say_entries};
use crate::collection::{Limit, new_edit};
use crate::commands::{ensure, integer, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::responder::{ReplyRef, Responder};
use crate::store::Store;

/// How many entries a node of a stream has in Redis.
pub(super) const BATCH: usize = 100;

#[derive(Clone, Copy)]
enum Keep {
    Last(usize),
    From(Id),
}

#[derive(Default)]
struct Options {
    keep: Option<Keep>,
    is_rough: bool,
    limit: Option<usize>,
    must_exist: bool,
    references: Option<References>,
}

fn size(text: &[u8], rule: &'static str) -> Result<usize, CommandError> {
    usize::try_from(integer(text)?).map_err(|_| CommandError::Other(rule))
}

impl Options {
    /// Takes `[NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold [LIMIT count]]` from the front of arguments.
    fn take(args: &mut &[&[u8]]) -> Result<Options, CommandError> {
        let mut options = Options::default();
        while let [option @ [b'A'..=b'z', ..], rest @ ..] = *args {
            let (option, mut rest) = (&*word(option), rest);
            match option {
                _ if options.references.is_none() && References::named(option).is_some() => {
                    options.references = References::named(option)
                }
                _ if rest.is_empty() => break,
                b"MAXLEN" | b"MINID" => {
                    ensure(
                        options.keep.is_none(),
                        "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
                    )?;
                    options.is_rough = matches!(rest, [b"~" | b"=", _, ..]) && next(&mut rest)? == b"~";
                    options.keep = Some(match (option, next(&mut rest)?) {
                        (b"MINID", id) => Keep::From(parse_id(id, 0)?),
                        (_, len) => Keep::Last(size(len, "ERR The MAXLEN argument must be >= 0.")?),
                    });
                }
                b"LIMIT" => {
                    options.limit = Some(size(next(&mut rest)?, "ERR The LIMIT argument must be >= 0.")?)
                }
                b"IDMP" | b"IDMPAUTO" => {
                    return Err(CommandError::UnsupportedOption(option.escape_ascii().to_string()));
                }
                b"NOMKSTREAM" => options.must_exist = true,
                _ => break,
            }
            *args = rest;
        }
        if options.limit.is_some() {
            ensure(
                options.keep.is_some(),
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            )?;
            ensure(options.is_rough, "ERR syntax error, LIMIT cannot be used without the special ~ option")?;
        }
        Ok(options)
    }

    /// Whether the stream is trimmed once another entry is added. An approximate trim may lag by one batch of entries.
    fn would_trim(&self, stream: Stream<'_>) -> bool {
        match self.keep {
            Some(Keep::Last(len)) => stream.entries(ALL).len() >= len,
            Some(Keep::From(id)) => stream.entries(id..=Id::MAX).start > stream.entries(ALL).start,
            None => false,
        }
    }

    /// How many entries an exact trim removes. `all` holds the ranks of the stream's entries.
    fn excess(&self, stream: Stream<'_>, all: &Range<usize>) -> usize {
        match self.keep {
            Some(Keep::Last(len)) => all.len().saturating_sub(len),
            Some(Keep::From(id)) => stream.entries(id..=Id::MAX).start - all.start,
            None => 0,
        }
    }

    /// Removes the oldest entries of a stream to which `added` entries were ever added. Returns how many were removed.
    fn trim(&self, store: &mut Store<'_>, request: &Request<'_>, added: u64) -> Result<i64, CommandError> {
        if self.keep.is_none() {
            return Ok(0);
        }
        let batch =
            store.tuning.stream_node_max_entries.load(std::sync::atomic::Ordering::Relaxed).clamp(1, 10_000)
                as usize;
        let stream = lookup(store, request)?;
        let all = stream.entries(ALL);
        let mut count = self.excess(stream, &all);
        if self.is_rough && self.limit != Some(0) {
            count = count.min(self.limit.unwrap_or(100 * batch));
        }
        if self.references == Some(References::Respect) {
            return self.trim_acknowledged(store, request, count);
        }
        if self.is_rough && count > 0 {
            // Batches are counted from the first entry that was ever added.
            let gone = (added as usize).saturating_sub(all.len()) % batch;
            if count < all.len() {
                count = count.saturating_sub((gone + count) % batch);
            }
        }
        if count == 0 {
            return Ok(0);
        }
        let ranks = all.start..all.start + count;
        let pending_edit = match self.references {
            Some(References::Delete) => forget_pending(stream, ranks.clone()),
            _ => Edit::default(),
        };
        let removed = store.remove_ranks(request.key(), STREAM, [0..0, ranks])?;
        store.commit_edit(request.key(), STREAM, &pending_edit.0);
        Ok(removed)
    }

    /// Removes up to `count` of the oldest entries that no group refers to. Returns how many were removed.
    fn trim_acknowledged(
        &self,
        store: &mut Store<'_>,
        request: &Request<'_>,
        count: usize,
    ) -> Result<i64, CommandError> {
        let limit = store.limits().change(STREAM);
        let stream = lookup(store, request)?;
        let readers = Readers::of(stream);
        let mut edit = Edit::default();
        let mut removed = 0;
        let ids = stream.0.range(stream.entries(0..=readers.read_by_all)).map(id_of);
        let ids = ids.take_while(|id| !matches!(self.keep, Some(Keep::From(first)) if *id >= first));
        // One more than the limit is enough to have the trim rejected.
        for id in
            ids.filter(|id| !readers.refer_to(*id, None)).take(count.min(limit.fields.saturating_add(1)))
        {
            edit.remove_entry(id);
            removed += 1;
        }
        store.commit_removal(request.key(), STREAM, &edit.0, removed)
    }
}

/// Returns the edit that removes the entries of these ranks from the pending entries of all groups.
fn forget_pending(stream: Stream<'_>, ranks: Range<usize>) -> Edit {
    let mut edit = Edit::default();
    let ends = [false, true].map(|is_last| stream.0.take(ranks.clone(), 1, is_last).pop().map(id_of));
    let [Some(first), Some(last)] = ends else { return edit };
    for (group, _) in stream.groups() {
        let trimmed = stream
            .all_pending(group, None, first..=last)
            .filter(|pending| stream.entry(pending.id).is_some());
        trimmed.for_each(|pending| edit.pending(group, Some(pending), None));
    }
    edit
}

/// About how many entries an XADD or XTRIM would remove.
pub(super) fn trimmed(stream: Stream<'_>, request: &Request<'_>) -> Option<usize> {
    let options = Options::take(&mut request.args.get(2..)?).ok().filter(|options| options.keep.is_some())?;
    let limit = match options.limit {
        None if options.is_rough => 100 * BATCH,
        None | Some(0) => usize::MAX,
        Some(limit) => limit,
    };
    Some(options.excess(stream, &stream.entries(ALL)).min(limit))
}

/// `XADD key [options] *|id name value [name value ...]`
#[inline(never)]
pub(crate) fn add(
    store: &mut Store<'_>,
    request: &Request<'_>,
    responder: &mut impl Responder,
) -> Result<(), CommandError> {
    let id = add_entry(store, request)?.map(id_text);
    responder.send(request, ReplyRef::String(id.as_deref()));
    Ok(())
}

/// Executes XADD. Returns the id of the new entry, or `None` if NOMKSTREAM prevents it.
fn add_entry(store: &mut Store<'_>, request: &Request<'_>) -> Result<Option<Id>, CommandError> {
    let mut args = &request.args[2..];
    let (options, arity) = (Options::take(&mut args)?, WrongArity { name: request.command.name });
    let (least, most) = match next(&mut args).map_err(|_| arity)? {
        b"*" => (Id::from(store.activity_ms()) << 64, Id::MAX),
        [ms @ .., b'-', b'*'] if !ms.contains(&b'-') => (parse_id(ms, 0)?, parse_id(ms, u64::MAX)?),
        id => parse_id(id, 0).map(|id| (id, id))?,
    };
    if args.is_empty() || args.len() % 2 == 1 {
        return Err(arity.into());
    }
    ensure(most > 0, "ERR The ID specified in XADD must be greater than 0-0")?;
    let limits = store.limits();
    let stream = lookup(store, request)?;
    if options.must_exist && stream.0.is_empty() {
        return Ok(None);
    }
    let head = stream.head();
    ensure(
        head.last < Id::MAX,
        "ERR The stream has exhausted the last possible ID, unable to add more items",
    )?;
    ensure(
        head.last < most,
        "ERR The ID specified in XADD is equal or smaller than the target stream top item",
    )?;
    let (id, mut edit) = (least.max(head.last + 1), Edit(new_edit()));
    let added = head.added.saturating_add(1);
    edit.head(Head { last: id, added, ..head });
    edit.entry(stream.usual_names(), id, args);
    if !limits.allows_large && is_full(stream, edit.0.len(), limits.base) && !options.would_trim(stream) {
        return Err(CommandError::CollectionTooLarge);
    }
    limits.ensure_fits(stream.0, STREAM, &edit.0)?;
    // A trim of this size may be rejected, which must happen before the entry is added.
    let max_removed = limits.change(STREAM).fields;
    let field_count = stream.0.len();
    if field_count >= max_removed && trimmed(stream, request).is_some_and(|count| count >= max_removed) {
        options.trim(store, request, head.added)?;
    }
    // The fields include all entries, so a stream with few fields needs no search for its first entry.
    let is_short = matches!(options.keep, Some(Keep::Last(len)) if field_count < len);
    store.commit_edit(request.key(), STREAM, &edit.0);
    if !is_short {
        options.trim(store, request, added)?;
    }
    Ok(Some(id))
}

/// Whether one more entry of this size would exceed `limit`.
fn is_full(stream: Stream<'_>, entry_bytes: usize, limit: Limit) -> bool {
    // Comparing the number of fields first spares most streams the search for their first entry.
    let has_most_entries = stream.0.len() >= limit.fields && stream.entries(ALL).len() >= limit.fields;
    has_most_entries || stream.0.cost() + entry_bytes as u64 > limit.bytes
}

/// `XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]`
pub(crate) fn trim(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let mut args = &request.args[2..];
    let options = Options::take(&mut args)?;
    ensure(args.is_empty() && !options.must_exist, "ERR syntax error")?;
    if options.keep.is_none() {
        return Ok(Reply::Integer(0));
    }
    let added = lookup(store, request)?.head().added;
    options.trim(store, request, added).map(Reply::Integer)
}

/// `XRANGE key start end [COUNT count]`, `XREVRANGE key end start [COUNT count]`
pub(crate) fn range(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (args, backwards) = (request.args, request.command.id == CommandId::Xrevrange);
    let ids = if backwards { parse_range(args[3], args[2])? } else { parse_range(args[2], args[3])? };
    let (mut options, mut count) = (&args[4..], usize::MAX);
    while let Ok(option) = next(&mut options) {
        let b"COUNT" = &*word(option) else { return Err(CommandError::Syntax) };
        count = integer(next(&mut options)?)?.max(0) as usize;
    }
    let limit = store.limits().reply();
    let stream = read(store, request)?;
    if count == 0 && !stream.0.is_empty() {
        return Ok(Reply::Null);
    }
    let said = say_entries(stream, ids, count, backwards, limit)?;
    store.effects.record_work(said.len());
    Ok(Reply::Array(said))
}

/// `XSETID key id [ENTRIESADDED count] [MAXDELETEDID id]`
pub(crate) fn set_id(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let last = parse_id(request.args[2], 0)?;
    let (mut options, mut added, mut max_deleted) = (&request.args[3..], None, 0);
    while let Ok(option) = next(&mut options) {
        match (&*word(option), next(&mut options)?) {
            (b"ENTRIESADDED", count) => added = Some(size(count, "ERR entries_added must be positive")?),
            (b"MAXDELETEDID", id) => max_deleted = parse_id(id, 0)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    ensure(
        last >= max_deleted,
        "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
    )?;
    let stream = existing(lookup(store, request)?)?;
    let (head, all, mut edit) = (stream.head(), stream.entries(ALL), Edit::default());
    ensure(
        last >= head.max_deleted,
        "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
    )?;
    let top = stream.0.take(all.clone(), 1, true).pop().map_or(0, id_of);
    ensure(last >= top, "ERR The ID specified in XSETID is smaller than the target stream top item")?;
    ensure(
        added.is_none_or(|added| added >= all.len()),
        "ERR The entries_added specified in XSETID is smaller than the target stream length",
    )?;
    let max_deleted = if max_deleted == 0 { head.max_deleted } else { max_deleted };
    edit.head(Head { last, max_deleted, added: added.map_or(head.added, |added| added as u64) });
    store.commit_edit(request.key(), STREAM, &edit.0);
    Ok(Reply::ok())
}
