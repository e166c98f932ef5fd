//! A large collection. Its fields lie as the keys of a partition do, so it grows and shrinks in small steps, and is scanned in hash
//! order. Does not know whose it is.

use predis_policy::Rank;
use predis_types::packed::Field;

use super::Pair;
use crate::arena::Place;
use crate::cost::{self, Cost, INLINE_BYTES};
use crate::data::{Content, Data};
use crate::hashing::KeyHasher;
use crate::record::{self, Form};

/// The fields.
pub(crate) struct Table {
    pub(super) data: Data,
    cost: u64,
}

impl Table {
    pub(super) fn new(hasher: KeyHasher) -> Table {
        Table { data: Data::new(hasher, (Cost::Memory, false)), cost: 0 }
    }

    /// What the fields take of a budget: more than they take packed.
    pub(crate) fn cost(&self) -> u64 {
        self.cost
    }

    /// Whether it has shrunk so far that it is to be packed again: well below where it became a table.
    pub(crate) fn is_small(&self) -> bool {
        self.data.index.len() <= super::PACKED_FIELDS * 3 / 4 && self.cost <= INLINE_BYTES as u64 * 7 / 8
    }

    pub(super) fn pair(&self, at: Place) -> Pair<'_> {
        let entry = self.data.entry(at);
        (entry.key(), entry.value())
    }

    /// Sets or removes a field.
    pub(crate) fn put(&mut self, (name, value): Field<'_>) {
        let hash = self.data.hasher.hash(name);
        if let Some(at) = self.data.find(hash, name) {
            if value.is_some_and(|value| record::overwrite(self.data.arena.bytes_mut(at), value, None)) {
                return;
            }
            self.cost -= cost::of_field(name.len(), self.pair(at).1.len());
            self.data.remove(hash, at);
            self.data.compact();
        }
        if let Some(value) = value {
            self.cost += cost::of_field(name.len(), value.len());
            let at = self.data.add(Rank::default(), name, Content::string(value, None), None, Form::STRING);
            self.data.enter(hash, at);
        }
    }
}
