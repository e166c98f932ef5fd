//! [`IndexDefinitions`]: the search indexes and aliases of one tenant.

use crate::index_alias;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The number of changes that are remembered. A reader that has missed more compares all definitions.
const RECENT_CHANGES: usize = 128;

/// The arguments of FT.CREATE that follow each index's name, or the definition of an [alias](index_alias), by name.
///
/// A tenant may have thousands, and every version of the cluster metadata has a copy. Copies therefore share their structure, so
/// that a change takes logarithmic time. The encoding is that of a map.
#[derive(Clone, Debug, Default)]
pub struct IndexDefinitions {
    by_name: RedBlackTreeMapSync<Arc<str>, Arc<[String]>>,
    /// The target and the name of each alias.
    aliases: RedBlackTreeSetSync<(Arc<str>, Arc<str>)>,
    size_bytes: usize,
    /// The names that were changed last, oldest first. Each has an allocation of its own, whose address identifies the change.
    recent: VecDeque<Arc<str>>,
}

impl IndexDefinitions {
    /// Returns the size of a definition, with the quotes and the comma of each argument.
    pub fn definition_bytes(definition: &[String]) -> usize {
        definition.iter().map(|arg| arg.len() + 3).sum()
    }

    /// Returns the number of indexes and aliases.
    pub fn len(&self) -> usize {
        self.by_name.size()
    }

    /// Returns true if there is no index and no alias.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns the size of all names and [definitions](Self::definition_bytes).
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Returns the part of [`size_bytes`](Self::size_bytes) that belongs to one name.
    pub fn entry_bytes(&self, name: &str) -> usize {
        self.get(name).map_or(0, |definition| name.len() + Self::definition_bytes(definition))
    }

    /// Returns the definition of an index or an alias.
    pub fn get(&self, name: &str) -> Option<&Arc<[String]>> {
        self.by_name.get(name)
    }

    /// Returns the name of the index that an alias stands for, or else `name` itself.
    pub fn resolve<'a>(&'a self, name: &'a str) -> &'a str {
        self.get(name).and_then(|definition| index_alias::target(definition)).unwrap_or(name)
    }

    /// Iterates over the names and their definitions, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.by_name.iter().map(|(name, definition)| (&**name, &**definition))
    }

    /// Returns the names of the aliases that stand for an index, in order.
    pub fn aliases_of(&self, index: &str) -> Vec<Arc<str>> {
        let from_index = self.aliases.range((Arc::from(index), Arc::from(""))..);
        from_index.take_while(|(target, _)| **target == *index).map(|(_, alias)| alias.clone()).collect()
    }

    /// Gives a name a definition, in place of any that it has.
    pub fn insert(&mut self, name: &str, definition: &[String]) {
        self.remove_entry(name);
        if let Some(target) = index_alias::target(definition) {
            self.aliases.insert_mut((target.into(), name.into()));
        }
        self.by_name.insert_mut(name.into(), definition.into());
        self.size_bytes += self.entry_bytes(name);
        self.record_change(name);
    }

    /// Removes an alias, or an index together with its aliases.
    pub fn remove(&mut self, name: &str) {
        for removed in self.aliases_of(name).iter().map(Arc::as_ref).chain([name]) {
            self.remove_entry(removed);
            self.record_change(removed);
        }
    }

    fn remove_entry(&mut self, name: &str) {
        if let Some(target) = self.by_name.get(name).and_then(|definition| index_alias::target(definition)) {
            self.aliases.remove_mut(&(Arc::from(target), Arc::from(name)));
        }
        self.size_bytes -= self.entry_bytes(name);
        self.by_name.remove_mut(name);
    }

    fn record_change(&mut self, name: &str) {
        if self.recent.len() == RECENT_CHANGES {
            self.recent.pop_front();
        }
        self.recent.push_back(name.into());
    }

    /// Returns the names whose definitions differ from those in `earlier`. If that is a recent copy of these definitions, only the
    /// names that were changed since are compared.
    pub fn changed_since(&self, earlier: &IndexDefinitions) -> BTreeSet<Arc<str>> {
        let differs = |name: &&Arc<str>| self.get(name) != earlier.get(name);
        let is_last_of_earlier = |change| earlier.recent.back().is_some_and(|last| Arc::ptr_eq(last, change));
        match self.recent.iter().rposition(is_last_of_earlier) {
            Some(last) => self.recent.range(last + 1..).filter(differs).cloned().collect(),
            None => self.by_name.keys().chain(earlier.by_name.keys()).filter(differs).cloned().collect(),
        }
    }
}

