//! The metrics page of a node: reads the current value of every family that [`catalog`] declares.
//!
//! Names follow Prometheus's conventions: base units, `_total` for counters, one prefix. An unknown value, for example before the
//! node serves, is omitted and never shown as zero. No counter falls while the process runs.

mod catalog;
mod continued;
mod device;
mod learning;
mod models;
mod origin;
mod page;
#[cfg(test)]
mod tests;

pub(crate) use continued::ContinuedCounters;

use crate::Status;
use catalog::Metric;
use page::Page;
use predis_cluster::{Running, links, redundancy};
use predis_engine::Budget;
use predis_leader::regions;
use predis_meta::Mode;
use predis_resp::CommandId;
use predis_server::stats::process;
use predis_server::stats::{BUCKETS, CrossSlotUsage, Latency, bound_us};
use predis_tls::Tls;
use predis_types::{NodeId, TenantId, lock};
use std::sync::atomic::Ordering::Relaxed;

/// Renders the node's current metrics in Prometheus's text format.
pub fn render(status: &Status) -> String {
    let mut page = Page::default();
    let node = status.node().to_string();
    page.family(&catalog::BUILD_INFO, &[(&[("version", env!("CARGO_PKG_VERSION")), ("node", &node)][..], 1)]);
    resources(&mut page, status);
    metadata(&mut page, status);
    clocks(&mut page, status);
    round_trips(&mut page, status);
    region_traffic(&mut page, status);
    if let Some(tls) = status.tls() {
        handshakes(&mut page, tls);
    }
    certificates(&mut page, status);
    if let Some(running) = status.running() {
        serving(&mut page, &running);
        replication(&mut page, &running);
        append_log(&mut page, &running);
        keys(&mut page, &running);
        learning::write(&mut page, &running, &mut lock(&status.continued_counters));
        models::write(&mut page, &running);
        origin::write(&mut page, &running);
        device::write(&mut page, &running.serving, &running.server);
        buffers(&mut page, &running);
        clients(&mut page, &running);
        commands(&mut page, &running);
    }
    page.finish()
}

fn resources(page: &mut Page, status: &Status) {
    let unlabelled = |value: Option<f64>| Vec::from_iter(value.map(|value| ([], value)));
    let seconds = process::cpu_ticks().map(|(system, user)| (system + user) as f64 / 100.0);
    page.family(&catalog::PROCESS_ID, &[([], std::process::id())]);
    page.family(&catalog::CPU_SECONDS_TOTAL, &unlabelled(seconds));
    page.family(
        &catalog::RESIDENT_MEMORY_BYTES,
        &unlabelled(process::resident_bytes().map(|bytes| bytes as f64)),
    );
    if let Some(bytes) = status.tunables().memory_bytes() {
        page.family(&catalog::NODE_MEMORY_LIMIT_BYTES, &unlabelled(Some(bytes as f64)));
    }
    page.family(&catalog::MAX_CLIENTS, &unlabelled(Some(status.tunables().max_clients() as f64)));
}

