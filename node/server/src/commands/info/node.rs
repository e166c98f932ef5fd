//! INFO on what this node is: server, clients, memory, persistence, replication, cpu, cluster.

use super::{Fields, Request, human};
use crate::commands::{cluster, connection, parameters};
use crate::process;
use crate::session::ListenerKind;
use predis_script::REDIS_VERSION;
use predis_types::mix64;

const DAY_S: u64 = 24 * 60 * 60;

pub(super) fn server(request: &Request<'_>, fields: &mut Fields) {
    let context = &request.server.context;
    let now_us = context.clock.mono_us();
    let uptime_s = now_us.saturating_sub(context.booted_us) / 1_000_000;
    fields.put("redis_version", REDIS_VERSION);
    fields.put("server_name", "predis");
    fields.put("predis_version", env!("CARGO_PKG_VERSION"));
    fields.put("redis_mode", connection::mode(request.session.listener));
    fields.put("os", std::env::consts::OS);
    fields.put("arch_bits", usize::BITS);
    fields.put("process_id", std::process::id());
    fields.put("run_id", run_id(request));
    fields.put("tcp_port", parameters::listening(request).1);
    fields.put("server_time_usec", context.clock.wall_us());
    fields.put("uptime_in_seconds", uptime_s);
    fields.put("uptime_in_days", uptime_s / DAY_S);
    fields.put("node_name", &context.name);
    fields.put("node_id", context.node());
    fields.put("incarnation", context.identity.incarnation);
}

/// 40 hexadecimal digits that differ for every boot of every node of every cluster.
fn run_id(request: &Request<'_>) -> String {
    let context = &request.server.context;
    let cluster = context.topology.load().cluster.0;
    let a = mix64(cluster as u64 ^ mix64(context.identity.node.0));
    let b = mix64((cluster >> 64) as u64 ^ mix64(context.identity.incarnation.0) ^ a);
    format!("{a:016x}{b:016x}{:08x}", mix64(b) as u32)
}

pub(super) fn clients(request: &Request<'_>, fields: &mut Fields) {
    let own = request.session.identity().as_ref().map_or(0, |identity| identity.gate.connections());
    let all = request.server.client_count() as u64;
    fields.put("connected_clients", if request.is_of_cluster() { all } else { own });
    fields.put("maxclients", request.server.max_clients());
    let visible = crate::commands::client::visible(request);
    fields.put("blocked_clients", visible.iter().filter(|session| session.is_blocked()).count());
    let keys =
        |counts| request.server.context.engine.executor.blocking_keys(request.session.tenant(), counts);
    fields.put("total_blocking_keys", keys(|_| true));
    fields.put("total_blocking_keys_on_nokey", keys(|spec| spec.id == predis_resp::CommandId::Xreadgroup));
    fields.put("pubsub_clients", visible.iter().filter(|session| session.kind() == "pubsub").count());
    if request.is_of_cluster() {
        fields.put("tracking_clients", request.server.context.tracking.client_count());
    }
}

pub(super) fn memory(request: &Request<'_>, fields: &mut Fields) {
    let budget = request.server.context.engine.memory.budget(request.session.tenant());
    // What is held for other primaries counts, too: the limit is on both.
    let copies = budget.map_or(0, |budget| budget.replica_bytes);
    let used = copies + budget.map_or(0, |budget| budget.used_bytes);
    let limit = parameters::max_memory(request).unwrap_or(0);
    fields.put("used_memory", used);
    fields.put("used_memory_human", human(used));
    fields.put("used_memory_dataset", used);
    fields.put("used_memory_copies", copies);
    if request.is_of_cluster()
        && let Some(resident) = process::resident_bytes()
    {
        fields.put("used_memory_rss", resident);
        fields.put("used_memory_rss_human", human(resident));
    }
    fields.put("number_of_cached_scripts", request.server.scripts.count(request.session.tenant()));
    // Whoever removes a key frees it.
    for name in ["lazyfree_pending_objects", "lazyfreed_objects", "mem_not_counted_for_evict"] {
        fields.put(name, 0);
    }
    fields.put("maxmemory", limit);
    fields.put("maxmemory_human", human(limit));
    fields.put("maxmemory_copies", budget.and_then(|budget| budget.replica_limit_bytes).unwrap_or(0));
    fields.put("maxmemory_policy", parameters::policy_name(request));
}

pub(super) fn persistence(request: &Request<'_>, fields: &mut Fields) {
    // Other tenants learn nothing of how much is written.
    let context = &request.server.context;
    let effects = request.is_of_cluster().then(|| context.engine.replication.effect_counts().total());
    let status = request.server.snapshots.status();
    fields.put("loading", u8::from(status.is_loading));
    fields.put("rdb_bgsave_in_progress", u8::from(status.is_in_progress));
    fields.put("rdb_last_save_time", status.last_save_s);
    fields.put("rdb_last_bgsave_status", if status.has_failed { "err" } else { "ok" });
    if let Some(effects) = effects {
        fields.put("rdb_changes_since_last_save", effects.saturating_sub(status.effects_at_last_save));
    }
    for name in ["async_loading", "aof_enabled", "aof_rewrite_in_progress"] {
        fields.put(name, 0);
    }
}

pub(super) fn replication(request: &Request<'_>, fields: &mut Fields) {
    let engine = &request.server.context.engine;
    fields.put("role", "master");
    fields.put("connected_slaves", engine.replication.replica_count());
    fields.put("master_failover_state", "no-failover");
    let progress = engine.replication.progress();
    // By partition, not by node: a node is the primary of some and holds copies of others.
    fields.put("master_repl_offset", progress.offset);
    fields.put("replication_lag_max", progress.lag);
    fields.put("copies_being_made", progress.copying);
    // What is held here for other primaries: how much of what happened the oldest readable copy may lack.
    let standby = engine.executor.standby();
    fields.put("replica_copies", standby.copies);
    fields.put("replica_copies_readable", standby.readable);
    if let Some(stale_us) = standby.stale_us {
        fields.put("replica_staleness_ms", stale_us / 1000);
    }
}

pub(super) fn cpu(_: &Request<'_>, fields: &mut Fields) {
    let seconds = |ticks: u64| format!("{}.{:02}0000", ticks / 100, ticks % 100);
    if let Some((system, user)) = process::cpu_ticks() {
        fields.put("used_cpu_sys", seconds(system));
        fields.put("used_cpu_user", seconds(user));
    }
}

pub(super) fn cluster(request: &Request<'_>, fields: &mut Fields) {
    if request.session.listener == ListenerKind::Proxy {
        return fields.put("cluster_enabled", 0);
    }
    let topology = request.server.context.topology.load();
    fields.put("cluster_enabled", 1);
    fields.put("cluster_state", if cluster::is_ok(request, &topology) { "ok" } else { "fail" });
    fields.put("cluster_known_nodes", topology.nodes.len());
    fields.put("cluster_size", cluster::size(&topology));
}
