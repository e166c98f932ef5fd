//! The fields of a large ordered collection, which are found by their sort key or by their rank.
//!
//! ```text
//!   | first leaf | a B+ tree of the leaves in between | last leaf |
//! ```
//! Queues and logs are used at their ends, so the two outer leaves are stored outside the B+ tree. A push or a pop then
//! neither searches nor updates an inner node, however long the collection is. The B+ tree changes only when an outer leaf
//! overflows or becomes empty. Each leaf has one owner, so there is no cached reference that could become stale.

use std::mem;

use super::draft::Draft;
use super::leaf::Leaf;
use super::node::{End, LeafEdit, Node};
use super::order::{Order, Pair, Target};

/// A sequence of leaves. A single leaf is `first`, and `middle` is empty unless there are at least three.
#[derive(Clone, Default)]
pub(super) struct Tree {
    first: Node,
    middle: Node,
    last: Node,
}

impl Tree {
    /// Creates a tree from the fields of a small collection.
    pub(super) fn from_leaf(leaf: Leaf<'_>, order: Order) -> Tree {
        Tree { first: Node::from_leaf(leaf.0[..leaf.size_bytes()].to_vec(), order), ..Tree::default() }
    }

    /// Creates a tree with full leaves from fields that are in `order`, with each name once.
    pub(super) fn from_sorted(mut pairs: &[Pair<'_>], order: Order) -> Tree {
        let mut tree = Tree::default();
        while !pairs.is_empty() {
            let leaf = Node::take_leaf(&mut pairs, order);
            if tree.first.is_empty() {
                tree.first = leaf;
            } else {
                tree.add_split(if tree.last.is_empty() { End::Front } else { End::Back }, leaf);
            }
        }
        tree
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.first.len() + self.middle.len() + self.last.len()
    }

    /// Returns the leaf in which `target` belongs, and the number of fields before that leaf.
    pub(super) fn leaf_of(&self, target: &Target<'_>) -> (Leaf<'_>, usize) {
        self.find_leaf(|node| node.starts_by(target))
    }

    /// Returns the leaf in which `is_before` stops being true, and the number of fields before that leaf.
    pub(super) fn leaf_where(&self, is_before: &dyn Fn(Pair<'_>) -> bool) -> (Leaf<'_>, usize) {
        self.find_leaf(|node| is_before(node.first_field()))
    }

    #[inline]
    fn find_leaf(&self, is_reached: impl Fn(&Node) -> bool) -> (Leaf<'_>, usize) {
        let (part, fields_before) = if !self.last.is_empty() && is_reached(&self.last) {
            (&self.last, self.first.len() + self.middle.len())
        } else if !self.middle.is_empty() && is_reached(&self.middle) {
            (&self.middle, self.first.len())
        } else {
            (&self.first, 0)
        };
        let (leaf, before_in_part) = part.find_leaf(is_reached);
        (leaf, fields_before + before_in_part)
    }

    /// Returns the leaf that holds the field of this rank, and the field's rank in that leaf.
    #[inline]
    pub(super) fn leaf_at(&self, rank: usize) -> (Leaf<'_>, usize) {
        let Some(rank) = rank.checked_sub(self.first.len()) else { return self.first.leaf_at(rank) };
        match rank.checked_sub(self.middle.len()) {
            Some(rank) => self.last.leaf_at(rank),
            None => self.middle.leaf_at(rank),
        }
    }

    /// Returns the value of the field with this name, whatever the order. It visits every leaf.
    pub(super) fn search_all(&self, name: &[u8]) -> Option<&[u8]> {
        let mut rank = 0;
        while rank < self.len() {
            let (leaf, _) = self.leaf_at(rank);
            if let Some((_, value)) = leaf.find(name) {
                return Some(value);
            }
            rank += leaf.len();
        }
        None
    }

    /// Sets a field. Returns the length of the value that it replaces.
    pub(super) fn insert(&mut self, field: &Target<'_>) -> Option<usize> {
        let (name, value) = field.pair;
        let mut old_bytes = None;
        self.edit(field, &mut |draft| {
            let (rank, old) = draft.leaf().place_of(field);
            old_bytes = old.map(<[u8]>::len);
            draft.put(rank, old_bytes, name, Some(value));
            LeafEdit { rank, has_shrunk: Some(value.len()) < old_bytes }
        });
        old_bytes
    }

    /// Removes a field, and returns the length of its value. The fields after it in its leaf are removed with it for as long
    /// as `also_removes` accepts them, so that a range is removed with one search and one move per leaf.
    pub(super) fn remove(
        &mut self,
        field: &Target<'_>,
        mut also_removes: impl FnMut(Pair<'_>) -> bool,
    ) -> Option<usize> {
        let mut old_bytes = None;
        self.edit(field, &mut |draft| {
            let leaf = draft.leaf();
            let (rank, old) = leaf.place_of(field);
            old_bytes = old.map(<[u8]>::len);
            if old_bytes.is_some() {
                let following = leaf.pairs().behind(rank + 1).take_while(|next| also_removes(*next)).count();
                draft.remove(rank..rank + 1 + following);
            }
            LeafEdit { rank, has_shrunk: old_bytes.is_some() }
        });
        old_bytes
    }

    /// Edits the leaf in which `target` belongs.
    #[inline]
    fn edit(&mut self, target: &Target<'_>, edit: &mut impl FnMut(&mut Draft<'_>) -> LeafEdit) {
        let (end, leaf) = if !self.last.is_empty() && self.last.starts_by(target) {
            (End::Back, &mut self.last)
        } else if !self.middle.is_empty() && self.middle.starts_by(target) {
            return self.middle.edit(target, edit);
        } else {
            (End::Front, &mut self.first)
        };
        match leaf.edit_leaf(target.order, edit) {
            Some(right) => self.add_split(end, right),
            None if leaf.is_empty() => self.replace_empty(end),
            None => {}
        }
    }

    /// Adds the leaf that was split off the end of an outer leaf.
    #[inline(never)]
    fn add_split(&mut self, end: End, right: Node) {
        match end {
            End::Front if self.last.is_empty() => self.last = right,
            End::Front => self.middle.push(End::Front, right),
            End::Back => self.middle.push(End::Back, mem::replace(&mut self.last, right)),
        }
    }

    /// Replaces an outer leaf that has become empty with its neighbour.
    #[inline(never)]
    fn replace_empty(&mut self, end: End) {
        match end {
            End::Front if self.middle.is_empty() => self.first = mem::take(&mut self.last),
            End::Front => self.first = self.middle.pop(End::Front),
            End::Back => self.last = self.middle.pop(End::Back),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use predis_types::{Rng, SplitMix64};

    /// Fields by name.
    type Model = BTreeMap<Vec<u8>, Vec<u8>>;

    /// Checks the structure and compares every field with the model. Returns the height of the B+ tree.
    fn verify(tree: &Tree, model: &Model) -> usize {
        assert_eq!([tree.first.verify(Order::Name), tree.last.verify(Order::Name)], [0, 0]);
        assert!(tree.middle.is_empty() || !tree.last.is_empty());
        assert!(tree.last.is_empty() || !tree.first.is_empty());
        for (rank, (name, value)) in model.iter().enumerate() {
            let (leaf, rank_in_leaf) = tree.leaf_at(rank);
            assert_eq!(leaf.at(rank_in_leaf), Some((&name[..], &value[..])));
            assert_eq!(tree.leaf_of(&Target::new(Order::Name, (name, &[]))).1, rank - rank_in_leaf);
            assert_eq!(tree.leaf_where(&|(known, _)| known <= &name[..]).1, rank - rank_in_leaf);
        }
        tree.middle.verify(Order::Name)
    }

    /// Removes `name` and up to `more` of the fields after it.
    fn remove(tree: &mut Tree, model: &mut Model, name: &[u8], mut more: u64) {
        let expected = model.remove(name).map(|value| value.len());
        let removed = tree.remove(&Target::new(Order::Name, (name, &[])), |(next, value)| {
            let removes = more > 0;
            if removes {
                more -= 1;
                assert_eq!(model.remove(next).as_deref(), Some(value));
            }
            removes
        });
        assert_eq!(removed, expected);
    }

    #[test]
    fn a_tree_of_sorted_fields_has_them_all() {
        for (count, value_bytes) in [(0, 0), (1, 3_000), (129, 0), (500, 20), (300, 700)] {
            let model: Model =
                (0..count).map(|at: u32| (at.to_be_bytes().into(), vec![7; value_bytes])).collect();
            let pairs: Vec<Pair<'_>> = model.iter().map(|(name, value)| (&name[..], &value[..])).collect();
            let tree = Tree::from_sorted(&pairs, Order::Name);
            assert_eq!(tree.len(), model.len());
            verify(&tree, &model);
        }
    }

    #[test]
    fn a_tree_agrees_with_a_map_at_its_ends_and_in_between() {
        const GROWING_STEPS: i64 = 12_000;
        let mut greatest_height = 0;
        for seed in 0..12 {
            let mut rng = SplitMix64::new(seed);
            let mut tree = Tree::default();
            let mut model = Model::new();
            // With the longer padding all prefixes are equal. Large values make small leaves and a high tree.
            let padding = vec![7; [0, 5, 8][seed as usize % 3]];
            let max_value_bytes = [1, 9, 700, 3_000][seed as usize % 4];
            for step in 0.. {
                let is_growing = step < GROWING_STEPS;
                if !is_growing && model.is_empty() {
                    break;
                }
                let place = rng.below(3);
                let offset = [-step, step, rng.below(2 * step as u64 + 1) as i64 - step][place as usize];
                let name = [&padding[..], &((offset + (1 << 20)) as u32).to_be_bytes()].concat();
                if rng.below(8) < if is_growing { 7 } else { 1 } {
                    let value = vec![step as u8; rng.below(max_value_bytes) as usize];
                    let replaced = tree.insert(&Target::new(Order::Name, (&name, &value)));
                    assert_eq!(replaced, model.insert(name, value).map(|old| old.len()));
                } else {
                    let outermost = [model.keys().next(), model.keys().next_back(), None][place as usize];
                    let name = outermost.cloned().unwrap_or(name);
                    remove(&mut tree, &mut model, &name, rng.below(4));
                }
                assert_eq!(tree.len(), model.len(), "seed {seed}, step {step}");
                if step % 1_000 == 0 || model.len() < 20 {
                    greatest_height = greatest_height.max(verify(&tree, &model));
                }
            }
        }
        assert!(greatest_height >= 3);
    }
}
