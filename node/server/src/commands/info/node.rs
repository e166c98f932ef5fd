//! The INFO sections on the node's state: server, clients, replication, cpu and cluster.

use super::{Fields, OtherNodes, Request};
use crate::clients::session::ListenerKind;
use crate::commands::modules::{MODULES, Module};
use crate::commands::{cluster, connection, parameters, replication};
use crate::stats::process;
use predis_script::REDIS_VERSION;
use predis_types::mix64;

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// Writes the `server` section.
pub(super) fn server(request: &Request<'_>, fields: &mut Fields) {
    let context = &request.server.context;
    let now_us = context.clock.mono_us();
    let uptime_s = now_us.saturating_sub(context.booted_us) / 1_000_000;
    fields.put("redis_version", REDIS_VERSION);
    fields.put("redis_git_sha1", context.commit.unwrap_or(crate::UNKNOWN_COMMIT));
    fields.put("server_name", "predis");
    fields.put("predis_version", env!("CARGO_PKG_VERSION"));
    // A script that another node's proxy has forwarded sees the same mode as its client.
    let listener =
        if request.session.serves_proxy_client() { ListenerKind::Proxy } else { ListenerKind::Cluster };
    fields.put("redis_mode", connection::server_mode(request, listener));
    fields.put("os", std::env::consts::OS);
    fields.put("arch_bits", usize::BITS);
    fields.put("process_id", std::process::id());
    fields.put("run_id", run_id(request));
    fields.put("tcp_port", parameters::listen_address(request).port);
    fields.put("server_time_usec", context.clock.wall_us());
    fields.put("uptime_in_seconds", uptime_s);
    fields.put("uptime_in_days", uptime_s / SECONDS_PER_DAY);
    fields.put("node_name", &context.name);
    fields.put("node_id", context.node());
    fields.put("incarnation", context.identity.incarnation);
    if let Some(standalone) = context.standalone.as_ref().filter(|_| request.has_cluster_scope()) {
        fields.put(
            "config_file",
            standalone.config_file.as_ref().map(|config| config.file.to_string()).unwrap_or_default(),
        );
        fields.put("predis_admin_addr", parameters::current_value(request, predis_settings::ADMIN_ADDR));
    }
}

/// Returns 40 hexadecimal digits that are derived from the cluster, the node and its incarnation, so they change with
/// every restart.
fn run_id(request: &Request<'_>) -> String {
    let context = &request.server.context;
    let cluster = context.topology.load().cluster.0;
    let first = mix64(cluster as u64 ^ mix64(context.identity.node.0));
    let second = mix64((cluster >> 64) as u64 ^ mix64(context.identity.incarnation.0) ^ first);
    format!("{first:016x}{second:016x}{:08x}", mix64(second) as u32)
}

/// Writes the `clients` section. Users without cluster scope see only the connections of their tenant.
pub(super) fn clients(request: &Request<'_>, fields: &mut Fields) {
    let tenant_clients =
        request.session.identity().as_ref().map_or(0, |identity| identity.tenant_state.connections());
    let all_clients = request.server.clients.connected() as u64;
    fields.put("connected_clients", if request.has_cluster_scope() { all_clients } else { tenant_clients });
    fields.put("maxclients", request.server.max_clients());
    let tenant = request.session.tenant();
    let clients = request.server.clients.summary((!request.has_cluster_scope()).then_some(tenant));
    fields.put("blocked_clients", clients.blocked);
    let blocking_keys = request.server.context.engine.executor.blocking_keys(tenant);
    fields.put("total_blocking_keys", blocking_keys.total);
    fields.put("total_blocking_keys_on_nokey", blocking_keys.with_group_readers);
    fields.put("pubsub_clients", clients.subscribers);
    fields.put("client_recent_max_input_buffer", clients.max_input_bytes);
    fields.put("client_recent_max_output_buffer", clients.max_output_bytes);
    if request.has_cluster_scope() {
        fields.put("tracking_clients", request.server.context.tracking.client_count());
    }
}

