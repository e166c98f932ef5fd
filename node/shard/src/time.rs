//! A partition's time: it does not go back when another node becomes the primary, whose clock is a little behind.

/// By how much the times of two nodes may differ that are the primary one after the other, in milliseconds.
const SKEW_MS: u64 = 1_000;

/// The highest time that a partition was told, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionTime(u64);

impl PartitionTime {
    pub(crate) fn ms(self) -> u64 {
        self.0
    }

    /// The partition's time once it is told this one. One that it was told before and that is further ahead than nodes may
    /// differ was wrong: no key would expire until it has come.
    pub(crate) fn after(self, now_ms: u64) -> u64 {
        // An earlier time wraps to a huge lead, so every command makes one comparison instead of two.
        if self.0.wrapping_sub(now_ms) > SKEW_MS { now_ms } else { self.0 }
    }

    /// Advances the partition's time to `now_ms`, as [`PartitionTime::after`] describes, and returns it.
    pub(crate) fn told(&mut self, now_ms: u64) -> u64 {
        self.0 = self.after(now_ms);
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_little_is_not_gone_back_and_what_was_wrong_is() {
        let mut time = PartitionTime::default();
        let told = [10_000, 9_500, 10_001, 3_600_000, 10_500, 10_400].map(|ms| time.told(ms));
        assert_eq!(told, [10_000, 10_000, 10_001, 3_600_000, 10_500, 10_500]);
    }
}
