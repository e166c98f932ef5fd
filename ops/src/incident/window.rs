//! Remembers in which of the last polls a condition held.

/// One bit for each of the last eight polls. The lowest bit is the latest poll.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Window(u8);

impl Window {
    pub(super) const POLLS: usize = u8::BITS as usize;

    /// Adds the latest poll, and forgets the oldest.
    pub(super) fn push(&mut self, held: bool) {
        self.0 = self.0 << 1 | u8::from(held);
    }

    pub(super) fn count(self) -> u32 {
        self.0.count_ones()
    }

    pub(super) fn is_clear(self) -> bool {
        self.0 == 0
    }

    pub(super) fn is_full(self) -> bool {
        self.0 == u8::MAX
    }

    pub(super) fn held_in_latest_poll(self) -> bool {
        self.0 & 1 == 1
    }
}
