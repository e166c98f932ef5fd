//! The INFO sections of counters: stats, commandstats, errorstats, latencystats and keyspace.

use super::{Fields, OtherNodes, Request};
use predis_resp::CommandId;
use std::sync::atomic::Ordering::Relaxed;

/// Writes the `stats` section: the tenant's counters, and the node's totals if the user has cluster scope.
pub(super) fn stats(request: &Request<'_>, others: &OtherNodes, fields: &mut Fields) {
    let counters = match others.primary {
        Some(primary) => primary.counters,
        None => request.server.context.engine.memory.stats(request.session.tenant()).counters,
    };
    if request.has_cluster_scope() {
        node_totals(request, fields);
        fields.put("sync_full", request.server.redis_replicas.full_syncs.load(Relaxed));
    }
    fields.put("expired_keys", counters.expired);
    fields.put("evicted_keys", counters.evicted);
    fields.put("keyspace_hits", counters.hits);
    fields.put("keyspace_misses", counters.misses);
    if let Some(missing) = others.missing_partitions {
        fields.put("keyspace_missing_partitions", missing);
    }
    for (name, source) in ["pubsub_channels", "pubsub_patterns", "pubsubshard_channels"]
        .into_iter()
        .zip(crate::pubsub::channels::SubscriptionKind::ALL)
    {
        fields.put(name, request.server.context.channels.active_count(request.session.tenant(), source));
    }
}

/// Writes the counters that cover all tenants.
fn node_totals(request: &Request<'_>, fields: &mut Fields) {
    let stats = request.server.stats.since_reset();
    let rates = request.server.stats.per_second();
    let kibibytes = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
    fields.put("total_connections_received", stats.connections_received());
    fields.put("total_commands_processed", stats.commands_processed());
    fields.put("instantaneous_ops_per_sec", rates.commands);
    fields.put("total_net_input_bytes", stats.net_in_bytes());
    fields.put("total_net_output_bytes", stats.net_out_bytes());
    // Despite the name, Redis reports these fields in kibibytes per second.
    fields.put("instantaneous_input_kbps", kibibytes(rates.net_in_bytes));
    fields.put("instantaneous_output_kbps", kibibytes(rates.net_out_bytes));
    fields.put("rejected_connections", stats.connections_rejected());
    fields.put("client_query_buffer_limit_disconnections", stats.query_buffer_disconnections());
    let limits = &request.server.client_limits;
    fields.put("client_output_buffer_limit_disconnections", limits.over_output_limit.since_reset());
    fields.put("evicted_clients", limits.evicted.since_reset());
    fields.put("migrate_cached_sockets", 0);
    let tracking = request.server.context.tracking.totals();
    fields.put("tracking_total_keys", tracking.keys);
    fields.put("tracking_total_items", tracking.items);
    fields.put("tracking_total_prefixes", tracking.prefixes);
    fields.put("total_error_replies", stats.error_replies());
    for (id, count) in stats.cross_slot_errors() {
        fields.put(&format!("crossslot_errors_{}", id.name().replace('|', "_")), count);
    }
    fields.put("total_reads_processed", stats.reads());
    fields.put("total_writes_processed", stats.writes());
    for (reason, count) in request.server.context.access.denial_counts() {
        match reason {
            "auth" | "key" | "channel" => fields.put(&format!("acl_access_denied_{reason}"), count),
            "command" => fields.put("acl_access_denied_cmd", count),
            _ => {}
        }
    }
}

/// Writes the `commandstats` section, with a line for each command that was called or rejected.
pub(super) fn commands(request: &Request<'_>, fields: &mut Fields) {
    for id in CommandId::ALL {
        let totals = request.server.stats.since_reset().command(*id);
        if totals.calls + totals.rejected == 0 {
            continue;
        }
        let per_call = totals.usec as f64 / totals.calls.max(1) as f64;
        fields.put(
            &format!("cmdstat_{}", id.name()),
            format_args!(
                "calls={},usec={},usec_per_call={per_call:.2},rejected_calls={},failed_calls={}",
                totals.calls, totals.usec, totals.rejected, totals.failed
            ),
        );
    }
}

/// Writes the `errorstats` section, with a line for each error code.
pub(super) fn errors(request: &Request<'_>, fields: &mut Fields) {
    for (code, count) in request.server.stats.since_reset().errors_by_name() {
        fields.put(&format!("errorstat_{code}"), format_args!("count={count}"));
    }
}

/// Writes the `latencystats` section, with a line for each command that was measured.
pub(super) fn latency(request: &Request<'_>, fields: &mut Fields) {
    for id in CommandId::ALL {
        let latency = request.server.stats.since_reset().latency(*id);
        if latency.count == 0 {
            continue;
        }
        let [p50, p95, p99, p999] = [50.0, 95.0, 99.0, 99.9].map(|percent| latency.percentile_us(percent));
        fields.put(
            &format!("latency_percentiles_usec_{}", id.name()),
            format_args!("p50={p50}.000,p99={p99}.000,p99.9={p999}.000,p95={p95}.000"),
        );
    }
}

/// Writes the `keyspace` section, with a line for each of the tenant's databases that has keys.
pub(super) fn keyspace(request: &Request<'_>, others: &OtherNodes, fields: &mut Fields) {
    let context = &request.server.context;
    let now_ms = u128::from(context.time.now_ms());
    let local = context.engine.memory.database_stats(request.session.tenant());
    for (number, (local, others)) in local.iter().zip(&others.databases).enumerate() {
        let keys = local.keys + others.keys;
        let expiring = local.expiring + others.expiring;
        let local_ttl_sum_ms = local.expire_at_sum_ms.saturating_sub(now_ms * u128::from(local.expiring));
        let ttl_ms = (local_ttl_sum_ms + others.ttl_sum_ms).checked_div(expiring.into()).unwrap_or(0);
        if keys > 0 {
            fields
                .put(&format!("db{number}"), format_args!("keys={keys},expires={expiring},avg_ttl={ttl_ms}"));
        }
    }
}
