//! The historical share of a search's training data: a table that was counted from a tenant's access logs.

use predis_policy::Model;

use super::Recording;

/// What a search needs from the access logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryRequest {
    /// The id of the tenant.
    pub tenant_id: u32,
    /// When the tenant was created, in milliseconds since the Unix epoch. Earlier rows with its id are those of another cluster.
    pub created_at_ms: u64,
    /// The number of keys that the tenant's cache holds on all nodes together. A table's times are relative to it.
    pub cache_keys: u64,
    /// How much of the tenant's last logged traffic must be left out, because candidates may be scored on it.
    pub held_out_ms: u64,
}

/// What was learned from the access logs.
#[derive(Clone, Debug)]
pub struct History {
    /// The table.
    pub model: Model,
    /// The number of reuse intervals behind it.
    pub intervals: u64,
    /// The number of requests that were replayed.
    pub requests: u64,
}

/// Reads access logs. The caller of a search supplies it, because this crate opens no files.
pub trait HistorySource: Send + Sync {
    /// Counts a table in bounded time and memory. `warn` is called for a problem that leaves other logs usable.
    ///
    /// # Errors
    /// Returns the reason why there is no table, for the log.
    fn read(&self, request: &HistoryRequest, warn: &mut dyn FnMut(String)) -> Result<History, String>;
}

impl Recording {
    /// Returns the duration of the part that candidates are not trained on, rounded up.
    pub fn held_out_ms(&self) -> u64 {
        let (_, _, held_out) = self.parts();
        let seconds =
            held_out.last().zip(held_out.first()).map(|(last, first)| last.at_s.saturating_sub(first.at_s));
        seconds.map_or(0, |seconds| (u64::from(seconds) + 1) * 1_000)
    }

    /// Estimates the share of the node's keys that is sampled.
    pub fn sampled_share(&self) -> f64 {
        self.end_hash() as f64 / u64::MAX as f64
    }
}
