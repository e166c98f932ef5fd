//! The nodes of a [tree](super::tree): a B+ tree in which each node counts the fields below it.
//!
//! There are no separator keys. A node is identified by its first field, whose [prefix](Order::prefix) it caches, so a search
//! reads a leaf on its way only if the prefixes are equal. Only a root can be empty.

use std::mem;

use super::LEAF_FIELDS;
use super::draft::Draft;
use super::leaf::{Leaf, written};
use super::order::{Order, Pair, Target};
use crate::machine::{LINE_BYTES, prefetch};

/// A leaf is split beyond this size, unless it has only one field. Allocators have a size class for it.
const LEAF_BYTES: usize = 2048;

const MAX_CHILDREN: usize = 32;

/// A node with everything below it.
#[derive(Clone)]
pub(super) struct Node {
    len: usize,
    /// The prefix of the first field. It is meaningless in an empty node.
    prefix: u64,
    body: Body,
}

#[derive(Clone)]
enum Body {
    Leaf(Box<[u8]>),
    Inner(Vec<Node>),
}

/// One end of a sequence of leaves.
#[derive(Clone, Copy)]
pub(super) enum End {
    Front,
    Back,
}

/// What an edit did to a leaf.
pub(super) struct LeafEdit {
    /// The rank in the leaf of the first field that was set or removed.
    pub(super) rank: usize,
    pub(super) has_shrunk: bool,
}

impl Default for Node {
    fn default() -> Node {
        Node { len: 0, prefix: 0, body: Body::Leaf(Box::default()) }
    }
}

impl Node {
    /// Creates a node from the bytes of a leaf. One that is too large is split when it is next edited.
    pub(super) fn from_leaf(bytes: Vec<u8>, order: Order) -> Node {
        let leaf = Leaf(&bytes);
        let prefix = order.prefix(leaf.at(0).unwrap_or_default());
        Node { len: leaf.len(), prefix, body: Body::Leaf(bytes.into()) }
    }

    /// Creates a leaf from as many of the first fields as fit, and removes them from `pairs`. They must be in `order`.
    pub(super) fn take_leaf(pairs: &mut &[Pair<'_>], order: Order) -> Node {
        // A leaf has a short head, and at most two bytes for each length.
        let mut size_bytes = 8;
        let fits = |(name, value): &&Pair<'_>| {
            size_bytes += name.len() + value.len() + 4;
            size_bytes <= LEAF_BYTES
        };
        let count = pairs.iter().take(LEAF_FIELDS).take_while(fits).count().max(1);
        let (taken, rest) = pairs.split_at(count);
        *pairs = rest;
        Node::from_leaf(written(taken.iter().copied()), order)
    }

    fn from_children(children: Vec<Node>) -> Node {
        let len = children.iter().map(Node::len).sum();
        Node { len, prefix: children[0].prefix, body: Body::Inner(children) }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn first_field(&self) -> Pair<'_> {
        self.leaf_at(0).0.at(0).unwrap_or_default()
    }

    /// Returns true if the first field is `target` or comes before it.
    #[inline(always)]
    pub(super) fn starts_by(&self, target: &Target<'_>) -> bool {
        if self.prefix == target.prefix { self.starts_by_tied(target) } else { self.prefix < target.prefix }
    }

    #[inline(never)]
    fn starts_by_tied(&self, target: &Target<'_>) -> bool {
        target.position_of(self.first_field()).is_le()
    }

    /// Returns the last leaf that `is_reached`, or else the first leaf, and the number of fields before it.
    #[inline]
    pub(super) fn find_leaf(&self, is_reached: impl Fn(&Node) -> bool) -> (Leaf<'_>, usize) {
        let mut node = self;
        let mut fields_before = 0;
        loop {
            match &node.body {
                Body::Leaf(bytes) => return (Leaf(bytes), fields_before),
                Body::Inner(children) => {
                    let index = find_child(children, &is_reached);
                    fields_before += children[..index].iter().map(Node::len).sum::<usize>();
                    node = &children[index];
                }
            }
        }
    }

    /// Returns the leaf that holds the field of this rank, and the field's rank in that leaf.
    #[inline]
    pub(super) fn leaf_at(&self, mut rank: usize) -> (Leaf<'_>, usize) {
        let mut node = self;
        loop {
            match &node.body {
                Body::Leaf(bytes) => return (Leaf(bytes), rank),
                Body::Inner(children) => {
                    let mut holds_rank =
                        |child: &&Node| rank.checked_sub(child.len).map(|rest| rank = rest).is_none();
                    let Some(child) = children.iter().find(&mut holds_rank) else { return (Leaf(&[]), 0) };
                    node = child;
                }
            }
        }
    }

    /// Edits a node that is a leaf. If the leaf overflows, returns the fields that were split off its end.
    #[inline]
    pub(super) fn edit_leaf(
        &mut self,
        order: Order,
        edit: &mut impl FnMut(&mut Draft<'_>) -> LeafEdit,
    ) -> Option<Node> {
        let Body::Leaf(bytes) = &mut self.body else { unreachable!("only leaves are edited") };
        let mut draft = Draft::new(bytes, LEAF_BYTES);
        let LeafEdit { rank, has_shrunk } = edit(&mut draft);
        let leaf = draft.leaf();
        let len = leaf.len();
        if len > 1 && draft.exceeds(LEAF_FIELDS) {
            // A leaf that grows at one end leaves full leaves behind.
            let grows_at_end = len > self.len && (rank == 0 || rank + 1 == len);
            let kept = if grows_at_end { rank.max(1) } else { len / 2 };
            let right = Node::from_leaf(leaf.copy(kept..len), order);
            *self = Node::from_leaf(leaf.copy(0..kept), order);
            return Some(right);
        }
        self.len = len;
        if rank == 0 {
            self.prefix = order.prefix(leaf.at(0).unwrap_or_default());
        }
        if let Some(moved) = draft.finish(has_shrunk) {
            *bytes = moved.into();
        }
        None
    }

    /// Edits the leaf below this root in which `target` belongs.
    pub(super) fn edit(&mut self, target: &Target<'_>, edit: &mut impl FnMut(&mut Draft<'_>) -> LeafEdit) {
        let choose = |children: &[Node]| find_child(children, |child| child.starts_by(target));
        self.update_root(&choose, &mut |leaf| {
            // A binary search would wait for one cache line after another, and the edit moves most of them anyway.
            if let Body::Leaf(bytes) = &leaf.body {
                bytes[..bytes.len().min(LEAF_BYTES)].chunks(LINE_BYTES).for_each(|line| prefetch(&line[0]));
            }
            leaf.edit_leaf(target.order, edit)
        });
    }

