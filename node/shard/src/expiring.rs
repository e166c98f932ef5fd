//! How many keys expire, when on average, and when the first of them. Knows none of them.

/// Nothing expires.
pub(crate) const NEVER: u64 = u64::MAX;

/// Of one keyspace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiring {
    keys: u64,
    sum_ms: u128,
    none_before_ms: u64,
}

impl Default for Expiring {
    fn default() -> Expiring {
        Expiring { keys: 0, sum_ms: 0, none_before_ms: NEVER }
    }
}

impl Expiring {
    /// A key that expired at one time, or never, does so at another.
    pub(crate) fn change(&mut self, before: Option<u64>, now: Option<u64>) {
        if let Some(at) = before {
            self.keys -= 1;
            self.sum_ms -= u128::from(at);
        }
        if let Some(at) = now {
            self.keys += 1;
            self.sum_ms += u128::from(at);
            self.none_before_ms = self.none_before_ms.min(at);
        }
    }

    /// How many expire.
    pub(crate) fn keys(self) -> u64 {
        self.keys
    }

    /// Returns the sum of their expiry times, in milliseconds.
    pub(crate) fn sum_ms(self) -> u128 {
        self.sum_ms
    }

    /// The mean of their times, in milliseconds; `None` when nothing expires.
    pub(crate) fn mean_ms(self) -> Option<u64> {
        self.sum_ms.checked_div(u128::from(self.keys)).map(|mean| mean as u64)
    }

    /// No key expires before this time: the first that did since it was last looked for may be gone.
    #[inline]
    pub(crate) fn none_before_ms(self) -> u64 {
        self.none_before_ms
    }

    /// The first was looked for, and expires then.
    pub(crate) fn look_again(&mut self, first_ms: Option<u64>) {
        self.none_before_ms = first_ms.unwrap_or(NEVER);
    }
}