impl PartialEq for IndexDefinitions {
    fn eq(&self, other: &IndexDefinitions) -> bool {
        self.by_name == other.by_name
    }
}

impl Eq for IndexDefinitions {}

impl FromIterator<(String, Vec<String>)> for IndexDefinitions {
    fn from_iter<I: IntoIterator<Item = (String, Vec<String>)>>(entries: I) -> IndexDefinitions {
        let mut definitions = IndexDefinitions::default();
        for (name, definition) in entries {
            definitions.insert(&name, &definition);
        }
        definitions
    }
}

impl Serialize for IndexDefinitions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for IndexDefinitions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<IndexDefinitions, D::Error> {
        Ok(BTreeMap::<String, Vec<String>>::deserialize(deserializer)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Rng, SplitMix64};

    type Model = BTreeMap<String, Vec<String>>;

    fn change_randomly(rng: &mut SplitMix64, definitions: &mut IndexDefinitions, model: &mut Model) {
        let name = format!("index{}", rng.next_u64() % 40);
        let other = format!("index{}", rng.next_u64() % 12);
        let definition = match rng.next_u64() % 3 {
            0 => {
                definitions.remove(&name);
                model.retain(|other, words| *other != name && index_alias::target(words) != Some(&name));
                return;
            }
            1 => index_alias::definition(&other),
            _ => vec!["SCHEMA".to_owned(), other, "TAG".to_owned()],
        };
        definitions.insert(&name, &definition);
        model.insert(name, definition);
    }

    #[test]
    fn sizes_and_aliases_follow_the_changes() {
        let mut rng = SplitMix64::new(1);
        let (mut definitions, mut model) = <(IndexDefinitions, Model)>::default();
        for _ in 0..1000 {
            change_randomly(&mut rng, &mut definitions, &mut model);
            assert!(definitions.iter().eq(model.iter().map(|(name, words)| (&name[..], &words[..]))));
            let sizes =
                model.iter().map(|(name, words)| name.len() + IndexDefinitions::definition_bytes(words));
            assert_eq!(definitions.size_bytes(), sizes.sum::<usize>());
            let aliases = model.iter().filter(|(_, words)| index_alias::target(words) == Some("index1"));
            let expected: Vec<Arc<str>> = aliases.map(|(name, _)| name[..].into()).collect();
            assert_eq!(definitions.aliases_of("index1"), expected);
        }
    }

    #[test]
    fn the_differences_are_found_between_any_two_copies() {
        let mut rng = SplitMix64::new(2);
        let mut copies = vec![<(IndexDefinitions, Model)>::default()];
        // Each copy descends from a random earlier one, by few changes or by more than are remembered.
        for changes in [0, 1, 2, 5, RECENT_CHANGES - 1, RECENT_CHANGES, RECENT_CHANGES + 1].repeat(6) {
            let (mut definitions, mut model) = copies[rng.next_u64() as usize % copies.len()].clone();
            (0..changes).for_each(|_| change_randomly(&mut rng, &mut definitions, &mut model));
            copies.push((definitions, model));
        }
        for (later, later_model) in &copies {
            for (earlier, earlier_model) in &copies {
                let names = later_model.keys().chain(earlier_model.keys());
                let differing = names.filter(|name| later_model.get(*name) != earlier_model.get(*name));
                assert_eq!(later.changed_since(earlier), differing.map(|name| name[..].into()).collect());
            }
        }
    }
}
