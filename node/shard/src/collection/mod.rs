//! Collections: every type but strings is a map of fields, from names to values, in an [`Order`].
//!
//! ```text
//!   small: a Leaf in the key's record          larger: a Table, which has a counted tree, a hash index, or both
//! ```
//! Storage, budgets, replication and backups know no more of a type than its number. Does not know what fields mean.

mod append;
mod draft;
mod expiry;
mod fields;
mod leaf;
mod limits;
mod node;
mod order;
mod pieces;
mod store;
mod table;
mod tree;

use predis_types::packed::{self, Field, Unpack};

use crate::cost::INLINE_BYTES;
use crate::data::Content;
use crate::entry::Apart;
use crate::hashing::KeyHasher;
use draft::Draft;
use order::Target;

pub use append::PieceError;
pub(crate) use expiry::{NEVER, Timed, put_timed, split_time};
pub(crate) use fields::Fields;
pub(crate) use leaf::Leaf;
pub use limits::Limit;
pub(crate) use limits::Limits;
pub(crate) use order::{Order, Pair};
pub(crate) use pieces::Left;
pub(crate) use table::{MAX_COMPACT_LEN, Table, cost_as_table};

/// The most fields of a hash or set that one change may set, and what they may cost. [`Limits`] derives the other limits.
pub(crate) const MAX_FIELDS: usize = 1 << 21;
const MAX_BYTES: usize = 512 << 20;

/// Going over so many bytes takes about as long as going over one field.
const BYTES_PER_FIELD: usize = 512;

/// The most fields of a leaf: those of a hash or a set are searched one by one.
const LEAF_FIELDS: usize = 128;

/// The [work](crate::Journal::worked) of going over a field of so many bytes.
pub(crate) fn work(size_bytes: usize) -> usize {
    1 + size_bytes / BYTES_PER_FIELD
}

/// Returns an empty edit that has room for a few short fields, so that most commands allocate only once.
#[inline]
pub(crate) fn new_edit() -> Vec<u8> {
    Vec::with_capacity(128)
}

/// Packs fields into an edit.
#[inline]
pub(crate) fn pack_edit<'a>(fields: impl IntoIterator<Item = Field<'a>>) -> Vec<u8> {
    let mut edit = Vec::new();
    for field in fields {
        // Many commands change nothing, and then allocate nothing.
        if edit.is_empty() {
            edit = new_edit();
        }
        packed::put(field, &mut edit);
    }
    edit
}

/// Where a small collection is after an edit.
pub(crate) enum Edited {
    InPlace,
    Leaf(Vec<u8>),
    Table(Box<Table>),
}

impl Edited {
    /// What a record is to hold of one that had no place; a leaf is kept in `bytes` meanwhile.
    pub(crate) fn into_content(self, bytes: &mut Vec<u8>) -> Content<'_> {
        match self {
            Edited::Table(table) => return Content::Apart(Apart::Table(table)),
            Edited::Leaf(leaf) => *bytes = leaf,
            Edited::InPlace => {}
        }
        Content::Inline(bytes)
    }
}

/// Sets and removes fields of a small collection; also by how many it has grown.
pub(crate) fn edit(leaf: &mut [u8], fields: &[u8], order: Order, hasher: KeyHasher) -> (Edited, i64) {
    let (before, mut fields, mut has_shrunk) = (Leaf(leaf).len() as i64, Unpack(fields), false);
    if before == 0
        && let Some(whole) = write_at_once(fields.clone(), order.in_leaf())
    {
        let count = Leaf(&whole).len() as i64;
        return (Edited::Leaf(whole), count);
    }
    if before == 0
        && exceeds_leaf(fields.clone())
        && let Some(table) = Table::at_once(fields.clone(), order, hasher)
    {
        let count = table.len() as i64;
        return (Edited::Table(Box::new(table)), count);
    }
    let mut draft = Draft::new(leaf, INLINE_BYTES);
    while let Some(field) = fields.next() {
        let is_long = table::is_long(field);
        has_shrunk |= !is_long && put(&mut draft, field, order.in_leaf());
        if is_long || draft.exceeds(LEAF_FIELDS) {
            // A long field needs a hash index at once, so the others need not be sorted for a compact table first.
            let mut table = Box::new(if is_long && order.is_compact_by_name() {
                Table::indexed(draft.leaf().pairs(), order, hasher)
            } else {
                Table::of(draft.leaf(), order, hasher)
            });
            table.put_all(is_long.then_some(field).into_iter().chain(fields));
            let grown = table.len() as i64 - before;
            return (Edited::Table(table), grown);
        }
    }
    let grown = draft.leaf().len() as i64 - before;
    (draft.finish(has_shrunk).map_or(Edited::InPlace, Edited::Leaf), grown)
}

/// Returns true if packed fields are too many or too large for a leaf.
#[inline]
fn exceeds_leaf(mut fields: Unpack<'_>) -> bool {
    // A field takes two packed bytes at least.
    fields.0.len() > INLINE_BYTES || fields.0.len() > 2 * LEAF_FIELDS && fields.nth(LEAF_FIELDS).is_some()
}