/// Writes the `replication` section.
pub(super) fn replication(request: &Request<'_>, others: &OtherNodes, fields: &mut Fields) {
    let context = &request.server.context;
    let engine = &context.engine;
    let mut link_offset = None;
    if let Some(primary) = replication::followed_redis(request) {
        fields.put("role", "slave");
        fields.put("master_host", primary.host);
        fields.put("master_port", primary.port);
        for (name, value) in replication::link_fields(request, others.replication.as_deref()) {
            link_offset = link_offset.or(value.parse().ok().filter(|_| name == "slave_repl_offset"));
            fields.put(name, value);
        }
        // Sentinel never promotes a replica of priority 0. The stock redis.conf says 100, so the directive has no effect.
        fields.put("slave_priority", 0);
        fields.put("slave_read_only", 1);
        let is_announced =
            context.standalone.as_ref().is_some_and(|standalone| standalone.settings().is_announced);
        fields.put("replica_announced", u8::from(is_announced));
    } else if let Some(primary) = request.server.primary_for_replica_client(request.session) {
        fields.put("role", "slave");
        fields.put("master_host", primary.host);
        fields.put("master_port", primary.port);
        fields.put("master_link_status", "up");
        // A replica forwards writes.
        fields.put("slave_read_only", 0);
    } else {
        fields.put("role", "master");
        if let Some(id) = replication::own_replication_id(request) {
            fields.put("master_replid", id);
        }
    }
    let (redis_replicas, feed_offset) = replication::replicas_and_offset(request);
    fields.put("connected_slaves", engine.replication.replica_count() + redis_replicas.len());
    if let Some((good, _)) = request.server.good_and_required_replicas() {
        fields.put("min_slaves_good_slaves", good);
    }
    for (index, replica) in redis_replicas.iter().enumerate() {
        let (ip, port, offset) = (replica.addr.ip(), replica.addr.port(), replica.offset);
        let state = if replica.is_online { "online" } else { "send_bulk" };
        let lag_s = context.clock.mono_us().saturating_sub(replica.acknowledged_us) / 1_000_000;
        fields.put(
            &format!("slave{index}"),
            format_args!("ip={ip},port={port},state={state},offset={offset},lag={lag_s}"),
        );
    }
    fields.put("master_failover_state", "no-failover");
    let progress = engine.replication.progress();
    // The offset counts bytes while Redis's replication is in use, and otherwise changes. These and the following figures are
    // aggregated over partitions, because a node is the primary of some and a replica of others.
    fields.put("master_repl_offset", feed_offset.or(link_offset).unwrap_or(progress.offset));
    fields.put("replication_lag_max", progress.lag);
    fields.put("copies_being_made", progress.full_syncs);
    // The remaining fields describe the replicas on this node. The staleness is that of the most stale readable
    // replica.
    let replicas = engine.executor.replica_readiness();
    fields.put("replica_copies", replicas.total);
    fields.put("replica_copies_readable", replicas.readable);
    if let Some(stale_us) = replicas.stale_us {
        fields.put("replica_staleness_ms", stale_us / 1000);
    }
}

/// Writes the `cpu` section.
pub(super) fn cpu(_: &Request<'_>, fields: &mut Fields) {
    // A tick is a hundredth of a second, and Redis prints six decimals.
    let seconds = |ticks: u64| format!("{}.{:02}0000", ticks / 100, ticks % 100);
    if let Some((system, user)) = process::cpu_ticks() {
        fields.put("used_cpu_sys", seconds(system));
        fields.put("used_cpu_user", seconds(user));
    }
}

/// Writes the `cluster` section. The proxy listener reports that cluster mode is disabled.
pub(super) fn cluster(request: &Request<'_>, fields: &mut Fields) {
    if request.session.serves_proxy_client() {
        return fields.put("cluster_enabled", 0);
    }
    let topology = request.server.context.topology.load();
    fields.put("cluster_enabled", 1);
    fields.put("cluster_state", if cluster::is_healthy(request, &topology) { "ok" } else { "fail" });
    fields.put("cluster_known_nodes", topology.nodes.len());
    fields.put("cluster_size", cluster::primary_count(&topology));
}

/// Writes the section `modules`.
pub(super) fn modules(_: &Request<'_>, fields: &mut Fields) {
    for Module { name, version, .. } in MODULES {
        fields.put(
            "module",
            format_args!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]"),
        );
    }
}