fn metadata(page: &mut Page, status: &Status) {
    let leadership = status.meta().leadership();
    let published = status.meta().published();
    let state = &published.state;
    page.family(&catalog::RAFT_TERM, &[(&[][..], leadership.term)]);
    page.family(&catalog::RAFT_IS_LEADER, &[(&[][..], u8::from(leadership.is_me))]);
    page.family(&catalog::RAFT_HAS_LEADER, &[(&[][..], u8::from(leadership.leader.is_some()))]);
    page.family(&catalog::RAFT_APPLIED_INDEX, &[(&[][..], published.index)]);
    let up = state.nodes().values().filter(|member| member.is_up()).count();
    page.family(
        &catalog::CLUSTER_NODES,
        &[(&[("status", "up")][..], up), (&[("status", "down")][..], state.nodes().len() - up)],
    );
    let leaving = state.nodes().values().filter(|member| member.mode == Mode::Leaving).count();
    page.family(&catalog::CLUSTER_NODES_LEAVING, &[(&[][..], leaving)]);
    page.family(&catalog::LEAVES_REFUSED_TOTAL, &[(&[][..], status.refused_leaves.load(Relaxed))]);
    let served = state.partitions().iter().filter(|partition| partition.primary.is_some()).count();
    page.family(
        &catalog::CLUSTER_PARTITIONS,
        &[(&[("primary", "yes")][..], served), (&[("primary", "no")][..], state.partitions().len() - served)],
    );
    page.family(
        &catalog::PARTITIONS_AWAITING_RECOVERY,
        &[(&[][..], regions::awaiting_recovery(state).count())],
    );
    let is_remote = regions::is_remote_node(state, status.node());
    page.family(&catalog::NODE_REMOTE, &[(&[][..], u8::from(is_remote))]);
    let is_under_replicated = redundancy::is_under_replicated(state);
    let under_replicated =
        state.partitions().iter().filter(|partition| is_under_replicated(partition)).count();
    page.family(&catalog::PARTITIONS_UNDER_REPLICATED, &[(&[][..], under_replicated)]);
    page.family(
        &catalog::PARTITIONS_LOST_TOTAL,
        &[(&[][..], state.partitions().iter().map(|partition| partition.lost).sum::<u64>())],
    );
}

fn clocks(page: &mut Page, status: &Status) {
    let offsets = status.lease_manager().clock_offsets();
    let seconds = offsets.iter().map(|(node, us)| (node, *us as f64 / 1e6));
    by_member(page, &catalog::CLOCK_OFFSET_SECONDS, "node", seconds);
}

fn round_trips(page: &mut Page, status: &Status) {
    let measured = links::measured(status.meta());
    let seconds = measured.iter().map(|(peer, round_trip)| (peer, round_trip.as_secs_f64()));
    by_member(page, &catalog::ROUND_TRIP_SECONDS, "peer", seconds);
}

fn region_traffic(page: &mut Page, status: &Status) {
    let traffic = links::region_traffic(status.meta(), status.node());
    let samples =
        traffic.iter().map(|((from, to), bytes)| ([("from", from.as_str()), ("to", to.as_str())], *bytes));
    page.family(&catalog::CROSS_REGION_BYTES_TOTAL, &Vec::from_iter(samples));
}

