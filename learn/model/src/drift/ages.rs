//! How long ago keys were last read, whatever a cache has kept of them: a feature that no policy changes.

use predis_types::mix64;

/// So many keys are remembered at most; one takes the place of another.
const SLOTS: usize = 1 << 16;

/// The last reads of sampled keys. Time is counted in reads of all keys.
#[derive(Default)]
pub(crate) struct Ages {
    last: Vec<(u64, f64)>,
    now: f64,
}

impl Ages {
    /// Notes a read that stands for so many; how long ago the key's last one was, if that is known.
    pub(crate) fn read(&mut self, hash: u64, weight: f64) -> Option<f64> {
        self.last.resize(SLOTS, (0, 0.0));
        self.now += weight;
        let (known, at) = std::mem::replace(&mut self.last[mix64(hash) as usize % SLOTS], (hash, self.now));
        (known == hash).then_some(self.now - at)
    }

    /// No age can be longer.
    pub(crate) fn longest(&self) -> f64 {
        self.now
    }
}
