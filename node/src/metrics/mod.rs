//! The metrics page of a node: what is measured, under which name.
//!
//! Names follow Prometheus's conventions: base units, `_total` for counters, one prefix. What is not known at a
//! moment (a node that does not serve yet) is left out, never shown as zero.

mod device;
mod learning;
mod page;

use crate::links;
use crate::node::{Running, Status};
use crate::tls::Tls;
use page::Page;
use predis_engine::Budget;
use predis_resp::CommandId;
use predis_server::process;
use predis_server::stats::{BUCKETS, bound_us};
use predis_types::{NodeId, TenantId};
use std::sync::atomic::Ordering::Relaxed;

/// The page as of now.
pub fn render(status: &Status) -> String {
    let mut page = Page::default();
    let node = status.node().to_string();
    page.gauge(
        "predis_build_info",
        "The version that runs, and the node it runs as.",
        &[(&[("version", env!("CARGO_PKG_VERSION")), ("node", &node)][..], 1)],
    );
    resources(&mut page, status);
    metadata(&mut page, status);
    clocks(&mut page, status);
    round_trips(&mut page, status);
    if let Some(tls) = status.tls() {
        handshakes(&mut page, tls);
    }
    if let Some(running) = status.running() {
        serving(&mut page, &running);
        replication(&mut page, &running);
        keys(&mut page, &running);
        learning::write(&mut page, &running);
        device::write(&mut page, &running.serving, &running.front);
        let dropped = running.front.insight.spans.dropped.load(std::sync::atomic::Ordering::Relaxed);
        page.counter("predis_spans_dropped_total", "Spans that nobody took in time.", &[([], dropped)]);
        clients(&mut page, &running);
        commands(&mut page, &running);
    }
    page.finish()
}

fn resources(page: &mut Page, status: &Status) {
    let one = |value: Option<f64>| Vec::from_iter(value.map(|value| ([], value)));
    let seconds = process::cpu_ticks().map(|(system, user)| (system + user) as f64 / 100.0);
    page.counter("predis_cpu_seconds_total", "The processor time of the process.", &one(seconds));
    page.gauge(
        "predis_resident_memory_bytes",
        "The memory of the process.",
        &one(process::resident_bytes().map(|bytes| bytes as f64)),
    );
    if let Some(bytes) = status.tunables().memory_bytes() {
        page.gauge(
            "predis_node_memory_limit_bytes",
            "What all keys and copies may take.",
            &one(Some(bytes as f64)),
        );
    }
    page.gauge(
        "predis_max_clients",
        "How many clients may be connected.",
        &one(Some(status.tunables().max_clients() as f64)),
    );
}

fn metadata(page: &mut Page, status: &Status) {
    let leadership = status.meta().leadership();
    let published = status.meta().published();
    let state = &published.state;
    page.gauge("predis_raft_term", "The term of the metadata group.", &[(&[][..], leadership.term)]);
    page.gauge(
        "predis_raft_is_leader",
        "1 on the member that leads the metadata group.",
        &[(&[][..], u8::from(leadership.is_me))],
    );
    page.gauge(
        "predis_raft_has_leader",
        "1 while this member knows who leads.",
        &[(&[][..], u8::from(leadership.leader.is_some()))],
    );
    page.gauge(
        "predis_raft_applied_index",
        "The index of the last metadata log entry applied here.",
        &[(&[][..], published.index)],
    );
    let up = state.nodes().values().filter(|member| member.is_up()).count();
    page.gauge(
        "predis_cluster_nodes",
        "Members of the cluster by status.",
        &[(&[("status", "up")][..], up), (&[("status", "down")][..], state.nodes().len() - up)],
    );
    let served = state.partitions().iter().filter(|partition| partition.primary.is_some()).count();
    page.gauge(
        "predis_cluster_partitions",
        "Partitions of the cluster, with and without a primary.",
        &[(&[("primary", "yes")][..], served), (&[("primary", "no")][..], state.partitions().len() - served)],
    );
    page.counter(
        "predis_partitions_lost_total",
        "How often a partition was lost and started anew, empty, over the life of the cluster.",
        &[(&[][..], state.partitions().iter().map(|partition| partition.lost).sum::<u64>())],
    );
}