/// Writes a gauge with one sample per member, whose id is the value of `label`. Writes nothing if `values` is empty.
fn by_member<'a>(
    page: &mut Page,
    metric: &Metric,
    label: &str,
    values: impl Iterator<Item = (&'a NodeId, f64)>,
) {
    let values: Vec<(String, f64)> = values.map(|(member, value)| (member.to_string(), value)).collect();
    let labels: Vec<[(&str, &str); 1]> =
        values.iter().map(|(member, _)| [(label, member.as_str())]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(values.iter().map(|(_, value)| *value)).collect();
    if !samples.is_empty() {
        page.family(metric, &samples);
    }
}

fn handshakes(page: &mut Page, tls: &Tls) {
    let counts = tls.handshakes().counts();
    let labels: Vec<[(&str, &str); 2]> =
        counts.iter().map(|(port, result, _)| [("port", *port), ("result", *result)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(counts.iter().map(|(_, _, n)| *n)).collect();
    page.family(&catalog::TLS_HANDSHAKES_TOTAL, &samples);
}

fn certificates(page: &mut Page, status: &Status) {
    let member = status.tls();
    let port = status.standalone().and_then(|standalone| standalone.port_certificate());
    let is_failing = member.map(Tls::is_reload_failing).max(port.map(|port| port.is_reload_failing));
    for (metric, value) in [
        (&catalog::TLS_CERTIFICATE_EXPIRES_TIMESTAMP_SECONDS, member.map(Tls::expires_at_s)),
        (&catalog::TLS_CA_EXPIRES_TIMESTAMP_SECONDS, member.and_then(Tls::ca_expires_at_s)),
        (&catalog::TLS_PORT_CERTIFICATE_EXPIRES_TIMESTAMP_SECONDS, port.map(|port| port.expires_at_s)),
        (&catalog::TLS_RELOAD_FAILING, is_failing.map(i64::from)),
    ] {
        if let Some(value) = value {
            page.family(metric, &[(&[][..], value)]);
        }
    }
}

fn serving(page: &mut Page, running: &Running) {
    let serving = &running.serving;
    let uptime_us = serving.clock.mono_us().saturating_sub(serving.booted_us);
    page.family(&catalog::UPTIME_SECONDS, &[(&[][..], uptime_us as f64 / 1e6)]);
    page.family(&catalog::LEASE_VALID, &[(&[][..], u8::from(serving.lease.is_valid()))]);
    page.family(&catalog::PARTITIONS_SERVING, &[(&[][..], serving.engine.partitions.served().len())]);
    let effects = serving.engine.replication.effect_counts().by_kind();
    let labels: Vec<[(&str, &str); 1]> = effects.iter().map(|(kind, _)| [("kind", *kind)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(effects.iter().map(|(_, n)| *n)).collect();
    page.family(&catalog::EFFECTS_TOTAL, &samples);
}

fn replication(page: &mut Page, running: &Running) {
    let engine = &running.serving.engine;
    let progress = engine.replication.progress();
    page.family(&catalog::REPLICATION_LAG_ENTRIES, &[(&[][..], progress.lag)]);
    page.family(&catalog::REPLICATION_COPIES_BEING_MADE, &[(&[][..], progress.full_syncs)]);
    page.family(&catalog::REPLICATION_LOG_BYTES, &[(&[][..], progress.log_bytes)]);
    page.family(&catalog::REPLICATION_OVERLOADED_LINKS, &[(&[][..], engine.replication.overloaded_links())]);
    page.family(&catalog::REPLICATION_GRPC_LINKS, &[(&[][..], engine.replication.grpc_links())]);
    let replicas = engine.executor.replica_readiness();
    page.family(
        &catalog::REPLICA_COPIES,
        &[
            (&[("readable", "yes")][..], replicas.readable),
            (&[("readable", "no")][..], replicas.total - replicas.readable),
        ],
    );
    if let Some(stale_us) = replicas.stale_us {
        page.family(&catalog::REPLICA_STALENESS_SECONDS, &[(&[][..], stale_us as f64 / 1e6)]);
    }
    let counts = engine.replication.counts();
    let counters = [
        (&catalog::REPLICATION_APPLIED_TOTAL, &counts.applied),
        (&catalog::REPLICATION_PAGES_TOTAL, &counts.pages),
        (&catalog::REPLICATION_PROMOTIONS_TOTAL, &counts.promotions),
        (&catalog::REPLICATION_SPOILED_TOTAL, &counts.forced_resyncs),
        (&catalog::REPLICATION_LEFT_BEHIND_TOTAL, &counts.left_behind),
        (&catalog::REPLICATION_LOST_ENTRIES_TOTAL, &counts.lost),
    ];
    for (metric, count) in counters {
        page.family(metric, &[(&[][..], count.load(Relaxed))]);
    }
    page.family(
        &catalog::REPLICATION_PAGE_SECONDS_TOTAL,
        &[(&[][..], counts.page_us.load(Relaxed) as f64 / 1e6)],
    );
    page.family(
        &catalog::REPLICATION_LONGEST_PAGE_SECONDS,
        &[(&[][..], counts.longest_page_us.load(Relaxed) as f64 / 1e6)],
    );
}

fn append_log(page: &mut Page, running: &Running) {
    let log = predis_persistence::append_log::status(&running.serving.storage);
    let values = [
        (&catalog::APPEND_LOG_ENABLED, u64::from(log.is_enabled)),
        (&catalog::APPEND_LOG_FAILING, u64::from(log.write_error.is_some())),
        (&catalog::APPEND_LOG_LOADING, u64::from(log.loading.is_some())),
        (&catalog::APPEND_LOG_SIZE_BYTES, log.size_bytes),
        (&catalog::APPEND_LOG_BASE_BYTES, log.base_bytes),
        (&catalog::APPEND_LOG_QUEUED_BYTES, log.queued_bytes),
        (&catalog::APPEND_LOG_WRITTEN_BYTES_TOTAL, log.written_bytes),
        (&catalog::APPEND_LOG_SYNCS_TOTAL, log.syncs),
        (&catalog::APPEND_LOG_DELAYED_SYNCS_TOTAL, log.delayed_syncs),
        (&catalog::APPEND_LOG_COMPACTING, u64::from(log.is_compacting)),
        (&catalog::APPEND_LOG_COMPACTION_FAILED, u64::from(log.has_compaction_failed)),
        (&catalog::APPEND_LOG_COMPACTIONS_TOTAL, log.compactions),
    ];
    for (metric, value) in values {
        page.family(metric, &[(&[][..], value)]);
    }
    page.family(&catalog::APPEND_LOG_SYNC_SECONDS_TOTAL, &[(&[][..], log.sync_us as f64 / 1e6)]);
    // The engine measures the free space only once it has applied the `appendonly` setting.
    if running.serving.engine.log.status().is_enabled {
        page.family(&catalog::APPEND_LOG_FREE_BYTES, &[(&[][..], log.free_bytes)]);
    }
}

fn keys(page: &mut Page, running: &Running) {
    let serving = &running.serving;
    let state = serving.meta.published().state;
    let tenants: Vec<(TenantId, &str)> = state.tenants().values().map(|t| (t.id, t.name.as_str())).collect();
    let stats: Vec<_> = tenants.iter().map(|(id, _)| serving.engine.memory.cumulative_stats(*id)).collect();
    let labels: Vec<[(&str, &str); 1]> = tenants.iter().map(|(_, name)| [("tenant", *name)]).collect();
    let by_tenant = |value: fn(&predis_shard::Stats) -> u64| -> Vec<_> {
        labels.iter().map(|label| &label[..]).zip(stats.iter().map(value)).collect()
    };
    page.family(&catalog::KEYS, &by_tenant(|stats| stats.keys));
    page.family(&catalog::KEYS_EXPIRING, &by_tenant(|stats| stats.expiring));
    page.family(&catalog::KEYSPACE_HITS_TOTAL, &by_tenant(|stats| stats.counters.hits));
    page.family(&catalog::KEYSPACE_MISSES_TOTAL, &by_tenant(|stats| stats.counters.misses));
    page.family(&catalog::EXPIRED_KEYS_TOTAL, &by_tenant(|stats| stats.counters.expired));
    page.family(&catalog::EVICTED_KEYS_TOTAL, &by_tenant(|stats| stats.counters.evicted));
    page.family(&catalog::MEASURED_HITS_TOTAL, &by_tenant(|stats| stats.counters.hits_with_cost));
    let saved = stats.iter().map(|stats| stats.counters.saved_us as f64 / 1e6);
    page.family(&catalog::ORIGIN_SAVED_SECONDS_TOTAL, &Vec::from_iter(labels.iter().copied().zip(saved)));
    let connections: Vec<u64> = tenants
        .iter()
        .map(|(id, _)| serving.access.tenant(*id).map_or(0, |gate| gate.connections()))
        .collect();
    let samples: Vec<_> = labels.iter().map(|label| &label[..]).zip(connections).collect();
    page.family(&catalog::TENANT_CONNECTIONS, &samples);
    budgets(page, running, &tenants);
    search_indexes(page, running, &tenants);
    let full = state.tenants().values().map(|tenant| u8::from(tenant.full_cache));
    page.family(&catalog::FULL_CACHE, &Vec::from_iter(labels.iter().copied().zip(full)));
    let syncs = tenants.iter().map(|(id, _)| serving.engine.memory.evicting_syncs(*id));
    page.family(&catalog::EVICTING_SYNCS_TOTAL, &Vec::from_iter(labels.iter().copied().zip(syncs)));
    if let Some(bytes) = serving.engine.memory.limit_bytes() {
        page.family(&catalog::MEMORY_BUDGET_BYTES, &[(&[][..], bytes)]);
    }
}

/// The most indexes of a tenant that have series of their own. The smaller ones are added up under an empty name.
const MAX_NAMED_INDEXES: usize = 256;

fn search_indexes(page: &mut Page, running: &Running, tenants: &[(TenantId, &str)]) {
    let mut all = Vec::new();
    for (id, tenant) in tenants {
        let indexes = running.serving.engine.indexes.of(*id).into_iter().map(|(name, index)| {
            let summary = index.recent_summary();
            (name, [summary.documents, summary.memory_bytes, summary.backlog, summary.unlinked_vectors])
        });
        let mut indexes: Vec<_> = indexes.collect();
        if indexes.len() > MAX_NAMED_INDEXES {
            indexes.sort_by_key(|(_, [_, memory_bytes, ..])| std::cmp::Reverse(*memory_bytes));
            let add =
                |sums: [u64; 4], (_, values): (_, [u64; 4])| std::array::from_fn(|at| sums[at] + values[at]);
            let rest = indexes.drain(MAX_NAMED_INDEXES..).fold([0; 4], add);
            indexes.push(("".into(), rest));
        }
        all.extend(indexes.into_iter().map(|(name, values)| (*tenant, name, values)));
    }
    let mut samples: [Vec<_>; 4] = Default::default();
    for (tenant, name, values) in &all {
        for (family, value) in samples.iter_mut().zip(values) {
            family.push(([("tenant", *tenant), ("index", &**name)], *value));
        }
    }
    let [documents, memory_bytes, backlog, unlinked_vectors] = samples;
    page.family(&catalog::SEARCH_DOCUMENTS, &documents);
    page.family(&catalog::SEARCH_MEMORY_BYTES, &memory_bytes);
    page.family(&catalog::SEARCH_BACKLOG_KEYS, &backlog);
    page.family(&catalog::SEARCH_UNLINKED_VECTORS, &unlinked_vectors);
}

/// Writes the memory that each tenant's primaries and replicas use, and their limits where it has any.
fn budgets(page: &mut Page, running: &Running, tenants: &[(TenantId, &str)]) {
    type Value = fn(&Budget) -> Option<u64>;
    let engine = &running.serving.engine;
    let budgets: Vec<_> =
        tenants.iter().filter_map(|(id, name)| Some((name, engine.memory.budget(*id)?))).collect();
    let families: [(&Metric, Value); 4] = [
        (&catalog::MEMORY_USED_BYTES, |budget| Some(budget.used_bytes)),
        (&catalog::MEMORY_LIMIT_BYTES, |budget| budget.limit_bytes),
        (&catalog::REPLICA_MEMORY_USED_BYTES, |budget| Some(budget.replica_bytes)),
        (&catalog::REPLICA_MEMORY_LIMIT_BYTES, |budget| budget.replica_limit_bytes),
    ];
    for (metric, value) in families {
        let values = budgets.iter().filter_map(|(name, budget)| Some(([("tenant", **name)], value(budget)?)));
        let values: Vec<([(&str, &str); 1], u64)> = values.collect();
        let samples: Vec<_> = values.iter().map(|(labels, value)| (&labels[..], *value)).collect();
        if !samples.is_empty() {
            page.family(metric, &samples);
        }
    }
}

fn buffers(page: &mut Page, running: &Running) {
    let counts = running.server.buffer_counts();
    page.family(&catalog::SPANS_DROPPED_TOTAL, &[([], counts.spans_dropped)]);
    page.family(&catalog::NOTES_DROPPED_TOTAL, &[([], counts.bus_messages_dropped)]);
    page.family(
        &catalog::ACCESS_EVENTS_TOTAL,
        &[([("result", "taken")], counts.events_drained), ([("result", "dropped")], counts.events_dropped)],
    );
}

fn clients(page: &mut Page, running: &Running) {
    let stats = running.server.stats();
    page.family(&catalog::CONNECTED_CLIENTS, &[(&[][..], running.server.client_count())]);
    page.family(
        &catalog::CONNECTIONS_TOTAL,
        &[
            (&[("result", "accepted")][..], stats.connections_received()),
            (&[("result", "refused")][..], stats.connections_rejected()),
        ],
    );
    page.family(&catalog::CLIENTS_CUT_OFF_TOTAL, &[(&[][..], stats.query_buffer_disconnections())]);
    page.family(&catalog::EVICTED_CLIENTS_TOTAL, &[(&[][..], running.server.client_limits.evicted.total())]);
    page.family(&catalog::FORWARDED_COMMANDS_TOTAL, &[(&[][..], stats.forwarded())]);
    page.family(
        &catalog::NETWORK_BYTES_TOTAL,
        &[
            (&[("direction", "in")][..], stats.net_in_bytes()),
            (&[("direction", "out")][..], stats.net_out_bytes()),
        ],
    );
    let tracking = running.serving.tracking.client_count();
    page.family(&catalog::TRACKING_CLIENTS, &[(&[][..], tracking)]);
    let denials = running.serving.access.denial_counts();
    let labels: Vec<[(&str, &str); 1]> = denials.iter().map(|(reason, _)| [("reason", *reason)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(denials.iter().map(|(_, n)| *n)).collect();
    page.family(&catalog::REFUSALS_TOTAL, &samples);
    let errors = stats.errors();
    let labels: Vec<[(&str, &str); 1]> = errors.iter().map(|(code, _)| [("code", *code)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(errors.iter().map(|(_, n)| *n)).collect();
    page.family(&catalog::ERRORS_TOTAL, &samples);
    let cross_slot = stats.cross_slot_errors();
    let labels: Vec<[(&str, &str); 1]> = cross_slot.iter().map(|(id, _)| [("command", id.name())]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(cross_slot.iter().map(|(_, n)| *n)).collect();
    page.family(&catalog::CROSSSLOT_ERRORS_TOTAL, &samples);
    cross_slot_usage(page, running);
}

fn cross_slot_usage(page: &mut Page, running: &Running) {
    let rows = running.server.cross_slot_usage();
    let mut family = |metric, value: fn(&CrossSlotUsage) -> f64| {
        let samples = rows
            .iter()
            .map(|row| ([("command", row.command), ("script", row.script.as_str())], value(&row.usage)));
        page.family(metric, &samples.collect::<Vec<_>>());
    };
    family(&catalog::CROSSSLOT_OPERATIONS_TOTAL, |usage| usage.calls as f64);
    family(&catalog::CROSSSLOT_LOCK_WAIT_SECONDS_TOTAL, |usage| usage.lock_wait.as_secs_f64());
    family(&catalog::CROSSSLOT_RESTARTS_TOTAL, |usage| usage.restarts as f64);
    family(&catalog::CROSSSLOT_LOCK_FAILURES_TOTAL, |usage| usage.lock_failures as f64);
    let costly = rows.iter().filter_map(|row| {
        Some((
            [
                ("command", row.command),
                ("script", row.script.as_str()),
                ("prefix", row.costly_prefix.as_deref()?),
            ],
            1.0,
        ))
    });
    page.family(&catalog::CROSSSLOT_COSTLY_SCRIPTS, &costly.collect::<Vec<_>>());
}

fn commands(page: &mut Page, running: &Running) {
    let [external, internal] = running.server.stats().split_by_origin();
    // Both histograms use the same reading of the internal calls, so that their difference, the calls by clients, never falls.
    let internal: Vec<Latency> = CommandId::ALL.iter().map(|id| internal.latency(*id)).collect();
    let all = CommandId::ALL.iter().zip(&internal).map(|(id, part)| external.latency(*id).merged(part));
    latencies(page, &catalog::COMMAND_DURATION_SECONDS, all);
    latencies(page, &catalog::INTERNAL_COMMAND_DURATION_SECONDS, internal.into_iter());
}

/// Writes a histogram with a series for each command that has been called. `latencies` is in the order of [`CommandId::ALL`].
fn latencies(page: &mut Page, metric: &Metric, latencies: impl Iterator<Item = Latency>) {
    page.header(metric);
    for (id, latency) in CommandId::ALL.iter().zip(latencies).filter(|(_, latency)| latency.count > 0) {
        let bounds = (0..BUCKETS).map(|bucket| bound_us(bucket).map(|us| us as f64 / 1e6));
        let buckets = bounds.zip(latency.buckets);
        page.series(metric, &[("command", id.name())], buckets, latency.sum_ns as f64 / 1e9);
    }
}
