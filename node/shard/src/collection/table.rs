//! A collection that is too large for one leaf. It grows and shrinks in small steps.
//!
//! | order   | up to a few hundred short fields (*compact*) | beyond that                                         |
//! |---------|----------------------------------------------|-----------------------------------------------------|
//! | name    | a tree                                       | a tree                                              |
//! | arrival | a tree in the order of names                 | a hash index                                        |
//! | score   | a tree, whose leaves are searched for a name | a hash index, and a tree of scores                  |
//! | expiry  | a tree in the order of names                 | a hash index, and a tree of the fields that expire  |

use predis_policy::{MissCost, Rank};
use predis_resp::parse_integer;
use predis_types::packed::{Field, Unpack};

use super::expiry::{Earliest, TIME_BYTES, split_time};
use super::leaf::Leaf;
use super::order::{Order, Pair, Target, score};
use super::tree::Tree;
use super::{Fields, LEAF_FIELDS};
use crate::arena::Place;
use crate::cost::{self, Cost, INLINE_BYTES};
use crate::data::{Content, Data};
use crate::hashing::KeyHasher;
use crate::record::{self, Form};
use crate::same::same;

/// The most fields that a compact table may have. Redis has the same limit for hashes and for sets of integers.
pub(crate) const MAX_COMPACT_LEN: usize = 512;

/// The most that the fields of a compact table may cost. Scans and transfers read such a table whole.
const MAX_COMPACT_COST: u64 = 80 << 10;

/// The fields of a large collection.
pub(crate) struct Table {
    /// Stores the fields as a partition stores its keys, and is scanned in hash order.
    pub(super) hashed: Option<Box<Data>>,
    /// The fields in their order. Beside an index it has scores or expiry times in place of values.
    pub(super) tree: Tree,
    pub(super) order: Order,
    hasher: KeyHasher,
    cost: u64,
    /// The lowest [`max_compact_len`] of the fields that a compact table has had.
    max_compact_len: u16,
    /// It is kept only in a compact table of [`Order::Expiry`].
    pub(super) earliest: Earliest,
}

pub(super) fn pair(data: &Data, at: Place) -> Pair<'_> {
    let entry = data.entry(at);
    (entry.key(), entry.value())
}

/// Returns true if a field needs a hash index, because every edit of a neighbour in a leaf would copy it.
pub(super) fn is_long((name, value): Field<'_>) -> bool {
    value.is_some_and(|value| name.len() + value.len() > INLINE_BYTES)
}

/// Returns the most fields that a compact table may have once it includes `field`. The limits are those of Redis's compact
/// encodings: the lower one applies to sorted sets, and to sets with a member that is not an integer.
fn max_compact_len(order: Order, field @ (name, value): Field<'_>) -> usize {
    match value {
        _ if is_long(field) => 0,
        Some(_) if order == Order::Score => LEAF_FIELDS,
        Some([]) if parse_integer(name).is_none() => LEAF_FIELDS,
        _ => MAX_COMPACT_LEN,
    }
}

/// The size of a compact table, and its limit.
#[derive(Clone, Copy)]
struct CompactSize {
    len: usize,
    max_len: usize,
    cost: u64,
}

impl CompactSize {
    /// Measures fields with different names. Returns `None` as soon as they need a hash index.
    fn of<'f>(order: Order, mut fields: impl Iterator<Item = Field<'f>>) -> Option<CompactSize> {
        let empty = CompactSize { len: 0, max_len: MAX_COMPACT_LEN, cost: 0 };
        fields.try_fold(empty, |size, field @ (name, value)| {
            let grown = CompactSize {
                len: size.len + 1,
                max_len: size.max_len.min(max_compact_len(order, field)),
                cost: size.cost + cost::of_compact_field(name.len(), value.map_or(0, <[u8]>::len)),
            };
            grown.fits().then_some(grown)
        })
    }

    fn fits(self) -> bool {
        self.len <= self.max_len && self.cost <= MAX_COMPACT_COST
    }
}

/// Returns what packed fields take if they are stored as a table.
pub(crate) fn cost_as_table(order: Order, packed: &[u8]) -> u64 {
    let cost_of = |(name, value): Field<'_>| match value.unwrap_or_default() {
        value if order == Order::Expiry => timed_cost(name, split_time(value)),
        value => cost::of_field(order, name.len(), value.len()),
    };
    let compact = (order != Order::Name).then(|| CompactSize::of(order, Unpack(packed))).flatten();
    compact.map_or_else(|| Unpack(packed).map(cost_of).sum(), |size| size.cost)
}