fn clocks(page: &mut Page, status: &Status) {
    let offsets = status.desk().clock_offsets();
    let help = "By how much a member's wall clock is ahead of the median, as the leader hears.";
    let seconds = offsets.iter().map(|(node, us)| (node, *us as f64 / 1e6));
    by_member(page, ("predis_clock_offset_seconds", help), "node", seconds);
}

fn round_trips(page: &mut Page, status: &Status) {
    let measured = links::measured(status.meta());
    let help = "The round trip to another member: its quickest answer of the last seconds.";
    let seconds = measured.iter().map(|(peer, took)| (peer, took.as_secs_f64()));
    by_member(page, ("predis_round_trip_seconds", help), "peer", seconds);
}

/// A gauge with a sample for each member, which `label` names; nothing where there is none.
fn by_member<'a>(
    page: &mut Page,
    (name, help): (&str, &str),
    label: &str,
    values: impl Iterator<Item = (&'a NodeId, f64)>,
) {
    let values: Vec<(String, f64)> = values.map(|(member, value)| (member.to_string(), value)).collect();
    let labels: Vec<[(&str, &str); 1]> =
        values.iter().map(|(member, _)| [(label, member.as_str())]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(values.iter().map(|(_, value)| *value)).collect();
    if !samples.is_empty() {
        page.gauge(name, help, &samples);
    }
}

fn handshakes(page: &mut Page, tls: &Tls) {
    let counts = tls.handshakes().counts();
    let labels: Vec<[(&str, &str); 2]> =
        counts.iter().map(|(port, result, _)| [("port", *port), ("result", *result)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(counts.iter().map(|(_, _, n)| *n)).collect();
    page.counter("predis_tls_handshakes_total", "TLS handshakes by port and result.", &samples);
    page.gauge(
        "predis_tls_certificate_expires_timestamp_seconds",
        "When the certificate that new connections get expires, in Unix time.",
        &[(&[][..], tls.expires_at_s())],
    );
}

fn serving(page: &mut Page, running: &Running) {
    let serving = &running.serving;
    let uptime_us = serving.clock.mono_us().saturating_sub(serving.booted_us);
    page.gauge(
        "predis_uptime_seconds",
        "How long this incarnation has served.",
        &[(&[][..], uptime_us as f64 / 1e6)],
    );
    page.gauge(
        "predis_lease_valid",
        "Whether the node holds its lease and may serve: 0 or 1.",
        &[(&[][..], u8::from(serving.lease.is_valid()))],
    );
    page.gauge(
        "predis_partitions_serving",
        "Partitions that this node serves as primary at this moment.",
        &[(&[][..], serving.engine.partitions.served().len())],
    );
    let effects = serving.engine.replication.effect_counts().by_kind();
    let labels: Vec<[(&str, &str); 1]> = effects.iter().map(|(kind, _)| [("kind", *kind)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(effects.iter().map(|(_, n)| *n)).collect();
    page.counter("predis_effects_total", "Effects of commands, expiry and eviction on shards.", &samples);
}

fn replication(page: &mut Page, running: &Running) {
    let shards = &running.serving.engine;
    let progress = shards.replication.progress();
    page.gauge(
        "predis_replication_lag_entries",
        "How many entries the in-sync replica that has the fewest is behind, at most over this node's partitions.",
        &[(&[][..], progress.lag)],
    );
    page.gauge(
        "predis_replication_copies_being_made",
        "Copies of this node's partitions that are being made on other nodes.",
        &[(&[][..], progress.copying)],
    );
    page.gauge(
        "predis_replication_log_bytes",
        "What is kept of changes for replicas that do not have them yet, or may ask for them.",
        &[(&[][..], progress.log_bytes)],
    );
    let standby = shards.executor.standby();
    page.gauge(
        "predis_replica_copies",
        "Copies that this node holds for other primaries: those that READONLY reads are answered from, and others.",
        &[
            (&[("readable", "yes")][..], standby.readable),
            (&[("readable", "no")][..], standby.copies - standby.readable),
        ],
    );
    if let Some(stale_us) = standby.stale_us {
        page.gauge(
            "predis_replica_staleness_seconds",
            "How much of what happened a readable copy here may lack at most, in time; of the oldest one.",
            &[(&[][..], stale_us as f64 / 1e6)],
        );
    }
    let counts = shards.replication.counts();
    let counters = [
        ("predis_replication_applied_total", "Entries applied for other primaries.", &counts.applied),
        ("predis_replication_pages_total", "Pages of copies sent to replicas.", &counts.pages),
        ("predis_replication_promotions_total", "Copies that became the primary's.", &counts.promotions),
        (
            "predis_replication_spoiled_total",
            "Copies made anew here because they could not take in what they were told.",
            &counts.spoiled,
        ),
        (
            "predis_replication_lost_entries_total",
            "Entries that were lost with a primary, at least: it is known to have had them, its successor had not.",
            &counts.lost,
        ),
    ];
    for (name, help, count) in counters {
        page.counter(name, help, &[(&[][..], count.load(Relaxed))]);
    }
    page.counter(
        "predis_replication_page_seconds_total",
        "For how long partitions were locked to read the pages of copies.",
        &[(&[][..], counts.page_us.load(Relaxed) as f64 / 1e6)],
    );
    page.gauge(
        "predis_replication_longest_page_seconds",
        "The longest of these times since the node started.",
        &[(&[][..], counts.longest_page_us.load(Relaxed) as f64 / 1e6)],
    );
}

fn keys(page: &mut Page, running: &Running) {
    let serving = &running.serving;
    let state = serving.meta.published().state;
    let tenants: Vec<(TenantId, &str)> = state.tenants().values().map(|t| (t.id, t.name.as_str())).collect();
    let stats: Vec<_> = tenants.iter().map(|(id, _)| serving.engine.memory.stats(*id)).collect();
    let labels: Vec<[(&str, &str); 1]> = tenants.iter().map(|(_, name)| [("tenant", *name)]).collect();
    let of = |value: fn(&predis_shard::Stats) -> u64| -> Vec<_> {
        labels.iter().map(|label| &label[..]).zip(stats.iter().map(value)).collect()
    };
    page.gauge("predis_keys", "Keys stored on this node.", &of(|stats| stats.keys));
    page.gauge("predis_keys_expiring", "Keys that expire at some time.", &of(|stats| stats.expiring));
    page.gauge("predis_memory_used_bytes", "What the keys take of the budget.", &of(|stats| stats.cost));
    page.counter("predis_keyspace_hits_total", "Keys found by reads.", &of(|stats| stats.counters.hits));
    page.counter(
        "predis_keyspace_misses_total",
        "Keys not found by reads.",
        &of(|stats| stats.counters.misses),
    );
    page.counter("predis_expired_keys_total", "Keys that expired.", &of(|stats| stats.counters.expired));
    page.counter("predis_evicted_keys_total", "Keys that were evicted.", &of(|stats| stats.counters.evicted));
    let connections: Vec<u64> = tenants
        .iter()
        .map(|(id, _)| serving.access.tenant(*id).map_or(0, |gate| gate.connections()))
        .collect();
    let samples: Vec<_> = labels.iter().map(|label| &label[..]).zip(connections).collect();
    page.gauge("predis_tenant_connections", "Client connections of each tenant's users.", &samples);
    budgets(page, running, &tenants);
    if let Some(bytes) = serving.engine.memory.bytes() {
        page.gauge("predis_memory_budget_bytes", "The node's memory budget.", &[(&[][..], bytes)]);
    }
}

/// What tenants' keys and copies may take, where there is a bound.
fn budgets(page: &mut Page, running: &Running, tenants: &[(TenantId, &str)]) {
    type Value = fn(&Budget) -> Option<u64>;
    let shards = &running.serving.engine;
    let budgets: Vec<_> =
        tenants.iter().filter_map(|(id, name)| Some((name, shards.memory.budget(*id)?))).collect();
    let families: [(&str, &str, Value); 3] = [
        ("predis_memory_limit_bytes", "What the keys may take at this moment.", |of| of.limit_bytes),
        ("predis_replica_memory_used_bytes", "What copies for other primaries take.", |of| {
            Some(of.replica_bytes)
        }),
        ("predis_replica_memory_limit_bytes", "What these should take at most.", |of| of.replica_limit_bytes),
    ];
    for (family, help, value) in families {
        let known = budgets.iter().filter_map(|(name, of)| Some(([("tenant", **name)], value(of)?)));
        let known: Vec<([(&str, &str); 1], u64)> = known.collect();
        let samples: Vec<_> = known.iter().map(|(labels, value)| (&labels[..], *value)).collect();
        if !samples.is_empty() {
            page.gauge(family, help, &samples);
        }
    }
}

fn clients(page: &mut Page, running: &Running) {
    let stats = running.front.stats();
    page.counter(
        "predis_notes_dropped_total",
        "Published messages and other notes that may not have reached another node.",
        &[(&[][..], running.serving.channels.relay.dropped())],
    );
    page.gauge("predis_connected_clients", "Client connections.", &[(&[][..], running.front.client_count())]);
    page.counter(
        "predis_connections_total",
        "Client connections accepted and refused.",
        &[
            (&[("result", "accepted")][..], stats.connections_received()),
            (&[("result", "refused")][..], stats.connections_refused()),
        ],
    );
    page.counter(
        "predis_clients_cut_off_total",
        "Clients disconnected because they sent more than client_query_buffer_limit before they read their replies.",
        &[(&[][..], stats.clients_cut_off())],
    );
    page.counter(
        "predis_forwarded_commands_total",
        "Commands that the proxy endpoint has sent on, and that their owner counts too.",
        &[(&[][..], stats.forwarded())],
    );
    page.counter(
        "predis_network_bytes_total",
        "Bytes to and from clients.",
        &[
            (&[("direction", "in")][..], stats.net_in_bytes()),
            (&[("direction", "out")][..], stats.net_out_bytes()),
        ],
    );
    let tracking = running.serving.tracking.client_count();
    page.gauge(
        "predis_tracking_clients",
        "Connections that keep copies of what they read.",
        &[(&[][..], tracking)],
    );
    let refusals = running.serving.access.refusal_counts();
    let labels: Vec<[(&str, &str); 1]> = refusals.iter().map(|(reason, _)| [("reason", *reason)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(refusals.iter().map(|(_, n)| *n)).collect();
    page.counter(
        "predis_refusals_total",
        "Refused for who somebody is: certificates, users, roles, quotas.",
        &samples,
    );
    let errors = stats.errors();
    let labels: Vec<[(&str, &str); 1]> = errors.iter().map(|(code, _)| [("code", *code)]).collect();
    let samples: Vec<_> = labels.iter().map(|l| &l[..]).zip(errors.iter().map(|(_, n)| *n)).collect();
    page.counter("predis_errors_total", "Error replies by code.", &samples);
}

fn commands(page: &mut Page, running: &Running) {
    const NAME: &str = "predis_command_duration_seconds";
    let stats = running.front.stats();
    page.histogram(NAME, "Time from a command's parsing to its reply, a batch's time split evenly.");
    for id in CommandId::ALL.iter().copied() {
        let latency = stats.latency(id);
        if latency.count > 0 {
            let bounds = (0..BUCKETS).map(|bucket| bound_us(bucket).map(|us| us as f64 / 1e6));
            let buckets = bounds.zip(latency.buckets);
            page.series(NAME, &[("command", id.name())], buckets, latency.sum_ns as f64 / 1e9);
        }
    }
}