/// Returns the leaf that setting `fields` in an empty one gives, without moving its bytes for each of them. Returns `None` if
/// they are too few for that to pay, do not fit, or include a removal or a name twice.
#[inline]
fn write_at_once(fields: Unpack<'_>, order: Order) -> Option<Vec<u8>> {
    const MIN_FIELDS: usize = 4;
    if fields.0.len() > 2 * INLINE_BYTES {
        return None;
    }
    fields.clone().nth(MIN_FIELDS - 1)?;
    let mut pairs: Vec<Pair<'_>> = Vec::with_capacity(LEAF_FIELDS);
    // One bit for each hash of a name. Names are compared only if their bit is set already.
    let mut seen = [0_u64; 16];
    for (name, value) in fields {
        let hash = name.iter().fold(0_usize, |hash, byte| hash.wrapping_mul(31).wrapping_add((*byte).into()));
        let word = &mut seen[hash / 64 % 16];
        let bit = 1 << (hash % 64);
        if pairs.len() == LEAF_FIELDS || *word & bit != 0 && pairs.iter().any(|(known, _)| *known == name) {
            return None;
        }
        *word |= bit;
        pairs.push((name, value?));
    }
    if order != Order::Arrival {
        order.sort(&mut pairs);
    }
    Some(leaf::written(pairs.iter().copied())).filter(|leaf| leaf.len() <= INLINE_BYTES)
}

/// Sets or removes a field; whether that leaves fewer bytes.
#[inline]
fn put(draft: &mut Draft<'_>, (name, value): Field<'_>, order: Order) -> bool {
    let leaf = draft.leaf();
    let (rank, old_bytes) = if order == Order::Name {
        let (rank, old) = leaf.place_of(&Target::new(order, (name, &[])));
        (rank, old.map(<[u8]>::len))
    } else {
        leaf.find(name).map_or((leaf.len(), None), |(rank, old)| (rank, Some(old.len())))
    };
    if let (Order::Score, Some(value)) = (order, value) {
        draft.put(rank, old_bytes, name, None);
        draft.insert(draft.leaf().place_of(&Target::new(order, (name, value))).0, (name, value));
    } else {
        draft.put(rank, old_bytes, name, value);
    }
    value.map(<[u8]>::len) < old_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn a_leaf_that_is_written_at_once_has_the_fields_of_one_that_is_edited() {
        let mut written_at_once = 0;
        for seed in 0..600 {
            let mut rng = SplitMix64::new(seed);
            let order = [Order::Arrival, Order::Name, Order::Score][seed as usize % 3];
            let count = rng.below(20);
            let mut text = || (0..rng.below(12)).map(|_| rng.below(3) as u8).collect::<Vec<u8>>();
            let pairs: Vec<[Vec<u8>; 2]> = (0..count).map(|_| [text(), text()]).collect();
            let fields = packed::pack(pairs.iter().map(|[name, value]| (&name[..], Some(&value[..]))));
            let Some(whole) = write_at_once(Unpack(&fields), order) else { continue };
            let mut draft = Draft::new(&mut [], INLINE_BYTES);
            Unpack(&fields).for_each(|field| _ = put(&mut draft, field, order));
            assert!(Leaf(&whole).pairs().eq(draft.leaf().pairs()), "seed {seed}");
            written_at_once += 1;
        }
        assert!(written_at_once > 100);
    }

    #[test]
    fn a_sorted_set_that_is_built_at_once_equals_one_that_is_edited() {
        let hasher = KeyHasher::new([1, 2]);
        for (count, scores) in [(129, 1), (3_000, 1), (3_000, 7), (20_000, u64::MAX)] {
            let mut rng = SplitMix64::new(count);
            let mut members: Vec<_> =
                (0..count).map(|at| (format!("member:{at}"), rng.below(scores).to_be_bytes())).collect();
            let pack = |members: &[(String, [u8; 8])]| {
                packed::pack(members.iter().map(|(name, score)| (name.as_bytes(), Some(&score[..]))))
            };
            let fields = pack(&members);
            let mut built = Table::at_once(Unpack(&fields), Order::Score, hasher).unwrap();
            let mut edited = Table::new(Order::Score, hasher);
            edited.put_all(Unpack(&fields));
            let changes = members
                .iter()
                .step_by(3)
                .map(|(name, score)| (name.as_bytes(), (score[7] % 2 == 0).then_some(&b"changed!"[..])));
            let changes = packed::pack(changes);
            for _ in 0..2 {
                let [left, right] = [&built, &edited].map(Fields::Table);
                assert!(left.range(0..usize::MAX).eq(right.range(0..usize::MAX)), "{count} members");
                assert!(
                    members.iter().all(|(name, _)| built.get(name.as_bytes()) == edited.get(name.as_bytes()))
                );
                assert_eq!(built.cost(), edited.cost());
                assert_eq!(built.put_all(Unpack(&changes)), edited.put_all(Unpack(&changes)));
            }
            members.push(members[5].clone());
            assert!(Table::at_once(Unpack(&pack(&members)), Order::Score, hasher).is_none());
        }
    }
}