/// Returns what a field takes in an indexed table of [`Order::Expiry`]. Without a time, that is as much as in a plain hash.
fn timed_cost(name: &[u8], (at_ms, value): (Option<u64>, &[u8])) -> u64 {
    match at_ms {
        Some(_) => cost::of_field(Order::Expiry, name.len(), TIME_BYTES + value.len()),
        None => cost::of_field(Order::Arrival, name.len(), value.len()),
    }
}

impl Table {
    pub(crate) fn new(order: Order, hasher: KeyHasher) -> Table {
        Table {
            hashed: None,
            tree: Tree::default(),
            order,
            hasher,
            cost: 0,
            max_compact_len: MAX_COMPACT_LEN as u16,
            earliest: Earliest::UNKNOWN,
        }
    }

    /// Creates a table for a whole collection, without a search in its tree for each field. Returns `None` if the fields include
    /// a removal or a name twice, or if that is no faster than adding them one by one.
    pub(super) fn at_once(fields: Unpack<'_>, order: Order, hasher: KeyHasher) -> Option<Table> {
        match order {
            Order::Arrival | Order::Expiry => Table::compact_at_once(fields, order, hasher),
            Order::Score => Table::scored_at_once(fields, hasher),
            Order::Name => None,
        }
    }

    /// Implements [`Table::at_once`] for a sorted set that needs a hash index.
    fn scored_at_once(fields: Unpack<'_>, hasher: KeyHasher) -> Option<Table> {
        if CompactSize::of(Order::Score, fields.clone()).is_some() {
            return None;
        }
        let mut table = Table::indexed(std::iter::empty(), Order::Score, hasher);
        let mut scores: Vec<Pair<'_>> = Vec::new();
        for field @ (name, value) in fields {
            scores.push((name, score(value?)));
            if put_hashed(table.hashed.as_mut()?, None, field).is_some() {
                return None;
            }
            table.account(field, None);
        }
        Order::Score.sort(&mut scores);
        table.tree = Tree::from_sorted(&scores, Order::Score);
        Some(table)
    }

    /// Implements [`Table::at_once`] for a hash or a set that needs no hash index.
    fn compact_at_once(fields: Unpack<'_>, order: Order, hasher: KeyHasher) -> Option<Table> {
        let mut pairs: Vec<Pair<'_>> = Vec::with_capacity(MAX_COMPACT_LEN);
        let mut fields = fields.inspect(|(name, value)| pairs.extend(value.map(|value| (*name, value))));
        let CompactSize { len, max_len, cost } = CompactSize::of(order, &mut fields)?;
        // The fields of a copy are in order already.
        if !pairs.is_sorted_by(|left, right| left.0 < right.0) {
            pairs.sort_unstable_by_key(|(name, _)| *name);
            pairs.dedup_by(|left, right| same(left.0, right.0));
        }
        let tree = (pairs.len() == len).then(|| Tree::from_sorted(&pairs, Order::Name))?;
        let mut table = Table { tree, cost, max_compact_len: max_len as u16, ..Table::new(order, hasher) };
        table.refresh_earliest();
        Some(table)
    }

    /// Creates a table with the fields of a small collection.
    pub(super) fn of(leaf: Leaf<'_>, order: Order, hasher: KeyHasher) -> Table {
        let mut table = Table::new(order, hasher);
        table.cost = leaf.pairs().map(|(name, value)| table.field_cost(name, Some(value.len()))).sum();
        table.tree = if order.is_compact_by_name() {
            let mut pairs: Vec<Pair<'_>> = leaf.pairs().collect();
            pairs.sort_unstable();
            Tree::from_sorted(&pairs, Order::Name)
        } else {
            Tree::from_leaf(leaf, order)
        };
        leaf.pairs().for_each(|(name, value)| table.limit_compact_len((name, Some(value))));
        table.index_if_outgrown();
        table.refresh_earliest();
        table
    }

