//! The `memory` section of INFO. `used_memory` and its relatives concern the keys of the client's tenant.

use super::{Fields, OtherNodes, Request, human_size};
use crate::commands::parameters;
use crate::stats::{memory_marks, process};
use predis_persistence::append_log;
use std::sync::atomic::Ordering::Relaxed;

impl Fields {
    /// Appends a size, and the same for people.
    fn put_size(&mut self, name: &str, bytes: u64) {
        self.put(name, bytes);
        self.put(&format!("{name}_human"), human_size(bytes));
    }
}

/// Writes the `memory` section.
pub(super) fn write(request: &Request<'_>, others: &OtherNodes, fields: &mut Fields) {
    let server = request.server;
    let tenant = request.session.tenant();
    let memory = &server.context.engine.memory;
    let budget = memory.budget(tenant);
    let used =
        others.primary.map_or_else(|| memory_marks::used_bytes(memory, tenant), |primary| primary.used_bytes);
    let peak = server.stats.memory.peak_with(tenant, used);
    fields.put_size("used_memory", used);
    fields.put_size("used_memory_peak", peak);
    let percentage = if peak == 0 { 100.0 } else { 100.0 * used as f64 / peak as f64 };
    fields.put("used_memory_peak_perc", format_args!("{percentage:.2}%"));
    fields.put("used_memory_dataset", used);
    fields.put("used_memory_copies", budget.map_or(0, |budget| budget.replica_bytes));
    if request.has_cluster_scope() {
        process_memory(request, fields);
    }
    fields.put("number_of_cached_scripts", server.scripts.count(tenant));
    let (_, libraries) = server.libraries(tenant, &server.context.meta.published().state);
    fields.put("number_of_functions", libraries.iter().map(|library| library.functions.len()).sum::<usize>());
    fields.put("number_of_libraries", libraries.len());
    // Predis has no lazy-free thread: the task that removes a key also frees it.
    for name in ["lazyfree_pending_objects", "lazyfreed_objects", "mem_not_counted_for_evict"] {
        fields.put(name, 0);
    }
    fields.put_size("maxmemory", budget.and_then(|budget| budget.total_bytes).unwrap_or(0));
    fields.put("maxmemory_copies", budget.and_then(|budget| budget.replica_limit_bytes).unwrap_or(0));
    fields.put("maxmemory_policy", parameters::policy_name(request));
}

/// Writes the figures that cover all tenants.
fn process_memory(request: &Request<'_>, fields: &mut Fields) {
    let server = request.server;
    let engine = &server.context.engine;
    let mut client_bytes = 0;
    let mut replica_client_bytes = 0;
    for client in server.clients.all() {
        let total =
            if client.is_replica.load(Relaxed) { &mut replica_client_bytes } else { &mut client_bytes };
        *total += client.memory().buffer_bytes;
    }
    let backlog_bytes = engine.replication.progress().log_bytes as u64;
    let log_bytes = append_log::status(&server.storage).queued_bytes;
    fields.put("mem_clients_normal", client_bytes);
    fields.put("mem_clients_slaves", replica_client_bytes);
    fields.put("mem_replication_backlog", backlog_bytes);
    fields.put("mem_total_replication_buffers", backlog_bytes + replica_client_bytes);
    fields.put("mem_aof_buffer", log_bytes);
    fields.put("mem_allocator", "mimalloc");
    if let Some(bytes) = process::system_bytes() {
        fields.put_size("total_system_memory", bytes);
    }

    let Some((resident, startup)) = process::resident_bytes().zip(server.stats.memory.startup_bytes) else {
        return;
    };
    let overhead = startup + client_bytes + replica_client_bytes + backlog_bytes + log_bytes;
    fields.put_size("used_memory_rss", resident);
    fields.put("used_memory_startup", startup);
    fields.put("used_memory_overhead", overhead);
    // Values on a GPU count as used, but are not resident.
    if engine.partitions.device().is_some() {
        return;
    }
    let key_bytes: u64 = engine
        .memory
        .tenants()
        .into_iter()
        .map(|tenant| memory_marks::used_bytes(&engine.memory, tenant))
        .sum();
    // Redis divides by its `used_memory`, which includes the overhead.
    let in_use = overhead + key_bytes;
    fields.put("mem_fragmentation_ratio", format_args!("{:.2}", resident as f64 / in_use.max(1) as f64));
    fields.put("mem_fragmentation_bytes", resident as i64 - in_use as i64);
}
