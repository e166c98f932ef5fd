//! Remembers what has been seen of the recently used keys, and fills in what has not from similar keys.
//!
//! A key that is cached throughout a recording is never written in it. It borrows the size, the TTL and the cost of the last written
//! key with the same pattern. Unlike a mean, that keeps the differences between keys, on which the choice of a victim depends.

use std::collections::HashMap;

use predis_policy::{MissCost, write_pattern};

/// The number of keys in one of the two generations. A table of 2^20 buckets holds this many.
const GENERATION_KEYS: usize = (1 << 20) / 8 * 7;

/// The maximum number of patterns. All are forgotten when there are more.
const MAX_PATTERNS: usize = 4096;

/// A paired key outweighs this many others, because the meter overlooks a pair more easily than it invents one.
const PAIR_VOTES: i16 = 3;

/// The limit on the sum of the votes, so that a pattern's earlier keys stop counting.
const MAX_PAIR_VOTES: i16 = 256;

/// Whether the traced cache has a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    /// Nothing is known about the key.
    #[default]
    Unseen,
    /// It had the key when that was last used, but may have evicted it.
    Present,
    /// As `Present`, and the key was taken like a lock.
    Locked,
    Absent,
    /// The key has been missed, and its write will follow.
    Awaited,
}

/// What is known about a key, in 16 bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyState {
    pub(super) size_bytes: u32,
    /// The TTL with which the key is stored, or 0 for none.
    pub(super) ttl_ms: u32,
    /// The time since the first command at which the key expires, or 0 if that is unknown or never.
    pub(super) expire_at_ms: u32,
    pub(super) cost: MissCost,
    pub(super) presence: Presence,
    /// Whether the key has been written, so that nothing above is borrowed.
    pub(super) is_own: bool,
}

/// What the keys of one pattern have in common.
#[derive(Clone, Copy, Debug, Default)]
struct Pattern {
    /// The last written key that is typical.
    example: KeyState,
    /// The sum of the recent new keys' votes. It is positive if the keys belong to pairs.
    pair_votes: i16,
}

impl Pattern {
    /// Returns a key's cost as that of an index key or of its result, if that is what the keys of the pattern are.
    ///
    /// The meter needs some rebuilds to find a pair, and misses one whose keys a busy application writes too far apart.
    fn paired(&self, cost: MissCost) -> MissCost {
        let example = self.example.cost;
        let is_untypical = self.pair_votes > 0 && is_paired(example) && !is_paired(cost);
        if is_untypical { example.with_time_of(cost.or(example)) } else { cost }
    }
}

fn is_paired(cost: MissCost) -> bool {
    cost.is_index() || cost.is_behind_index()
}

/// The keys by their hashes. A key that is not used for a whole generation is forgotten.
#[derive(Debug, Default)]
pub(super) struct Keys {
    current: HashMap<u64, KeyState>,
    previous: HashMap<u64, KeyState>,
    patterns: HashMap<Vec<u8>, Pattern>,
    /// The pattern of the last key that was looked up.
    text: Vec<u8>,
}

impl Keys {
    /// Returns the state of a key.
    pub(super) fn get(&mut self, hash: u64, key: &[u8]) -> KeyState {
        let state = self.current.get(&hash).or_else(|| self.previous.get(&hash)).copied().unwrap_or_default();
        write_pattern(key, &mut self.text);
        let Some(pattern) = self.patterns.get(&self.text) else { return state };
        if state.is_own || state.cost.is_known() {
            return KeyState { cost: pattern.paired(state.cost), ..state };
        }
        let KeyState { size_bytes, ttl_ms, cost, .. } = pattern.example;
        KeyState { size_bytes, ttl_ms, cost, ..state }
    }

    /// Stores the state of a key.
    pub(super) fn set(&mut self, hash: u64, state: KeyState) {
        if self.current.len() == GENERATION_KEYS {
            std::mem::swap(&mut self.current, &mut self.previous);
            self.current.clear();
        }
        self.current.insert(hash, state);
    }

    fn pattern_of(&mut self, key: &[u8]) -> &mut Pattern {
        write_pattern(key, &mut self.text);
        if self.patterns.len() == MAX_PATTERNS && !self.patterns.contains_key(&self.text) {
            self.patterns.clear();
        }
        self.patterns.entry(self.text.clone()).or_default()
    }

    /// Makes a key the example of its pattern, unless the present one is more typical or more complete.
    pub(super) fn set_example(&mut self, key: &[u8], state: KeyState) {
        let Pattern { example, pair_votes } = self.pattern_of(key);
        let is_typical = (*pair_votes > 0) == is_paired(state.cost);
        if is_typical && (state.cost.is_known() || !example.cost.is_known()) {
            *example = state;
        }
    }

    /// Records the cost that the meter has given to a new key, and returns the cost that the key keeps.
    pub(super) fn note_creation(&mut self, key: &[u8], cost: MissCost) -> MissCost {
        let pattern = self.pattern_of(key);
        let vote = if is_paired(cost) { PAIR_VOTES } else { -1 };
        pattern.pair_votes = (pattern.pair_votes + vote).clamp(-MAX_PAIR_VOTES, MAX_PAIR_VOTES);
        pattern.paired(cost)
    }
}
