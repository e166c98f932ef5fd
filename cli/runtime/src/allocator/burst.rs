//! Detects the end of a burst of large values. The allocator keeps their free pages for the next ones, and an idle node never
//! gives it a reason to return them.

/// A burst that has freed less than this is not worth a collection.
const MIN_BYTES: u64 = 16 << 20;

/// A burst has ended after this many polls in which no large allocation was freed.
const QUIET_POLLS: u32 = 10;

/// The large allocations that have been freed since the last burst ended.
#[derive(Default)]
pub(super) struct Burst {
    freed_bytes: u64,
    quiet_polls: u32,
}

impl Burst {
    /// Records what has been freed since the previous poll. Returns true once for each burst, when it has ended.
    pub(super) fn has_ended(&mut self, freed_bytes: u64) -> bool {
        self.freed_bytes = self.freed_bytes.saturating_add(freed_bytes);
        self.quiet_polls = if freed_bytes == 0 { self.quiet_polls.saturating_add(1) } else { 0 };
        let has_ended = self.freed_bytes >= MIN_BYTES && self.quiet_polls >= QUIET_POLLS;
        if has_ended {
            *self = Burst::default();
        }
        has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quiet_polls_until_end(burst: &mut Burst, limit: u32) -> Option<u32> {
        (1..=limit).find(|_| burst.has_ended(0))
    }

    #[test]
    fn a_burst_ends_once_and_only_after_a_pause() {
        let mut burst = Burst::default();
        assert!(!burst.has_ended(MIN_BYTES - 1));
        assert_eq!(quiet_polls_until_end(&mut burst, 100), None, "too little has been freed");
        assert!(!burst.has_ended(1));
        assert_eq!(quiet_polls_until_end(&mut burst, QUIET_POLLS - 1), None);
        assert!(!burst.has_ended(1));
        assert_eq!(quiet_polls_until_end(&mut burst, 100), Some(QUIET_POLLS));
        assert_eq!(quiet_polls_until_end(&mut burst, 100), None);
    }
}
