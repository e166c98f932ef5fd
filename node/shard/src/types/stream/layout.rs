//! How a stream is a map of fields, ordered by name. Numbers are [ordinals](crate::types::ordinal); a text has its length before it.
//!
//! ```text
//!   0                     last id, highest deleted id, entries added
//!   1                     the usual names: those of the first entry
//!   2 name                a group: last delivered id, entries read + 1
//!   3 group name          a consumer: when it was seen, when it was active + 1
//!   4 group id            a pending entry: when it was delivered, how often, to whom
//!   5 group consumer id   the same, found by its consumer
//!   id                    an entry: 1 and its values if it has the usual names, else 0 and names and values in turn
//! ```
//!
//! An entry that XNACK has released is pending, with the delivery time 0, for a placeholder consumer that has no name and was
//! never seen. Whatever does not know about releases, such as an older Redis, then lets any consumer claim it at once.

use std::ops::{Range, RangeInclusive};

use predis_types::packed;

use crate::collection::{Fields, Order, Pair};
use crate::types::ordinal::{Encoded, Short, encode, put, take};

/// Milliseconds in the upper half, a sequence number in the lower.
pub(super) type Id = u128;

pub(super) const ALL: RangeInclusive<Id> = 0..=Id::MAX;

pub(super) const MAX_DELIVERIES: u64 = i64::MAX as u64;

const HEAD: [u8; 1] = [0];
const NAMES: [u8; 1] = [1];
const GROUP: u8 = 2;
const CONSUMER: u8 = 3;
const PENDING: u8 = 4;
const OWNED: u8 = 5;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) last: Id,
    pub(super) max_deleted: Id,
    pub(super) added: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Group {
    pub(super) last: Id,
    pub(super) read: Option<u64>,
}

/// Times are by the wall clock.
#[derive(Clone, Copy)]
pub(super) struct Consumer {
    pub(super) seen_ms: u64,
    pub(super) active_ms: Option<u64>,
}

#[derive(Clone, Copy)]
pub(super) struct Pending<'a> {
    pub(super) id: Id,
    pub(super) delivered_ms: u64,
    pub(super) deliveries: u64,
    pub(super) consumer: &'a [u8],
}

impl Consumer {
    /// The consumer that owns the released entries, under the empty name.
    pub(super) const PLACEHOLDER: Consumer = Consumer { seen_ms: 0, active_ms: None };

    fn is_placeholder(self, name: &[u8]) -> bool {
        name.is_empty() && self.seen_ms == 0
    }
}

impl Pending<'_> {
    pub(super) fn released(id: Id, deliveries: u64) -> Pending<'static> {
        Pending { id, delivered_ms: 0, deliveries, consumer: b"" }
    }

    pub(super) fn is_released(self) -> bool {
        self.consumer.is_empty() && self.delivered_ms == 0
    }

    /// Returns true if the entry was released, or delivered at least `min_idle_ms` ago.
    pub(super) fn is_idle(self, now_ms: u64, min_idle_ms: u64) -> bool {
        self.is_released() || now_ms.saturating_sub(self.delivered_ms) >= min_idle_ms
    }

    /// Returns the number of deliveries after one more. Replies cannot show a higher number than XNACK FATAL sets.
    pub(super) fn next_delivery(self) -> u64 {
        self.deliveries.saturating_add(1).min(MAX_DELIVERIES)
    }
}

fn with_number(mut bytes: Short, number: u64) -> Short {
    put(number, &mut bytes);
    bytes
}

fn with_id(bytes: Short, id: Id) -> Short {
    with_rest(bytes, &entry_name(id))
}

fn entry_name(id: Id) -> Encoded<2> {
    encode([(id >> 64) as u64, id as u64])
}

fn with_rest(mut bytes: Short, rest: &[u8]) -> Short {
    bytes.extend_from_slice_copy(rest);
    bytes
}

fn tagged<'t>(tag: u8, texts: impl IntoIterator<Item = &'t [u8]>) -> Short {
    let mut bytes = Short::new();
    bytes.push(tag);
    for text in texts {
        put(text.len() as u64, &mut bytes);
        bytes.extend_from_slice_copy(text);
    }
    bytes
}

/// The other way.
fn texts(tagged: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = tagged.get(1..).unwrap_or_default();
    std::iter::from_fn(move || {
        rest.first()?;
        let len = take(&mut rest);
        rest.split_off(..len as usize)
    })
}

