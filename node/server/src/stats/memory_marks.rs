//! The memory figures of INFO that depend on the past: each tenant's peak, and what the process took before it had keys.

use crate::stats::process;
use predis_engine::Memory;
use predis_types::{TenantId, lock};
use std::{collections::BTreeMap, sync::Mutex};

/// It lasts for the whole process.
pub(crate) struct MemoryMarks {
    /// The resident size of the process when the node started.
    pub(crate) startup_bytes: Option<u64>,
    peak_bytes: Mutex<BTreeMap<TenantId, u64>>,
}

impl Default for MemoryMarks {
    fn default() -> MemoryMarks {
        MemoryMarks { startup_bytes: process::resident_bytes(), peak_bytes: Mutex::default() }
    }
}

/// Returns the memory that a tenant's keys use on this node. Replicas count, because the limit covers them too.
pub(crate) fn used_bytes(memory: &Memory, tenant: TenantId) -> u64 {
    memory.budget(tenant).map_or(0, |budget| budget.used_bytes + budget.replica_bytes)
}

impl MemoryMarks {
    /// Updates the peaks of all tenants. Sampling keeps that off the path of a write.
    pub(crate) fn sample(&self, memory: &Memory) {
        for tenant in memory.tenants() {
            self.peak_with(tenant, used_bytes(memory, tenant));
        }
    }

    /// Records a tenant's current use, and returns its peak.
    pub(crate) fn peak_with(&self, tenant: TenantId, used_bytes: u64) -> u64 {
        let mut peaks = lock(&self.peak_bytes);
        let peak = peaks.entry(tenant).or_default();
        *peak = used_bytes.max(*peak);
        *peak
    }
}
