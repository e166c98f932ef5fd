//! What a node reports to the health gate. All counters are cumulative, and the gate takes their differences.

use std::collections::BTreeMap;

/// The number of buckets in [`PartitionTraffic::slow`].
pub const SLOW_BUCKETS: usize = 12;

/// Calls that take up to 2 to this power microseconds, about 2 ms, are in no bucket of [`PartitionTraffic::slow`].
pub const QUICK_EXPONENT: usize = 11;

/// Returns the bucket of [`PartitionTraffic::slow`] for a call that took `micros`, or `None` if it was quick.
pub fn slow_bucket(micros: u64) -> Option<usize> {
    let exponent = micros.saturating_sub(1).checked_ilog2()? as usize;
    exponent.checked_sub(QUICK_EXPONENT).map(|bucket| bucket.min(SLOW_BUCKETS - 1))
}

/// One node's counters.
#[derive(Clone, Debug, Default)]
pub struct Vitals {
    /// All commands and connections, including rejected ones.
    pub calls: u64,
    /// Those of `calls` that failed, without redirects and the errors that only a client can cause.
    pub errors: u64,
    /// The numbers of commands on keys that took up to 1, 2, 4 and so on microseconds.
    pub latency: Vec<u64>,
    /// By partition, the keys that were read, and those of them that were missing.
    pub reads: BTreeMap<u16, (u64, u64)>,
    /// What the node's own clients saw, or `None` if its release does not count that.
    pub traffic: Option<Traffic>,
}

/// The outcomes of the commands that clients sent to one node, whichever node executed them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// All commands since the process started. It relates the errors from before a rollout to the traffic of that time.
    pub lifetime_calls: u64,
    /// The commands on keys, by partition.
    pub partitions: BTreeMap<u16, PartitionTraffic>,
    /// The error replies to requests without a partition, such as unknown commands and wrong passwords.
    pub unrouted_errors: u64,
    /// The connections that were rejected, and the requests without a partition that failed as in [`PartitionTraffic::outages`].
    pub unrouted_outages: u64,
}

/// The commands on one partition. Errors are always counted, and the rest only during rollouts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionTraffic {
    /// All commands, including failed ones.
    pub calls: u64,
    /// The error replies that an application may have caused.
    pub errors: u64,
    /// The commands that failed because the partition was not served, which no application causes.
    pub outages: u64,
    /// The numbers of commands that took up to 4 ms, 8 ms and so on. The last bucket has no upper bound.
    pub slow: [u64; SLOW_BUCKETS],
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_upper_bound() {
        let buckets = [0, 1, 2048, 2049, 4096, 4097, u64::MAX].map(slow_bucket);
        assert_eq!(buckets, [None, None, None, Some(0), Some(0), Some(1), Some(SLOW_BUCKETS - 1)]);
    }
}
