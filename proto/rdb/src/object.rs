//! Values, whatever their encoding was, and what holds for each that was read. Knows no bytes.

use crate::error::{Error, ensure, shown};

/// The value of a key. Only a string and a stream may be empty.
#[derive(Clone, Debug, PartialEq)]
pub enum Object {
    /// Any bytes.
    String(Vec<u8>),
    /// Elements from head to tail.
    List(Vec<Vec<u8>>),
    /// Distinct members, in any order.
    Set(Vec<Vec<u8>>),
    /// Distinct members and their scores, in any order; no score is NaN.
    SortedSet(Vec<(Vec<u8>, f64)>),
    /// Fields of distinct names, in any order.
    Hash(Vec<HashField>),
    /// Entries, and who has read them.
    Stream(Stream),
    /// A JSON document, as the canonical text of [`predis_json`].
    Json(Vec<u8>),
}

/// A field of a hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HashField {
    /// Its name.
    pub name: Vec<u8>,
    /// Its value.
    pub value: Vec<u8>,
    /// When it expires, in Unix time; that may have passed.
    pub expire_at_ms: Option<u64>,
}

/// A stream. An id is `ms << 64 | sequence`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    /// Ids, ascending, each with names and values in turn: one pair or more.
    pub entries: Vec<(u128, Vec<Vec<u8>>)>,
    /// The highest id given out.
    pub last_id: u128,
    /// The highest id that was deleted, or 0.
    pub max_deleted_id: u128,
    /// How many entries were ever added.
    pub entries_added: u64,
    /// Groups of distinct names.
    pub groups: Vec<Group>,
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Vec<u8>,
    /// The id delivered last.
    pub last_id: u128,
    /// How many entries it has read, if that is known.
    pub entries_read: Option<u64>,
    /// Consumers of distinct names. What Redis 8.8's XNACK gave back is pending with one whose name is empty.
    pub consumers: Vec<Consumer>,
}

/// A consumer in a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Vec<u8>,
    /// When it last asked.
    pub seen_ms: u64,
    /// When it last got something, if it ever did.
    pub active_ms: Option<u64>,
    /// What it has not acknowledged, ascending; no other consumer of the group has these ids.
    pub pending: Vec<Pending>,
}

/// An entry that was delivered and not acknowledged. The stream need not have it any more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pending {
    /// The entry.
    pub id: u128,
    /// When it was delivered last.
    pub delivered_ms: u64,
    /// How often it was delivered.
    pub deliveries: u64,
}

impl Object {
    /// Refuses what no server would hold.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let (kind, count) = match self {
            Object::String(_) | Object::Json(_) => return Ok(()),
            Object::Stream(stream) => return stream.check(),
            Object::List(elements) => ("list", elements.len()),
            Object::Set(members) => ("set", distinct("member", members.iter())?),
            Object::Hash(fields) => ("hash", distinct("field", fields.iter().map(|field| &field.name))?),
            Object::SortedSet(members) => {
                ensure(!members.iter().any(|(_, score)| score.is_nan()), "score", "NaN", "must be a number")?;
                ("sorted set", distinct("member", members.iter().map(|(member, _)| member))?)
            }
        };
        if count == 0 { Err(Error::Empty { kind }) } else { Ok(()) }
    }
}

impl Stream {
    /// The id of the first entry, or 0.
    pub(crate) fn first_id(&self) -> u128 {
        self.entries.first().map_or(0, |(id, _)| *id)
    }

    /// What a group at `id` is taken to have read where the encoding has no counters.
    pub(crate) fn presumed_read(&self, id: u128) -> Option<u64> {
        Extent { count: self.entries.len() as u64, first_id: self.first_id(), last_id: self.last_id }
            .presumed_read(id)
    }

    fn check(&self) -> Result<(), Error> {
        let mut before = 0;
        for (id, _) in &self.entries {
            ensure(*id > before, "id", Id(*id), "must be greater than the previous id")?;
            before = *id;
        }
        let highest = before.max(self.max_deleted_id);
        ensure(highest <= self.last_id, "id", Id(highest), "must not be greater than the stream's last id")?;
        let added = self.entries_added;
        ensure(
            added >= self.entries.len() as u64,
            "count of added entries",
            added,
            "must be at least the number of entries in the stream",
        )?;
        distinct("group", self.groups.iter().map(|group| &group.name))?;
        for group in &self.groups {
            distinct("consumer", group.consumers.iter().map(|consumer| &consumer.name))?;
        }
        Ok(())
    }
}

/// Which entries a whole stream has.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) count: u64,
    pub(crate) first_id: u128,
    pub(crate) last_id: u128,
}

impl Extent {
    /// See [`Stream::presumed_read`].
    pub(crate) fn presumed_read(self, id: u128) -> Option<u64> {
        if self.count == 0 || id == self.last_id {
            return Some(self.count);
        }
        (id <= self.first_id).then_some(u64::from(id == self.first_id))
    }
}

/// An id as commands write it.
pub(crate) struct Id(pub(crate) u128);

impl std::fmt::Display for Id {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.0 >> 64, self.0 as u64)
    }
}

/// How many names there are, if none is there twice.
fn distinct<'a>(
    thing: &'static str,
    names: impl ExactSizeIterator<Item = &'a Vec<u8>> + Clone,
) -> Result<usize, Error> {
    const FEW: usize = 16;
    let differ = |left: &Vec<u8>, right: &Vec<u8>| left.last() != right.last() || left != right;
    let is_new = |(index, name)| names.clone().take(index).all(|earlier| differ(earlier, name));
    // A collection that is stored in order is dumped in order.
    let is_ascending = || names.clone().is_sorted_by(|left, right| left < right);
    if names.len() <= FEW && names.clone().enumerate().all(is_new) || is_ascending() {
        return Ok(names.len());
    }
    // Any order finds equal names, and most names of one collection differ at their end.
    let end = |name: &[u8]| name.iter().rev().take(8).fold(0, |end: u64, byte| end << 8 | u64::from(*byte));
    let mut names: Vec<(u64, &[u8])> = names.map(|name| (end(name), &name[..])).collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(Error::invalid(thing, shown(pair[0].1), "must be unique")),
        None => Ok(names.len()),
    }
}