fn take_id(bytes: &mut &[u8]) -> Id {
    Id::from(take(bytes)) << 64 | Id::from(take(bytes))
}

/// The id of an entry's field.
pub(super) fn id_of((mut name, _): Pair<'_>) -> Id {
    take_id(&mut name)
}

/// Returns the names and values of an entry in turn, given the usual names of its stream.
pub(super) fn contents_of<'a>(usual_names: Option<&'a [u8]>, entry: &'a [u8]) -> Vec<&'a [u8]> {
    match usual_names.filter(|_| entry.first() == Some(&1)) {
        Some(names) => texts(names).zip(texts(entry)).flat_map(<[_; 2]>::from).collect(),
        None => texts(entry).collect(),
    }
}

fn head_of(mut value: &[u8]) -> Head {
    Head { last: take_id(&mut value), max_deleted: take_id(&mut value), added: take(&mut value) }
}

fn pending_of(id: Id, mut value: &[u8]) -> Pending<'_> {
    Pending { id, delivered_ms: take(&mut value), deliveries: take(&mut value), consumer: value }
}

fn group_of(mut value: &[u8]) -> Group {
    Group { last: take_id(&mut value), read: take(&mut value).checked_sub(1) }
}

fn consumer_of(mut value: &[u8]) -> Consumer {
    Consumer { seen_ms: take(&mut value), active_ms: take(&mut value).checked_sub(1) }
}

fn pending_prefix(group: &[u8], consumer: Option<&[u8]>) -> Short {
    consumer.map_or_else(|| tagged(PENDING, [group]), |consumer| tagged(OWNED, [group, consumer]))
}

