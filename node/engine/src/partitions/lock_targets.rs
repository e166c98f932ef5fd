//! What a lock covers, and which locks conflict. A lock is exclusive, and applies to one tenant's keys in all databases.

use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec};
use predis_types::{
    Database, Slot, key_slot,
    planted::{self, Bug},
};
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// The keys of one partition that a lock covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockTarget {
    /// All keys that begin with these bytes, whether or not they exist.
    Prefix(Bytes),
    /// All keys of a slot.
    Slot(Slot),
    /// One key, without its database's prefix.
    Key(Slot, Bytes),
}

impl LockTarget {
    /// The target that covers all keys.
    pub const ALL: LockTarget = LockTarget::Prefix(Bytes::new());

    /// Returns the target for a key, which may carry its database's prefix.
    pub fn key(key: &[u8]) -> LockTarget {
        if planted::active(Bug::KeysShareLocks) {
            return LockTarget::Slot(key_slot(key));
        }
        LockTarget::Key(key_slot(key), Bytes::copy_from_slice(Database::split(key).1))
    }

    /// Returns the target for a key that a command names. The patterns of SORT may reach any key of its slot.
    pub fn key_of(spec: &CommandSpec, key: &[u8]) -> LockTarget {
        match spec.id {
            CommandId::Sort | CommandId::SortRo => LockTarget::Slot(key_slot(key)),
            _ => LockTarget::key(key),
        }
    }

    /// Returns the target for all keys that a glob-style pattern can match.
    pub(crate) fn pattern(pattern: &[u8]) -> LockTarget {
        LockTarget::Prefix(pattern.iter().copied().take_while(|byte| !br"*?[\".contains(byte)).collect())
    }

    /// Returns the slot, unless the target spans slots.
    pub fn slot(&self) -> Option<Slot> {
        match self {
            LockTarget::Slot(slot) | LockTarget::Key(slot, _) => Some(*slot),
            LockTarget::Prefix(_) => None,
        }
    }

    /// Returns the whole slot or partition that contains the target.
    #[must_use]
    pub fn widened(&self) -> LockTarget {
        self.slot().map_or(LockTarget::ALL, LockTarget::Slot)
    }

    /// Returns what all keys of the target begin with.
    pub fn prefix(&self) -> &[u8] {
        match self {
            LockTarget::Prefix(bytes) | LockTarget::Key(_, bytes) => bytes,
            LockTarget::Slot(_) => &[],
        }
    }
}

/// The targets of one transaction in one partition.
#[derive(Clone, Debug, Default)]
pub struct LockSet(BTreeSet<LockTarget>);

impl LockSet {
    /// Adds a target.
    pub fn insert(&mut self, target: LockTarget) {
        self.0.insert(target);
    }

    pub(crate) fn remove(&mut self, target: &LockTarget) {
        self.0.remove(target);
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the targets, beginning with the prefixes.
    pub fn iter(&self) -> impl Iterator<Item = &LockTarget> + Clone {
        self.0.iter()
    }

    fn prefixes(&self) -> impl Iterator<Item = &LockTarget> {
        self.iter().take_while(|target| target.slot().is_none())
    }

    /// Iterates over the targets that may cover keys of a slot.
    pub(crate) fn in_slot(&self, slot: Slot) -> impl Iterator<Item = &LockTarget> {
        let keys = self.0.range(LockTarget::Key(slot, Bytes::new())..);
        let keys = keys.take_while(move |key| key.slot() == Some(slot));
        self.prefixes().chain(self.0.get(&LockTarget::Slot(slot))).chain(keys)
    }

    /// Returns true if the set covers all keys of `target`.
    pub fn covers(&self, target: &LockTarget) -> bool {
        self.0.contains(target)
            || self.0.contains(&target.widened())
            || self.prefixes().any(|held| target.prefix().starts_with(held.prefix()))
    }

    /// Returns true if the set may cover any key of `target`.
    pub(crate) fn overlaps(&self, target: &LockTarget) -> bool {
        match target {
            LockTarget::Key(..) => self.covers(target),
            LockTarget::Slot(slot) => self.in_slot(*slot).next().is_some(),
            LockTarget::Prefix(prefix) => {
                let is_within = |held: &LockTarget| {
                    matches!(held, LockTarget::Slot(_)) || held.prefix().starts_with(prefix)
                };
                self.covers(target) || self.iter().any(is_within)
            }
        }
    }
}

/// The keys that an operation accesses.
pub(crate) struct LockScope(pub(crate) SmallVec<LockTarget, 2>);

impl LockScope {
    /// Returns the scope of an operation that accesses no keys, or only keys that it has locked itself.
    pub(crate) fn nothing() -> LockScope {
        LockScope(SmallVec::new())
    }

    pub(crate) fn all() -> LockScope {
        LockScope::of([LockTarget::ALL])
    }

    pub(crate) fn of(targets: impl IntoIterator<Item = LockTarget>) -> LockScope {
        LockScope(targets.into_iter().collect())
    }

    pub(crate) fn of_keys<'k>(keys: impl Iterator<Item = &'k [u8]>) -> LockScope {
        LockScope::of(keys.map(LockTarget::key))
    }

    /// Returns the scope of a script with these declared keys. Unless it can be undone when it meets a lock, it needs their
    /// whole slot.
    pub(crate) fn for_script(self, can_be_undone: bool) -> LockScope {
        if can_be_undone { self } else { LockScope::of(self.0.iter().map(LockTarget::widened)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_overlap_if_they_may_share_a_key() {
        let key = |name: &str| LockTarget::key(name.as_bytes());
        let pattern = |text: &str| LockTarget::pattern(text.as_bytes());
        let in_database_3 = LockTarget::key(&Database::new(3).unwrap().stored(b"{a}1"));
        for (held, wanted, overlaps, covers) in [
            (key("{a}1"), key("{a}12"), false, false),
            (key("{a}1"), in_database_3, true, true),
            (key("{a}1"), key("a").widened(), true, false),
            (key("a").widened(), key("{a}1"), true, true),
            (key("a").widened(), key("b"), false, false),
            (pattern("site1:*"), key("site1:x"), true, true),
            (pattern("site1:*"), key("site"), false, false),
            (pattern("site1:*"), pattern("site[12]:*"), true, false),
            (pattern("site1:*"), pattern("site2:?"), false, false),
            (pattern("site1:*"), key("a").widened(), true, false),
            (pattern("*:x"), key("a").widened(), true, true),
        ] {
            let set = |target: &LockTarget| LockSet([target.clone()].into());
            assert_eq!(set(&held).overlaps(&wanted), overlaps, "{held:?} {wanted:?}");
            assert_eq!(set(&wanted).overlaps(&held), overlaps, "{wanted:?} {held:?}");
            assert_eq!(set(&held).covers(&wanted), covers, "{held:?} {wanted:?}");
        }
    }
}
