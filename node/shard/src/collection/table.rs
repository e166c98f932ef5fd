//! A large collection. It grows and shrinks in small steps. Does not know whose it is.

use predis_policy::Rank;
use predis_types::packed::Field;

use super::leaf::Leaf;
use super::order::{Order, Pair, score};
use super::tree::Tree;
use crate::arena::Place;
use crate::cost::{self, Cost};
use crate::data::{Content, Data};
use crate::hashing::KeyHasher;
use crate::record::{self, Form};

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
            table.tree = Tree::from(leaf);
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

    /// Sets and removes fields; by how many it has grown.
    pub(crate) fn put_all<'f>(&mut self, fields: impl Iterator<Item = Field<'f>>) -> i64 {
        let before = self.len();
        for (name, value) in fields {
            let old_bytes = self.put((name, value));
            let cost =
                |bytes: Option<usize>| bytes.map_or(0, |bytes| cost::of_field(self.order, name.len(), bytes));
            self.cost = self.cost + cost(value.map(<[u8]>::len)) - cost(old_bytes);
        }
        self.len() as i64 - before as i64
    }

    /// The length of the value that was there.
    fn put(&mut self, (name, value): Field<'_>) -> Option<usize> {
        let Some(data) = &mut self.hashed else {
            return self.tree.put(self.order, (name, value.unwrap_or_default()), value.is_none());
        };
        let hash = data.hasher.hash(name);
        let (found, old) = data.seek(hash, name).map(|(at, entry)| (at, entry.value())).unzip();
        if self.order == Order::Score && old.map(score) != value.map(score) {
            for (value, removes) in [(old, true), (value, false)] {
                value.and_then(|value| self.tree.put(self.order, (name, score(value)), removes));
            }
        }
        let old_bytes = old.map(<[u8]>::len);
        if let Some(at) = found {
            if value.is_some_and(|value| record::overwrite(data.arena.bytes_mut(at), value, None)) {
                return old_bytes;
            }
            data.remove(hash, at);
            data.compact();
        }
        if let Some(value) = value {
            let at = data.add(Rank::default(), name, Content::string(value, None), None, Form::STRING);
            data.add_to_index(hash, at);
        }
        old_bytes
    }
}