/// The meaning of one field of an edit. `None` stands for a removal.
pub(super) enum Change<'a> {
    Head(Head),
    UsualNames(&'a [u8]),
    Group(&'a [u8], Option<Group>),
    Consumer { group: &'a [u8], name: &'a [u8], exists: bool },
    Pending { group: &'a [u8], id: Id, pending: Option<Pending<'a>> },
    Entry(Id, Option<&'a [u8]>),
}

impl<'a> Change<'a> {
    /// Returns `None` for a field that only repeats what another one says.
    pub(super) fn of((name, value): packed::Field<'a>) -> Option<Change<'a>> {
        let (tag, mut rest) = name.split_first()?;
        let mut take_group = || {
            let len = take(&mut rest);
            rest.split_off(..len as usize)
        };
        Some(match *tag {
            _ if name == HEAD => Change::Head(head_of(value?)),
            _ if name == NAMES => Change::UsualNames(value?),
            GROUP => Change::Group(rest, value.map(group_of)),
            CONSUMER => Change::Consumer { group: take_group()?, name: rest, exists: value.is_some() },
            PENDING => {
                let group = take_group()?;
                let id = take_id(&mut rest);
                Change::Pending { group, id, pending: value.map(|value| pending_of(id, value)) }
            }
            OWNED => return None,
            _ => Change::Entry(id_of((name, &[])), value),
        })
    }
}

/// A stream as it is read.
#[derive(Clone, Copy)]
pub(super) struct Stream<'a>(pub(super) Fields<'a>);

impl<'a> Stream<'a> {
    pub(super) fn head(self) -> Head {
        head_of(self.0.at(0).unwrap_or_default().1)
    }

    pub(super) fn usual_names(self) -> Option<&'a [u8]> {
        self.0.at(1).filter(|(name, _)| *name == NAMES).map(|(_, names)| names)
    }

    fn ranks(self, prefix: &Short, ids: RangeInclusive<Id>) -> Range<usize> {
        let [first, last] = [ids.start(), ids.end()].map(|id| with_id(prefix.clone(), *id));
        let start = self.rank_of(&first);
        start..self.rank_of(&with_rest(last, &[0])).max(start)
    }

    /// Returns the number of fields whose names come before `name`.
    fn rank_of(self, name: &[u8]) -> usize {
        self.0.rank_of(Order::Name, (name, &[]))
    }

    /// Returns the number of fields before the first entry whose id is at least `id`.
    fn rank_of_entry(self, id: Id) -> usize {
        // Without groups, only the head and the usual names come before the entries, and there is no need to search.
        let is_entry = |(name, _): Pair<'_>| name.first().is_some_and(|tag| *tag > OWNED);
        let first_entry = if id == 0 { self.0.range(0..3).position(is_entry) } else { None };
        first_entry.unwrap_or_else(|| self.rank_of(&entry_name(id)))
    }

    /// The fields whose names begin so, with the rest of their names.
    fn under(self, prefix: Short) -> impl Iterator<Item = Pair<'a>> {
        let fields = self.0.range(self.rank_of(&prefix)..usize::MAX);
        fields.map_while(move |(name, value)| Some((name.strip_prefix(&prefix[..])?, value)))
    }

    /// The ranks of the entries with these ids.
    pub(super) fn entries(self, ids: RangeInclusive<Id>) -> Range<usize> {
        let start = self.rank_of_entry(*ids.start());
        // The entries are the last fields.
        start..ids.end().checked_add(1).map_or(self.0.len(), |next| self.rank_of_entry(next).max(start))
    }

    pub(super) fn entry(self, id: Id) -> Option<&'a [u8]> {
        self.0.get(&entry_name(id))
    }

    /// The names and values of an entry, in turn.
    pub(super) fn contents(self, entry: &'a [u8]) -> Vec<&'a [u8]> {
        contents_of(self.usual_names(), entry)
    }

    pub(super) fn group(self, name: &[u8]) -> Option<Group> {
        self.0.get(&with_rest(tagged(GROUP, []), name)).map(group_of)
    }

    pub(super) fn groups(self) -> impl Iterator<Item = (&'a [u8], Group)> {
        self.under(tagged(GROUP, [])).map(|(name, value)| (name, group_of(value)))
    }

    /// Counts the groups by rank, without visiting them.
    pub(super) fn group_count(self) -> usize {
        self.rank_of(&[GROUP + 1]) - self.rank_of(&[GROUP])
    }

    pub(super) fn consumer(self, group: &[u8], name: &[u8]) -> Option<Consumer> {
        self.0
            .get(&with_rest(tagged(CONSUMER, [group]), name))
            .map(consumer_of)
            .filter(|consumer| !consumer.is_placeholder(name))
    }

    pub(super) fn consumers(self, group: &[u8]) -> impl Iterator<Item = (&'a [u8], Consumer)> {
        self.stored_consumers(group).filter(|(name, consumer)| !consumer.is_placeholder(name))
    }

    /// Counts the consumers by rank, without visiting them.
    pub(super) fn consumer_count(self, group: &[u8]) -> usize {
        let prefix = tagged(CONSUMER, [group]);
        // The tag is below 255, so some byte of the prefix can be increased.
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX).unwrap_or(0);
        let end = [&prefix[..last], &[prefix[last] + 1]].concat();
        let has_placeholder = self.0.get(&prefix).is_some_and(|value| consumer_of(value).is_placeholder(b""));
        self.rank_of(&end) - self.rank_of(&prefix) - usize::from(has_placeholder)
    }

    /// Returns the consumers, including the placeholder that owns the released entries.
    pub(super) fn stored_consumers(self, group: &[u8]) -> impl Iterator<Item = (&'a [u8], Consumer)> {
        self.under(tagged(CONSUMER, [group])).map(|(name, value)| (name, consumer_of(value)))
    }

    pub(super) fn pending(self, group: &[u8], id: Id) -> Option<Pending<'a>> {
        self.0.get(&with_id(pending_prefix(group, None), id)).map(|value| pending_of(id, value))
    }

    /// What is pending of these ids in a group, or for one of its consumers.
    pub(super) fn all_pending(
        self,
        group: &[u8],
        consumer: Option<&[u8]>,
        ids: RangeInclusive<Id>,
    ) -> impl Iterator<Item = Pending<'a>> {
        let prefix = pending_prefix(group, consumer);
        self.0
            .range(self.ranks(&prefix, ids))
            .filter_map(move |(name, _)| self.pending(group, take_id(&mut name.get(prefix.len()..)?)))
    }

    pub(super) fn pending_count(self, group: &[u8], consumer: Option<&[u8]>) -> usize {
        self.ranks(&pending_prefix(group, consumer), ALL).len()
    }

    /// Returns the consumers that have pending entries, in the order of their names, and how many each has.
    pub(super) fn owners(self, group: &[u8]) -> Vec<(&'a [u8], usize)> {
        /// Visiting this many entries takes about as long as finding the end of a consumer's entries.
        const VISITED_ENTRIES: usize = 32;
        let group_prefix = tagged(OWNED, [group]);
        let mut owners = Vec::new();
        let mut rank = self.rank_of(&group_prefix);
        while let Some((first, _)) = self.0.at(rank).filter(|(name, _)| name.starts_with(&group_prefix)) {
            let consumer = texts(first).nth(1).unwrap_or_default();
            let prefix = pending_prefix(group, Some(consumer));
            let following = self.0.range(rank + 1..rank + VISITED_ENTRIES);
            let count = match 1 + following.take_while(|(name, _)| name.starts_with(&prefix)).count() {
                VISITED_ENTRIES => self.ranks(&prefix, ALL).len().max(VISITED_ENTRIES),
                count => count,
            };
            if !consumer.is_empty() || self.consumer(group, consumer).is_some() {
                owners.push((consumer, count));
            }
            rank += count;
        }
        owners.sort_unstable();
        owners
    }

    pub(super) fn released_count(self, group: &[u8]) -> usize {
        match self.consumer(group, b"") {
            None => self.pending_count(group, Some(b"")),
            Some(_) => {
                self.all_pending(group, Some(b""), ALL).filter(|pending| pending.is_released()).count()
            }
        }
    }

    /// The lowest id that is pending in a group, or the highest.
    pub(super) fn pending_end(self, group: &[u8], is_highest: bool) -> Option<Id> {
        let prefix = pending_prefix(group, None);
        let (name, _) = self.0.take(self.ranks(&prefix, ALL), 1, is_highest).pop()?;
        Some(take_id(&mut name.get(prefix.len()..)?))
    }
}

