//! Adds up the memory of the replication logs of a node's primaries.
//!
//! A shared counter that every write updated would be contended, so each partition reports its log only in steps.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The sums of what the partitions have reported.
#[derive(Default)]
pub(crate) struct LogTotals {
    log_bytes: AtomicUsize,
    lag_bytes: AtomicUsize,
    /// The size of the one large change that does not count, or 0.
    exempt_bytes: AtomicUsize,
}

impl LogTotals {
    /// Returns the size of all logs, without the [exempt](LogUsage::exempt) change.
    pub(crate) fn log_bytes(&self) -> usize {
        self.log_bytes.load(Relaxed).saturating_sub(self.exempt_bytes.load(Relaxed))
    }

    /// Returns the size of the changes that responsive in-sync replicas have not acknowledged.
    pub(crate) fn lag_bytes(&self) -> usize {
        self.lag_bytes.load(Relaxed)
    }
}

/// One partition's part of the [`LogTotals`]. Dropping it withdraws that part.
#[derive(Default)]
pub(crate) struct LogUsage {
    totals: Option<Arc<LogTotals>>,
    log_bytes: usize,
    lag_bytes: usize,
    exempt_bytes: usize,
}

impl LogUsage {
    /// Replaces the partition's previous report.
    pub(crate) fn report(&mut self, totals: &Arc<LogTotals>, log_bytes: usize, lag_bytes: usize) {
        self.totals.get_or_insert_with(|| totals.clone());
        replace_part(&totals.log_bytes, &mut self.log_bytes, log_bytes);
        replace_part(&totals.lag_bytes, &mut self.lag_bytes, lag_bytes);
    }

    /// Leaves `bytes` of the reported log out of the totals, unless another partition has the exemption. Zero gives it up.
    pub(crate) fn exempt(&mut self, bytes: usize) {
        if bytes != self.exempt_bytes
            && let Some(totals) = &self.totals
            && totals.exempt_bytes.compare_exchange(self.exempt_bytes, bytes, Relaxed, Relaxed).is_ok()
        {
            self.exempt_bytes = bytes;
        }
    }

    /// Returns true if the last report included a lag, or a log of more than `log_bytes`.
    pub(crate) fn has_lag_or_exceeds(&self, log_bytes: usize) -> bool {
        self.lag_bytes > 0 || self.log_bytes > log_bytes
    }
}

impl Drop for LogUsage {
    fn drop(&mut self) {
        self.exempt(0);
        if let Some(totals) = &self.totals {
            replace_part(&totals.log_bytes, &mut self.log_bytes, 0);
            replace_part(&totals.lag_bytes, &mut self.lag_bytes, 0);
        }
    }
}

fn replace_part(total: &AtomicUsize, part: &mut usize, bytes: usize) {
    if bytes != *part {
        // The addition wraps too, so this also subtracts.
        total.fetch_add(bytes.wrapping_sub(*part), Relaxed);
        *part = bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_totals_have_the_last_report_of_each_live_partition() {
        let totals = Arc::default();
        let mut first = LogUsage::default();
        let mut second = LogUsage::default();
        first.report(&totals, 100, 50);
        second.report(&totals, 10, 5);
        first.report(&totals, 70, 60);
        assert_eq!((totals.log_bytes(), totals.lag_bytes()), (80, 65));
        drop(first);
        assert_eq!((totals.log_bytes(), totals.lag_bytes()), (10, 5));
    }
}
