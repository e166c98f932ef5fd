//! What happens to a partition while it is read for a backup: its changes, collected within bounds.
//!
//! Lies with the primary's stream and ends with it. Knows neither what a change says nor who reads.

use predis_changes::{Changes, Written};
use predis_replica::Row;

/// How much a tap holds, in bytes of memory.
pub(crate) const TAP_BYTES: usize = 64 << 20;

/// The changes since the reading began.
pub(crate) struct Tap {
    changes: Changes,
    limit_bytes: usize,
    is_over: bool,
}

impl Tap {
    /// One that takes so many bytes.
    pub(crate) fn new(limit_bytes: usize) -> Tap {
        Tap { changes: Changes::default(), limit_bytes, is_over: false }
    }

    /// Takes one change more; beyond what it may hold it drops everything, and is of no use any more.
    pub(crate) fn add(&mut self, change: &Written<'_>) {
        if self.is_over {
            return;
        }
        if self.changes.size_bytes() + change.size_bytes() > self.limit_bytes {
            self.is_over = true;
            self.changes = Changes::default();
        } else {
            self.changes.push(change);
        }
    }

    /// Whether there was more than it may hold.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    /// The changes, in order.
    pub(crate) fn into_changes(self) -> Changes {
        self.changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_changes::Draft;
    use predis_types::TenantId;

    #[test]
    fn it_keeps_everything_or_nothing() {
        let draft = Draft::default();
        let change = draft.of(TenantId(1), 0);
        // Each takes four bytes: two of its own, and two that say how long it is.
        let mut tap = Tap::new(8);
        tap.add(&change);
        tap.add(&change);
        assert!(!tap.is_over());
        assert_eq!(tap.changes.len(), 2);
        tap.add(&change);
        assert!(tap.is_over() && tap.into_changes().is_empty());
    }
}