    /// Creates a table with a hash index. `order` must not be [`Order::Name`].
    pub(super) fn indexed<'f>(
        pairs: impl Iterator<Item = Pair<'f>>,
        order: Order,
        hasher: KeyHasher,
    ) -> Table {
        let hashed = Some(Box::new(Data::new(hasher, (Cost::Memory, false))));
        let mut table = Table { hashed, ..Table::new(order, hasher) };
        pairs.for_each(|(name, value)| table.put_indexed((name, Some(value))));
        table
    }

    /// Returns true if the table has a hash index.
    pub(crate) fn is_indexed(&self) -> bool {
        self.hashed.is_some()
    }

    /// Changes the order of a table with a hash index from [`Order::Arrival`] to [`Order::Expiry`]. No field has to change.
    pub(crate) fn allow_expiry(&mut self) {
        debug_assert!(self.is_indexed() && self.order == Order::Arrival);
        self.order = Order::Expiry;
    }

    /// Copies the table leaf by leaf. Returns `None` if it has a hash index, which has to be built field by field.
    pub(crate) fn try_clone(&self) -> Option<Table> {
        self.hashed.is_none().then(|| Table { hashed: None, tree: self.tree.clone(), ..*self })
    }

    pub(crate) fn len(&self) -> usize {
        self.hashed.as_ref().map_or(self.tree.len(), |data| data.index.len())
    }

    /// What it takes of a budget: more than its fields take packed.
    pub(crate) fn cost(&self) -> u64 {
        cost::of_table(self.hashed.is_some()) + self.cost
    }

    /// Whether it has shrunk so far that it is to be a leaf again: well below where it became a table.
    pub(crate) fn is_small(&self) -> bool {
        self.len() <= LEAF_FIELDS * 3 / 4 && self.cost <= INLINE_BYTES as u64 * 7 / 8
    }

    /// Returns true if the table gets a hash index when it grows, and has none yet.
    fn is_compact(&self) -> bool {
        self.hashed.is_none() && self.order != Order::Name
    }

    fn field_cost(&self, name: &[u8], value_bytes: Option<usize>) -> u64 {
        match value_bytes {
            Some(bytes) if self.is_compact() => cost::of_compact_field(name.len(), bytes),
            Some(bytes) => cost::of_field(self.order, name.len(), bytes),
            None => 0,
        }
    }

    /// Returns the value of a field.
    #[inline]
    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        match &self.hashed {
            Some(data) => data.seek(data.hasher.hash(name), name).map(|(_, entry)| entry.value()),
            None if self.order == Order::Score => self.tree.search_all(name),
            None => {
                let target = Target::new(Order::Name, (name, &[]));
                self.tree.leaf_of(&target).0.place_of(&target).1
            }
        }
    }

    /// Sets and removes fields. Returns the change in their number.
    pub(crate) fn put_all<'f>(&mut self, fields: impl Iterator<Item = Field<'f>> + Clone) -> i64 {
        let old_len = self.len();
        if self.is_compact() && fields.clone().nth(self.max_compact_len.into()).is_some() {
            self.build_index();
        }
        let mut fields = fields.peekable();
        while let Some(field @ (name, value)) = fields.next() {
            if self.hashed.is_some() {
                self.put_indexed(field);
            } else if self.order != Order::Name {
                self.put_compact(field);
            } else if let Some(value) = value {
                let old_bytes = self.tree.insert(&Target::new(Order::Name, (name, value)));
                self.account(field, old_bytes);
            } else {
                let old_bytes = self.tree.remove(&Target::new(Order::Name, (name, &[])), |(name, value)| {
                    let is_removed = fields.next_if(|next| next.1.is_none() && same(next.0, name)).is_some();
                    if is_removed {
                        self.cost -= cost::of_field(Order::Name, name.len(), value.len());
                    }
                    is_removed
                });
                self.account(field, old_bytes);
            }
        }
        self.refresh_earliest();
        self.len() as i64 - old_len as i64
    }

    /// Finds the earliest expiry time of a compact table, if the last field that had it has changed.
    #[inline]
    fn refresh_earliest(&mut self) {
        if self.order == Order::Expiry && !self.is_indexed() && !self.earliest.is_known() {
            self.earliest = Earliest::of(Fields::Table(self).iter());
        }
    }

    /// Updates the cost after a field was set or removed.
    #[inline]
    fn account(&mut self, (name, value): Field<'_>, old_bytes: Option<usize>) {
        let new_bytes = value.map(<[u8]>::len);
        if new_bytes != old_bytes {
            self.cost = self.cost + self.field_cost(name, new_bytes) - self.field_cost(name, old_bytes);
        }
    }

    /// Sets or removes a field of a compact table, which gets a hash index if it outgrows that form.
    #[inline(never)]
    fn put_compact(&mut self, field @ (name, value): Field<'_>) {
        if is_long(field) {
            self.build_index();
            return self.put_indexed(field);
        }
        if self.order == Order::Expiry {
            self.earliest = self.earliest.after(self.get(name), value);
        }
        let old_bytes = if self.order == Order::Score {
            let old_score = self.tree.search_all(name).map(|old| score(old).to_vec());
            let old_bytes = old_score
                .and_then(|old| self.tree.remove(&Target::new(Order::Score, (name, &old)), |_| false));
            if let Some(value) = value {
                self.tree.insert(&Target::new(Order::Score, (name, value)));
            }
            old_bytes
        } else if let Some(value) = value {
            self.tree.insert(&Target::new(Order::Name, (name, value)))
        } else {
            self.tree.remove(&Target::new(Order::Name, (name, &[])), |_| false)
        };
        self.account(field, old_bytes);
        self.limit_compact_len(field);
        self.index_if_outgrown();
    }

    fn limit_compact_len(&mut self, field: Field<'_>) {
        self.max_compact_len = self.max_compact_len.min(max_compact_len(self.order, field) as u16);
    }

    fn index_if_outgrown(&mut self) {
        let size = CompactSize { len: self.len(), max_len: self.max_compact_len.into(), cost: self.cost };
        if self.is_compact() && !size.fits() {
            self.build_index();
        }
    }

    /// Sets or removes a field of a table that has a hash index.
    #[inline]
    fn put_indexed(&mut self, field: Field<'_>) {
        if self.order == Order::Expiry {
            return self.put_timed(field);
        }
        let scores = (self.order == Order::Score).then_some(&mut self.tree);
        let old_bytes = self.hashed.as_mut().and_then(|data| put_hashed(data, scores, field));
        self.account(field, old_bytes);
    }

    /// Implements [`Table::put_indexed`] for [`Order::Expiry`].
    #[inline(never)]
    fn put_timed(&mut self, (name, value): Field<'_>) {
        let Some(data) = &mut self.hashed else { return };
        let hash = data.hasher.hash(name);
        let (found, old) =
            data.seek(hash, name).map(|(at, entry)| (at, (entry.expire_at_ms(), entry.value()))).unzip();
        let new = value.map(split_time);
        let [old_cost, new_cost] = [old, new].map(|field| field.map_or(0, |field| timed_cost(name, field)));
        self.cost = self.cost + new_cost - old_cost;
        let [old_ms, new_ms] = [old, new].map(|field| field.and_then(|(at_ms, _)| at_ms));
        let [old_time, new_time] = [old_ms, new_ms].map(|at_ms| at_ms.map(u64::to_be_bytes));
        move_score(
            &mut self.tree,
            name,
            old_time.as_ref().map(|time| &time[..]),
            new_time.as_ref().map(|time| &time[..]),
        );
        write_record(data, hash, found, (name, new.map(|(_, value)| value)), new_ms);
    }

    /// Moves the fields of a compact table into a hash index.
    #[cold]
    fn build_index(&mut self) {
        *self = Table::indexed(Fields::Table(self).iter(), self.order, self.hasher);
    }
}

