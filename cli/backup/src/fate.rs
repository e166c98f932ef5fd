//! What became of keys while the pages of a backup were read: the changes of a partition, by key, over its pages.
//!
//! ```text
//! changes, in order --> a fate a key --.
//! pages, one at a time ----------------+--> every key once, as it was at the cut
//! ```
//! Takes memory for the changed keys and their changes, not for the pages. A page may show some of
//! the changes already: they are absolute, and an expiry is set only of keys that are there, so doing them again comes to
//! the same. Does not know files.

use bytes::{Bytes, BytesMut};
use predis_proto::replica::{Change, Set, effect::Kind};
use predis_types::limits::MAX_BULK_BYTES;
use predis_types::packed::{Field, Unpack, pack};
use std::collections::{BTreeMap, BTreeSet};

/// A key as it was at the cut, or a piece of one that holds a large collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// Whose.
    pub tenant: u32,
    /// The key.
    pub key: Bytes,
    /// The number of its type; 0: a string.
    pub kind: u32,
    /// Its value: a string, or packed fields.
    pub value: Bytes,
    /// When it expires, in milliseconds since the Unix epoch; may have passed.
    pub expire_at_ms: Option<u64>,
    /// The number of fields in the earlier pieces of this key. If it is not 0, `value` is to be added to them.
    pub fields_before: u64,
}

/// What a key holds before what was done to it.
#[derive(Clone, Debug)]
enum Base {
    /// Whatever a page says, or nothing.
    Page,
    Absent,
    Set(Set),
}

#[derive(Clone, Debug)]
enum Step {
    Write {
        offset: u64,
        bytes: Bytes,
    },
    /// Edits that follow each other are one: a large collection is unpacked once.
    Edit {
        kind: u32,
        fields: Vec<u8>,
    },
}

/// What became of one key.
#[derive(Clone, Debug)]
struct Fate {
    base: Base,
    steps: Vec<Step>,
    /// When it expires, if that was changed.
    expiry: Option<Option<u64>>,
}

impl From<Base> for Fate {
    fn from(base: Base) -> Fate {
        Fate { base, steps: Vec::new(), expiry: None }
    }
}

impl Fate {
    /// The key in the end; `None`: there is no such key.
    fn end(self, (tenant, key): (u32, Bytes), page: Option<Set>) -> Option<Key> {
        let held = match self.base {
            Base::Page => page,
            Base::Absent => None,
            Base::Set(set) => Some(set),
        };
        let Set { kind, value, expire_at_ms, .. } =
            self.steps.into_iter().fold(held, |held, step| match step {
                Step::Write { offset, bytes } => write(held, offset, &bytes),
                Step::Edit { kind, fields } => Some(edit(held.unwrap_or_default(), kind, &fields)),
            })?;
        Some(Key {
            tenant,
            key,
            kind,
            value,
            expire_at_ms: self.expiry.unwrap_or(expire_at_ms),
            fields_before: 0,
        })
    }
}

/// Writes into a string as a replica does: what is beyond the longest one is left undone.
fn write(held: Option<Set>, offset: u64, bytes: &[u8]) -> Option<Set> {
    let end = usize::try_from(offset).ok().and_then(|offset| offset.checked_add(bytes.len()));
    let Some(end) = end.filter(|end| *end <= MAX_BULK_BYTES) else { return held };
    let held = held.unwrap_or_default();
    let mut value = held.value.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    if value.len() < end {
        value.resize(end, 0);
    }
    value[end - bytes.len()..end].copy_from_slice(bytes);
    Some(Set { value: value.freeze(), ..held })
}

/// Sets and removes fields; each stays where its name came first.
fn edit(held: Set, kind: u32, edits: &[u8]) -> Set {
    let mut last: BTreeMap<_, _> = Unpack(edits).collect();
    let kept: Vec<Field<'_>> =
        Unpack(&held.value).map(|(name, value)| (name, last.remove(name).unwrap_or(value))).collect();
    let new = Unpack(edits).filter_map(|(name, _)| Some((name, last.remove(name)?)));
    let value = pack(kept.into_iter().chain(new).filter(|(_, value)| value.is_some())).into();
    Set { kind, value, ..held }
}

/// What became of the keys of a partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fates {
    keys: BTreeMap<(u32, Bytes), Fate>,
    /// Tenants all of whose keys went at some time: what their pages say counts for nothing.
    flushed: BTreeSet<u32>,
}

impl Fates {
    /// Notes the next change.
    pub(crate) fn add(&mut self, change: Change) {
        let tenant = change.tenant;
        for kind in change.effects.into_iter().filter_map(|effect| effect.kind) {
            match kind {
                Kind::Set(set) => {
                    self.keys.insert((tenant, set.key.clone()), Base::Set(set).into());
                }
                Kind::Edit(edit) => {
                    let steps = &mut self.of(tenant, edit.key).steps;
                    match steps.last_mut() {
                        Some(Step::Edit { fields, .. }) => fields.extend_from_slice(&edit.fields),
                        _ => steps.push(Step::Edit { kind: edit.kind, fields: edit.fields.into() }),
                    }
                }
                Kind::Write(write) => {
                    let step = Step::Write { offset: write.offset, bytes: write.bytes };
                    self.of(tenant, write.key).steps.push(step);
                }
                Kind::Expire(expire) => {
                    self.of(tenant, expire.key).expiry = Some(expire.at_ms);
                }
                Kind::Delete(delete) => {
                    self.keys.insert((tenant, delete.key), Base::Absent.into());
                }
                Kind::Flush(_) => {
                    self.keys.retain(|(of, _), _| *of != tenant);
                    self.flushed.insert(tenant);
                }
                // Nodes replace these by absolute effects, and reading a frame rejects them.
                Kind::Rename(_) | Kind::Convert(_) | Kind::Swap(_) => {}
            }
        }
    }

    fn of(&mut self, tenant: u32, key: Bytes) -> &mut Fate {
        let base = if self.flushed.contains(&tenant) { Base::Absent } else { Base::Page };
        self.keys.entry((tenant, key)).or_insert_with(|| base.into())
    }

    /// Returns the names of the fields that were set or removed in a key that has not been settled yet.
    pub(crate) fn edited_names(&self, tenant: u32, key: &Bytes) -> BTreeSet<Vec<u8>> {
        let steps = self.keys.get(&(tenant, key.clone())).into_iter().flat_map(|fate| &fate.steps);
        let edits = steps.filter_map(|step| match step {
            Step::Edit { fields, .. } => Some(Unpack(fields)),
            Step::Write { .. } => None,
        });
        edits.flatten().map(|(name, _)| name.to_vec()).collect()
    }

    /// A key of a page as it was at the cut; `None`: it is not there, or comes with [`Fates::rest`].
    pub(crate) fn settle(&mut self, tenant: u32, set: Set) -> Option<Key> {
        if self.flushed.contains(&tenant) {
            return None;
        }
        let place = (tenant, set.key.clone());
        let fate = match self.keys.get(&place) {
            None => Base::Page.into(),
            Some(Fate { base: Base::Page, .. }) => self.keys.remove(&place)?,
            Some(_) => return None,
        };
        fate.end(place, Some(set))
    }

    /// After all pages: the keys that none of them settled, as they were at the cut.
    pub(crate) fn rest(self) -> impl Iterator<Item = Key> {
        self.keys.into_iter().filter_map(|(place, fate)| fate.end(place, None))
    }
}
