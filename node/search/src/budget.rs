//! Bounds the work of a search. A unit of work takes roughly a nanosecond.

use crate::Error;

/// The work between two checks of the time.
const CHECK_INTERVAL: u64 = 1 << 18;

/// The work that a search may still do.
pub struct Budget<'a> {
    remaining: u64,
    unchecked: u64,
    is_late: &'a dyn Fn() -> bool,
}

impl<'a> Budget<'a> {
    /// Allows a fixed amount of work.
    pub fn of(work: u64) -> Budget<'a> {
        Budget { remaining: work, unchecked: 0, is_late: &|| false }
    }

    /// Allows work until `is_late` returns true.
    pub fn until(is_late: &'a dyn Fn() -> bool) -> Budget<'a> {
        Budget { remaining: u64::MAX, unchecked: 0, is_late }
    }

    /// Fails if `work` cannot be afforded, so that none of it is done in vain.
    pub(crate) fn require(&self, work: u64) -> Result<(), Error> {
        if work <= self.remaining { Ok(()) } else { Err(Error::Timeout) }
    }

    #[inline]
    pub(crate) fn spend(&mut self, work: u64) -> Result<(), Error> {
        self.require(work)?;
        self.remaining -= work;
        self.unchecked += work;
        if self.unchecked >= CHECK_INTERVAL {
            self.unchecked = 0;
            if (self.is_late)() {
                return Err(Error::Timeout);
            }
        }
        Ok(())
    }
}