/// Sets or removes a field in a hash index, and in the tree of its scores if it has one. Returns the length of the old value.
fn put_hashed(data: &mut Data, scores: Option<&mut Tree>, (name, value): Field<'_>) -> Option<usize> {
    let hash = data.hasher.hash(name);
    let (found, old) = data.seek(hash, name).map(|(at, entry)| (at, entry.value())).unzip();
    if let Some(tree) = scores {
        move_score(tree, name, old.map(score), value.map(score));
    }
    let old_bytes = old.map(<[u8]>::len);
    write_record(data, hash, found, (name, value), None);
    old_bytes
}

/// Adds, moves or removes a name in a tree of scores.
#[inline(always)]
fn move_score(tree: &mut Tree, name: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
    if old == new {
        return;
    }
    if let Some(old) = old {
        tree.remove(&Target::new(Order::Score, (name, old)), |_| false);
    }
    if let Some(new) = new {
        tree.insert(&Target::new(Order::Score, (name, new)));
    }
}

/// Sets or removes a field in a hash index. `found` is the place of its present record.
#[inline(always)]
fn write_record(
    data: &mut Data,
    hash: u64,
    found: Option<Place>,
    (name, value): Field<'_>,
    expire_at_ms: Option<u64>,
) {
    let add = |data: &mut Data, value| {
        let content = Content::string(value, None);
        data.add(Rank::default(), name, content, expire_at_ms, Form::STRING, MissCost::UNKNOWN)
    };
    match (found, value) {
        (Some(at), Some(value)) => {
            if !record::overwrite(data.arena.bytes_mut(at), value, expire_at_ms) {
                let new_at = add(data, value);
                data.index.replace(hash, at.bits(), new_at.bits());
                data.free_record(at);
                data.compact();
            }
        }
        (Some(at), None) => {
            data.remove(hash, at);
            data.compact();
        }
        (None, Some(value)) => {
            let at = add(data, value);
            data.add_to_index(hash, at);
        }
        (None, None) => {}
    }
}
