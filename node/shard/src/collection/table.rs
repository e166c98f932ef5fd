//! A large collection. It grows and shrinks in small steps. Does not know whose it is.

use predis_policy::{MissCost, Rank};
use predis_types::packed::Field;

use super::leaf::Leaf;
use super::order::{Order, Pair, Target, score};
use super::tree::Tree;
use crate::arena::Place;
use crate::cost::{self, Cost};
use crate::data::{Content, Data};
use crate::hashing::KeyHasher;
use crate::record::{self, Form};
use crate::same::same;

/// The fields.
pub(crate) struct Table {
    /// As the keys of a partition lie, and scanned in hash order; unless the tree finds them by name.
    pub(super) hashed: Option<Box<Data>>,
    /// In their order, if they have one. Beside an index it has scores in place of values.
    pub(super) tree: Tree,
    order: Order,
    cost: u64,
}

pub(super) fn pair(data: &Data, at: Place) -> Pair<'_> {
    let entry = data.entry(at);
    (entry.key(), entry.value())
}

impl Table {
    pub(crate) fn new(order: Order, hasher: KeyHasher) -> Table {
        let hashed = (order != Order::Name).then(|| Box::new(Data::new(hasher, (Cost::Memory, false))));
        Table { hashed, tree: Tree::default(), order, cost: 0 }
    }

    /// With the fields of a small collection.
    pub(super) fn of(leaf: Leaf<'_>, order: Order, hasher: KeyHasher) -> Table {
        let mut table = Table::new(order, hasher);
        if order == Order::Name {
            table.tree = Tree::from_leaf(leaf, order);
            table.cost =
                leaf.pairs().map(|(name, value)| cost::of_field(order, name.len(), value.len())).sum();
        } else {
            table.put_all(leaf.pairs().map(|(name, value)| (name, Some(value))));
        }
        table
    }

    pub(crate) fn len(&self) -> usize {
        self.hashed.as_ref().map_or(self.tree.len(), |data| data.index.len())
    }

    /// What it takes of a budget: more than its fields take packed.
    pub(crate) fn cost(&self) -> u64 {
        cost::of_table(self.order) + self.cost
    }

    /// Whether it has shrunk so far that it is to be a leaf again: well below where it became a table.
    pub(crate) fn is_small(&self) -> bool {
        self.len() <= super::LEAF_FIELDS * 3 / 4 && self.cost <= cost::INLINE_BYTES as u64 * 7 / 8
    }

    /// Sets and removes fields. Returns the change in their number.
    pub(crate) fn put_all<'f>(&mut self, fields: impl Iterator<Item = Field<'f>>) -> i64 {
        let Table { order, .. } = *self;
        let old_len = self.len();
        let mut fields = fields.peekable();
        while let Some((name, value)) = fields.next() {
            let old_bytes = match (&mut self.hashed, value) {
                (Some(data), _) => {
                    put_hashed(data, (order == Order::Score).then_some(&mut self.tree), (name, value))
                }
                (None, Some(value)) => self.tree.insert(&Target::new(order, (name, value))),
                (None, None) => self.tree.remove(&Target::new(order, (name, &[])), |(name, value)| {
                    let is_removed = fields.next_if(|next| next.1.is_none() && same(next.0, name)).is_some();
                    if is_removed {
                        self.cost -= cost::of_field(order, name.len(), value.len());
                    }
                    is_removed
                }),
            };
            let new_bytes = value.map(<[u8]>::len);
            if new_bytes != old_bytes {
                let cost =
                    |bytes: Option<usize>| bytes.map_or(0, |bytes| cost::of_field(order, name.len(), bytes));
                self.cost = self.cost + cost(new_bytes) - cost(old_bytes);
            }
        }
        self.len() as i64 - old_len as i64
    }
}

/// Sets or removes a field in a hash index, and in the tree of its scores if it has one. Returns the length of the old value.
fn put_hashed(data: &mut Data, scores: Option<&mut Tree>, (name, value): Field<'_>) -> Option<usize> {
    let hash = data.hasher.hash(name);
    let (found, old) = data.seek(hash, name).map(|(at, entry)| (at, entry.value())).unzip();
    if let Some(tree) = scores
        && old.map(score) != value.map(score)
    {
        if let Some(old) = old {
            tree.remove(&Target::new(Order::Score, (name, score(old))), |_| false);
        }
        if let Some(value) = value {
            tree.insert(&Target::new(Order::Score, (name, score(value))));
        }
    }
    let old_bytes = old.map(<[u8]>::len);
    let add = |data: &mut Data, value| {
        data.add(Rank::default(), name, Content::string(value, None), None, Form::STRING, MissCost::UNKNOWN)
    };
    match (found, value) {
        (Some(at), Some(value)) => {
            if !record::overwrite(data.arena.bytes_mut(at), value, None) {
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
    old_bytes
}