    /// Adds a leaf, which must not be empty, before or after all leaves of this root.
    pub(super) fn push(&mut self, end: End, leaf: Node) {
        if self.is_empty() {
            *self = leaf;
            return;
        }
        let mut leaf = Some(leaf);
        self.update_root(&|children| end.index(children), &mut |outermost| match end {
            End::Front => leaf.take().map(|leaf| mem::replace(outermost, leaf)),
            End::Back => leaf.take(),
        });
    }

    /// Removes and returns the first or last leaf of this root. The leaf is empty if the root is.
    pub(super) fn pop(&mut self, end: End) -> Node {
        let mut leaf = Node::default();
        self.update_root(&|children| end.index(children), &mut |outermost| {
            mem::swap(outermost, &mut leaf);
            None
        });
        leaf
    }

    /// Calls [`Node::update`] on a root, which gains or loses a level if necessary.
    fn update_root(
        &mut self,
        choose: &impl Fn(&[Node]) -> usize,
        change: &mut impl FnMut(&mut Node) -> Option<Node>,
    ) {
        if let Some(right) = self.update(choose, change) {
            *self = Node::from_children(vec![mem::take(self), right]);
        }
        while let Body::Inner(children) = &mut self.body
            && children.len() < 2
        {
            *self = children.pop().unwrap_or_default();
        }
    }

    /// Descends to a leaf through the children that `choose` selects, calls `change` on it, and repairs the nodes on the way
    /// back. `change` may empty the leaf or return a new right sibling for it. Returns this node's new right sibling, if any.
    fn update(
        &mut self,
        choose: &impl Fn(&[Node]) -> usize,
        change: &mut impl FnMut(&mut Node) -> Option<Node>,
    ) -> Option<Node> {
        let Body::Inner(children) = &mut self.body else { return change(self) };
        let index = choose(children);
        let old_len = children[index].len;
        let sibling = children[index].update(choose, change);
        let new_len = children[index].len;
        self.len = self.len - old_len + new_len;
        if let Some(sibling) = sibling {
            self.len += sibling.len;
            children.reserve_exact(1);
            children.insert(index + 1, sibling);
            merge(children, index + 1);
            merge(children, index);
        } else if new_len == 0 {
            children.remove(index);
        } else if new_len < old_len {
            merge(children, index);
            merge(children, index.saturating_sub(1));
        }
        self.prefix = children.first().map_or(0, |first| first.prefix);
        if children.len() <= MAX_CHILDREN {
            return None;
        }
        let right = Node::from_children(children.split_off(MAX_CHILDREN / 2));
        children.shrink_to_fit();
        self.len -= right.len;
        Some(right)
    }

    /// Checks every cached count and prefix, and returns the node's height.
    #[cfg(test)]
    pub(super) fn verify(&self, order: Order) -> usize {
        assert!(self.is_empty() || self.prefix == order.prefix(self.first_field()), "a stale prefix");
        match &self.body {
            Body::Leaf(bytes) => {
                assert_eq!(self.len, Leaf(bytes).len());
                0
            }
            Body::Inner(children) => {
                assert_eq!(self.len, children.iter().map(Node::len).sum::<usize>());
                assert!(children.len() <= MAX_CHILDREN && !children.iter().any(Node::is_empty));
                let height = children[0].verify(order);
                assert!(children[1..].iter().all(|child| child.verify(order) == height));
                height + 1
            }
        }
    }
}

impl End {
    fn index(self, children: &[Node]) -> usize {
        match self {
            End::Front => 0,
            End::Back => children.len() - 1,
        }
    }
}

/// Returns the index of the last child that `is_reached`, or 0.
#[inline(always)]
fn find_child(children: &[Node], is_reached: impl Fn(&Node) -> bool) -> usize {
    children[1..].partition_point(is_reached)
}

/// Merges the child at `index` with the next one, if the result still has room to grow.
#[inline(always)]
fn merge(children: &mut Vec<Node>, index: usize) {
    let [left, right, ..] = &mut children[index..] else { return };
    let len = left.len + right.len;
    match (&mut left.body, &mut right.body) {
        (Body::Leaf(left), Body::Leaf(right))
            if len <= LEAF_FIELDS * 3 / 4 && left.len() + right.len() <= LEAF_BYTES * 3 / 4 =>
        {
            *left = concatenate(Leaf(left), Leaf(right));
        }
        (Body::Inner(left), Body::Inner(right)) if left.len() + right.len() <= MAX_CHILDREN * 3 / 4 => {
            left.append(right)
        }
        _ => return,
    }
    left.len = len;
    children.remove(index + 1);
}

#[inline(never)]
fn concatenate(left: Leaf<'_>, right: Leaf<'_>) -> Box<[u8]> {
    written(left.pairs().chain(right.pairs())).into()
}
