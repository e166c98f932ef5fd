//! Tracks how long ago each key was read, whether or not it is cached. No policy changes this feature.

use predis_types::mix64;

/// The number of keys that are remembered. A key displaces another that has the same slot.
const SLOTS: usize = 1 << 16;

/// The last reads of sampled keys. Time is counted in reads of all keys.
#[derive(Default)]
pub(crate) struct Ages {
    last: Vec<(u64, f64)>,
    now: f64,
}

impl Ages {
    /// Records a read that stands for `weight` reads. Returns the time since the key's last one, if that is known.
    pub(crate) fn read(&mut self, hash: u64, weight: f64) -> Option<f64> {
        self.last.resize(SLOTS, (0, 0.0));
        self.now += weight;
        let (known, at) = std::mem::replace(&mut self.last[mix64(hash) as usize % SLOTS], (hash, self.now));
        (known == hash).then_some(self.now - at)
    }

    /// Returns the longest possible age.
    pub(crate) fn longest(&self) -> f64 {
        self.now
    }
}