/// Changes of a stream, as packed fields.
#[derive(Default)]
pub(super) struct Edit(pub(super) Vec<u8>);

impl Edit {
    fn put(&mut self, name: &[u8], value: Option<Short>) {
        packed::put((name, value.as_deref()), &mut self.0);
    }

    pub(super) fn head(&mut self, Head { last, max_deleted, added }: Head) {
        let value =
            encode([(last >> 64) as u64, last as u64, (max_deleted >> 64) as u64, max_deleted as u64, added]);
        packed::put((&HEAD, Some(&value)), &mut self.0);
    }

    /// Adds an entry of these names and values to a stream with these usual names; the usual names, if they begin with it.
    pub(super) fn entry(&mut self, usual: Option<&[u8]>, id: Id, contents: &[&[u8]]) -> Option<Short> {
        let from = |first: usize| contents.iter().copied().skip(first).step_by(2);
        // Every entry that is read repeats them, so they must be short.
        let founds = usual.is_none() && from(0).map(|name| name.len() + 1).sum::<usize>() <= 256;
        let founded =
            founds.then(|| tagged(0, from(0))).inspect(|names| self.put(&NAMES, Some(names.clone())));
        let is_usual = founds || usual.is_some_and(|names| texts(names).eq(from(0)));
        let entry = if is_usual { tagged(1, from(1)) } else { tagged(0, contents.iter().copied()) };
        self.put(&entry_name(id), Some(entry));
        founded
    }

    pub(super) fn remove_entry(&mut self, id: Id) {
        self.put(&entry_name(id), None);
    }

    /// Sets or removes a group, without what it has.
    pub(super) fn group(&mut self, name: &[u8], group: Option<Group>) {
        let value = group.map(|group| {
            with_number(with_id(Short::new(), group.last), group.read.map_or(0, |read| read.wrapping_add(1)))
        });
        self.put(&with_rest(tagged(GROUP, []), name), value);
    }

    /// The same of a consumer.
    pub(super) fn consumer(&mut self, group: &[u8], name: &[u8], consumer: Option<Consumer>) {
        let value = consumer.map(|Consumer { seen_ms, active_ms }| {
            with_number(
                with_number(Short::new(), seen_ms),
                active_ms.map_or(0, |at_ms| at_ms.wrapping_add(1)),
            )
        });
        self.put(&with_rest(tagged(CONSUMER, [group]), name), value);
    }

    /// Has an entry pending otherwise than it was.
    pub(super) fn pending(&mut self, group: &[u8], old: Option<Pending<'_>>, new: Option<Pending<'_>>) {
        let Some(Pending { id, .. }) = new.or(old) else { return };
        let value = new.map(|new| {
            with_rest(with_number(with_number(Short::new(), new.delivered_ms), new.deliveries), new.consumer)
        });
        self.put(&with_id(pending_prefix(group, None), id), value);
        for (owned, value) in [(old, None), (new, Some(Short::new()))] {
            if let Some(owned) = owned {
                self.put(&with_id(pending_prefix(group, Some(owned.consumer)), id), value);
            }
        }
    }
}
