//! Fields in order, found by what they are or by their rank: a B+ tree whose nodes count what is below them.
//!
//! There are no separators: a child is known by its first field. No node but the root is empty.

use std::mem;

use super::LEAF_FIELDS;
use super::draft::Draft;
use super::leaf::{Leaf, written};
use super::order::{Order, Pair};

/// A leaf is split beyond this, unless it has one field alone. Allocators have this size.
const LEAF_BYTES: usize = 2048;

const CHILDREN: usize = 32;

/// A node with all that is below it.
pub(super) struct Tree {
    len: usize,
    body: Body,
}

enum Body {
    Leaf(Box<[u8]>),
    Inner(Vec<Tree>),
}

/// A field that is to be set or removed, and what comes of that.
struct Change<'a> {
    order: Order,
    pair: Pair<'a>,
    removes: bool,
    /// The length of the value that was there.
    old_bytes: Option<usize>,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree { len: 0, body: Body::Leaf(Box::default()) }
    }
}

impl From<Leaf<'_>> for Tree {
    /// One that is too large is split when it is changed.
    fn from(leaf: Leaf<'_>) -> Tree {
        Tree { len: leaf.len(), body: Body::Leaf(leaf.0[..leaf.size_bytes()].into()) }
    }
}

/// The child in which fields stop being before something.
#[inline]
fn child_of(children: &[Tree], is_before: impl Fn(Pair<'_>) -> bool) -> usize {
    // Queues and logs are used at their ends.
    match children {
        [.., last] if is_before(last.first()) => children.len() - 1,
        [_, second, rest @ ..] if is_before(second.first()) => {
            1 + rest.partition_point(|child| is_before(child.first()))
        }
        _ => 0,
    }
}

impl Tree {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    fn of(children: Vec<Tree>) -> Tree {
        Tree { len: children.iter().map(Tree::len).sum(), body: Body::Inner(children) }
    }

    fn first(&self) -> Pair<'_> {
        match &self.body {
            Body::Leaf(leaf) => Leaf(leaf).at(0).unwrap_or_default(),
            Body::Inner(children) => children[0].first(),
        }
    }

    /// The leaf in which fields stop being before something, and how many fields come before that leaf.
    pub(super) fn leaf_of(&self, is_before: &dyn Fn(Pair<'_>) -> bool) -> (Leaf<'_>, usize) {
        match &self.body {
            Body::Leaf(leaf) => (Leaf(leaf), 0),
            Body::Inner(children) => {
                let at = child_of(children, is_before);
                let (leaf, before) = children[at].leaf_of(is_before);
                (leaf, before + children[..at].iter().map(Tree::len).sum::<usize>())
            }
        }
    }

    /// The leaf with the field of this rank, and how many come before it there.
    pub(super) fn leaf_at(&self, mut rank: usize) -> (Leaf<'_>, usize) {
        match &self.body {
            Body::Leaf(leaf) => (Leaf(leaf), rank),
            Body::Inner(children) => {
                let child = children
                    .iter()
                    .find(|child| rank.checked_sub(child.len).map(|less| rank = less).is_none());
                child.map_or((Leaf(&[]), 0), |child| child.leaf_at(rank))
            }
        }
    }

    /// Sets or removes a field; the length of the value that was there.
    pub(super) fn put(&mut self, order: Order, pair: Pair<'_>, removes: bool) -> Option<usize> {
        let mut change = Change { order, pair, removes, old_bytes: None };
        if let Some(right) = self.change(&mut change) {
            *self = Tree::of(vec![mem::take(self), right]);
        }
        while let Body::Inner(children) = &mut self.body
            && children.len() < 2
        {
            *self = children.pop().unwrap_or_default();
        }
        change.old_bytes
    }

    /// Carries a change out; what was split off to the right.
    fn change(&mut self, change: &mut Change<'_>) -> Option<Tree> {
        let right = match &mut self.body {
            Body::Leaf(leaf) => change_leaf(leaf, change),
            Body::Inner(children) => {
                let at = child_of(children, |known| change.order.compare(known, change.pair).is_le());
                if let Some(right) = children[at].change(change) {
                    children.reserve_exact(1);
                    children.insert(at + 1, right);
                    join(children, at + 1);
                } else if children[at].len == 0 {
                    children.remove(at);
                } else if change.removes {
                    join(children, at);
                    join(children, at.saturating_sub(1));
                }
                (children.len() > CHILDREN).then(|| {
                    let right = children.split_off(CHILDREN / 2);
                    children.shrink_to_fit();
                    Tree::of(right)
                })
            }
        };
        self.len = change.applied_to(self.len) - right.as_ref().map_or(0, Tree::len);
        right
    }
}

impl Change<'_> {
    fn applied_to(&self, len: usize) -> usize {
        len + usize::from(!self.removes) - usize::from(self.old_bytes.is_some())
    }
}

fn change_leaf(bytes: &mut Box<[u8]>, change: &mut Change<'_>) -> Option<Tree> {
    let &mut Change { order, pair, removes, .. } = change;
    let (rank, old) = Leaf(bytes).place_of(|known| order.compare(known, pair));
    change.old_bytes = old.map(<[u8]>::len);
    let (mut draft, value) = (Draft::new(bytes, LEAF_BYTES), (!removes).then_some(pair.1));
    draft.put(rank, change.old_bytes, pair.0, value);
    let (leaf, len) = (draft.leaf(), draft.leaf().len());
    if len < 2 || !draft.exceeds(LEAF_FIELDS) {
        if let Some(anew) = draft.finish(value.map(<[u8]>::len) < change.old_bytes) {
            *bytes = anew.into();
        }
        return None;
    }
    // What grows at one end leaves full leaves behind.
    let kept = if !removes && (rank == 0 || rank + 1 == len) { rank.max(1) } else { len / 2 };
    let right = written(leaf.pairs().behind(kept));
    *bytes = written(leaf.pairs().take(kept)).into();
    Some(Tree { len: len - kept, body: Body::Leaf(right.into()) })
}

/// Makes one of a child and the next, if that leaves room.
fn join(children: &mut Vec<Tree>, at: usize) {
    let [left, right, ..] = &mut children[at..] else { return };
    let len = left.len + right.len;
    match (&mut left.body, &mut right.body) {
        (Body::Leaf(left), Body::Leaf(right))
            if len <= LEAF_FIELDS * 3 / 4 && left.len() + right.len() <= LEAF_BYTES * 3 / 4 =>
        {
            *left = written(Leaf(left).pairs().chain(Leaf(right).pairs())).into();
        }
        (Body::Inner(left), Body::Inner(right)) if left.len() + right.len() <= CHILDREN * 3 / 4 => {
            left.append(right)
        }
        _ => return,
    }
    left.len = len;
    children.remove(at + 1);
}
