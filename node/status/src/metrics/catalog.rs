//! The catalog of metrics: the name, type, unit, labels and HELP text of every family that a node exports.
//!
//! [`Page`](super::page::Page) writes only families that are declared here, and `docs/reference/metrics.md` is generated
//! from the same declarations. A family that nothing exports is reported as dead code.

/// The Prometheus type of a metric family.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Kind {
    /// Returns the type as it is written in a `# TYPE` line.
    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

/// The description of one metric family.
pub(super) struct Metric {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// The label names of every sample, in order. A histogram's `le` is not listed.
    pub(super) labels: &'static [&'static str],
    pub(super) help: &'static str,
}

/// Declares a constant for each family and, for tests, `SECTIONS`, which lists all of them.
macro_rules! catalog {
    ($($section:literal {
        $($constant:ident = $kind:ident($name:literal, $unit:literal, [$($label:literal),*]) $help:literal;)+
    })+) => {
        $($(
            pub(super) const $constant: Metric =
                Metric { name: $name, kind: Kind::$kind, labels: &[$($label),*], help: $help };
        )+)+

        /// The sections of the reference page: a heading, and each family with its unit.
        #[cfg(test)]
        pub(super) const SECTIONS: &[(&str, &[(Metric, &str)])] = &[$(($section, &[$(($constant, $unit)),+])),+];
    };
}

catalog! {
    "Process" {
        BUILD_INFO = Gauge("predis_build_info", "none", ["version", "node"])
            "Always 1. The labels give the Predis version and the id of this node.";
        UPTIME_SECONDS = Gauge("predis_uptime_seconds", "seconds", [])
            "Time since this incarnation of the node started serving.";
        PROCESS_ID = Gauge("predis_process_id", "none", [])
            "Id of the process. Nodes on one host with the same id report the same CPU time and resident \
             memory.";
        CPU_SECONDS_TOTAL = Counter("predis_cpu_seconds_total", "seconds", [])
            "User and system CPU time used by the process.";
        RESIDENT_MEMORY_BYTES = Gauge("predis_resident_memory_bytes", "bytes", [])
            "Resident memory of the process.";
        NODE_MEMORY_LIMIT_BYTES = Gauge("predis_node_memory_limit_bytes", "bytes", [])
            "Configured memory limit for all keys on this node, including replicas. Absent if there is no \
             limit.";
        MAX_CLIENTS = Gauge("predis_max_clients", "connections", [])
            "Configured maximum number of client connections.";
    }

    "Raft" {
        RAFT_TERM = Gauge("predis_raft_term", "none", [])
            "Current term of the Raft group that replicates the cluster metadata.";
        RAFT_IS_LEADER = Gauge("predis_raft_is_leader", "0 or 1", [])
            "1 if this node is the Raft leader.";
        RAFT_HAS_LEADER = Gauge("predis_raft_has_leader", "0 or 1", [])
            "1 if this node knows a Raft leader.";
        RAFT_APPLIED_INDEX = Gauge("predis_raft_applied_index", "none", [])
            "Index of the last Raft log entry that this node has applied.";
    }

    "Cluster" {
        CLUSTER_NODES = Gauge("predis_cluster_nodes", "nodes", ["status"])
            "Members of the cluster by status: up or down.";
        CLUSTER_NODES_LEAVING = Gauge("predis_cluster_nodes_leaving", "nodes", [])
            "Members that have begun to leave the cluster.";
        LEAVES_REFUSED_TOTAL = Counter("predis_leaves_refused_total", "requests", [])
            "Leaves that this node refused, because keys that may not be evicted would not fit on the other nodes.";
        CLUSTER_PARTITIONS = Gauge("predis_cluster_partitions", "partitions", ["primary"])
            "Partitions that have a primary (yes) and that have none (no).";
        PARTITIONS_AWAITING_RECOVERY = Gauge("predis_partitions_awaiting_recovery", "partitions", [])
            "Partitions that have no in-sync replica, but are assigned an asynchronous one in another region.";
        NODE_REMOTE = Gauge("predis_node_remote", "0 or 1", [])
            "1 if the cluster has a home region and this node is outside it.";
        PARTITIONS_UNDER_REPLICATED = Gauge("predis_partitions_under_replicated", "partitions", [])
            "Partitions that have a primary, but fewer in-sync replicas than both the replication factor and \
             the number of members.";
        PARTITIONS_LOST_TOTAL = Counter("predis_partitions_lost_total", "events", [])
            "Times that a partition restarted empty or from out-of-date data, over the life of the cluster.";
        CLOCK_OFFSET_SECONDS = Gauge("predis_clock_offset_seconds", "seconds", ["node"])
            "How far a member's wall clock is ahead of the median of the members' clocks. Exported only by \
             the Raft leader.";
        ROUND_TRIP_SECONDS = Gauge("predis_round_trip_seconds", "seconds", ["peer"])
            "Round trip to another member: the fastest reply in the last few seconds.";
        CROSS_REGION_BYTES_TOTAL = Counter("predis_cross_region_bytes_total", "bytes", ["from", "to"])
            "Bytes from one region to another on the connections that this node has opened to other members, \
             without the overhead of TLS and TCP. Sum it over all nodes.";
    }

    "TLS" {
        TLS_HANDSHAKES_TOTAL = Counter("predis_tls_handshakes_total", "handshakes", ["port", "result"])
            "TLS handshakes by port (resp, proxy, grpc, metrics, or members for outgoing connections) and \
             result: completed, refused (the peer's certificate was missing or invalid), rejected (the peer \
             aborted, for example because it does not accept this node's certificate), protocol, closed or \
             timed_out.";
        TLS_CERTIFICATE_EXPIRES_TIMESTAMP_SECONDS =
            Gauge("predis_tls_certificate_expires_timestamp_seconds", "Unix time", [])
            "Expiry time of the certificate that this node presents on new connections.";
        TLS_CA_EXPIRES_TIMESTAMP_SECONDS = Gauge("predis_tls_ca_expires_timestamp_seconds", "Unix time", [])
            "Earliest expiry time among the CAs that this certificate depends on.";
        TLS_PORT_CERTIFICATE_EXPIRES_TIMESTAMP_SECONDS =
            Gauge("predis_tls_port_certificate_expires_timestamp_seconds", "Unix time", [])
            "Expiry time of the certificate of tls-port in standalone mode.";
        TLS_RELOAD_FAILING = Gauge("predis_tls_reload_failing", "none", [])
            "1 while TLS files have changed but cannot be used, so that the previous ones are still in use.";
    }

    "Serving" {
        LEASE_VALID = Gauge("predis_lease_valid", "0 or 1", [])
            "1 if this node holds a valid lease, which it needs to serve its partitions.";
        PARTITIONS_SERVING = Gauge("predis_partitions_serving", "partitions", [])
            "Partitions that this node currently serves as primary.";
        EFFECTS_TOTAL = Counter("predis_effects_total", "effects", ["kind"])
            "Changes to keys made by commands, expiry and eviction, by kind: set, write, expire, deleted, \
             expired, evicted or flush.";
    }

    "Keys" {
        KEYS = Gauge("predis_keys", "keys", ["tenant"])
            "Keys in the partitions of which this node is the primary.";
        KEYS_EXPIRING = Gauge("predis_keys_expiring", "keys", ["tenant"])
            "Keys with an expiry time in the partitions of which this node is the primary.";
        KEYSPACE_HITS_TOTAL = Counter("predis_keyspace_hits_total", "keys", ["tenant"])
            "Key lookups by read commands that found the key.";
        KEYSPACE_MISSES_TOTAL = Counter("predis_keyspace_misses_total", "keys", ["tenant"])
            "Key lookups by read commands that did not find the key.";
        EXPIRED_KEYS_TOTAL = Counter("predis_expired_keys_total", "keys", ["tenant"])
            "Keys that this node removed as their primary because they expired.";
        EVICTED_KEYS_TOTAL = Counter("predis_evicted_keys_total", "keys", ["tenant"])
            "Keys that this node evicted as their primary to free memory.";
        SEARCH_DOCUMENTS = Gauge("predis_search_documents", "documents", ["tenant", "index"])
            "Documents in this node's part of a search index. Beyond a tenant's 256 largest indexes, the rest are added up under an empty name.";
        SEARCH_MEMORY_BYTES = Gauge("predis_search_memory_bytes", "bytes", ["tenant", "index"])
            "The estimated memory of that part. It counts against the tenant's budget.";
        SEARCH_BACKLOG_KEYS = Gauge("predis_search_backlog_keys", "keys", ["tenant", "index"])
            "About how many keys the index has yet to examine. A search waits for them.";
        SEARCH_UNLINKED_VECTORS = Gauge("predis_search_unlinked_vectors", "vectors", ["tenant", "index"])
            "Vectors that are not in their HNSW graph yet. Each search compares all of them.";
    }

    "Memory" {
        MEMORY_BUDGET_BYTES = Gauge("predis_memory_budget_bytes", "bytes", [])
            "Memory budget of this node, which its tenants share. Absent if there is no limit.";
        MEMORY_USED_BYTES = Gauge("predis_memory_used_bytes", "bytes", ["tenant"])
            "Memory used by the tenant's keys and indexes in the partitions of which this node is the primary.";
        MEMORY_LIMIT_BYTES = Gauge("predis_memory_limit_bytes", "bytes", ["tenant"])
            "Current memory limit for the tenant's keys in the partitions of which this node is the \
             primary. Absent if there is no limit.";
        REPLICA_MEMORY_USED_BYTES = Gauge("predis_replica_memory_used_bytes", "bytes", ["tenant"])
            "Memory used by the tenant's keys in the replicas that this node holds for other primaries.";
        REPLICA_MEMORY_LIMIT_BYTES = Gauge("predis_replica_memory_limit_bytes", "bytes", ["tenant"])
            "Target limit for the memory of the tenant's keys in the replicas that this node holds for \
             other primaries. Absent if there is no limit.";
        FULL_CACHE = Gauge("predis_full_cache", "0 or 1", ["tenant"])
            "1 if the cluster metadata records the tenant as a full cache.";
        EVICTING_SYNCS_TOTAL = Counter("predis_evicting_syncs_total", "full syncs", ["tenant"])
            "Full syncs to this node that did not fit into the tenant's budget, and for which its keys were \
             evicted.";
    }

    "Replication, as a primary" {
        REPLICATION_LAG_ENTRIES = Gauge("predis_replication_lag_entries", "entries", [])
            "Largest number of log entries by which an in-sync replica lags behind this node, over all of \
             this node's partitions.";
        REPLICATION_COPIES_BEING_MADE = Gauge("predis_replication_copies_being_made", "full syncs", [])
            "Full syncs in progress from this node to other nodes.";
        REPLICATION_LOG_BYTES = Gauge("predis_replication_log_bytes", "bytes", [])
            "Size of the replication log and backlog: changes kept for replicas that have not received them \
             yet or may need them to catch up.";
        REPLICATION_OVERLOADED_LINKS = Gauge("predis_replication_overloaded_links", "links", [])
            "Links from this node to replicas in other regions that are too slow for its writes.";
        REPLICATION_GRPC_LINKS = Gauge("predis_replication_grpc_links", "links", [])
            "Links from this node to replicas that only gRPC reaches, which takes more CPU time. The replica is of an \
             older release, or a proxy allows only HTTP.";
        REPLICATION_PAGES_TOTAL = Counter("predis_replication_pages_total", "pages", [])
            "Pages of keys sent to replicas in full syncs.";
        REPLICATION_PAGE_SECONDS_TOTAL = Counter("predis_replication_page_seconds_total", "seconds", [])
            "Total time for which partitions were locked to read pages for full syncs.";
        REPLICATION_LONGEST_PAGE_SECONDS = Gauge("predis_replication_longest_page_seconds", "seconds", [])
            "Longest time for which a partition was locked to read one page for a full sync.";
    }

    "Replication, as a replica" {
        REPLICA_COPIES = Gauge("predis_replica_copies", "replicas", ["readable"])
            "Replicas that this node holds for other primaries, by whether they can serve READONLY reads: \
             yes or no.";
        REPLICA_STALENESS_SECONDS = Gauge("predis_replica_staleness_seconds", "seconds", [])
            "Upper bound on how far the stalest readable replica on this node lags behind its primary. \
             Absent if no replica is readable.";
        REPLICATION_APPLIED_TOTAL = Counter("predis_replication_applied_total", "entries", [])
            "Log entries from other primaries that this node has applied to its replicas.";
        REPLICATION_SPOILED_TOTAL = Counter("predis_replication_spoiled_total", "replicas", [])
            "Replicas on this node that needed a new full sync because they could not apply a change.";
        REPLICATION_LEFT_BEHIND_TOTAL = Counter("predis_replication_left_behind_total", "replicas", [])
            "Replicas of this node's primaries that left the in-sync set because they stalled or did not keep up.";
        REPLICATION_PROMOTIONS_TOTAL = Counter("predis_replication_promotions_total", "replicas", [])
            "Replicas on this node that were promoted to primary.";
        REPLICATION_LOST_ENTRIES_TOTAL = Counter("predis_replication_lost_entries_total", "entries", [])
            "Lower bound on the log entries lost in failovers: the old primary is known to have had them, \
             and this node did not when it was promoted.";
    }

    "Append-only log" {
        APPEND_LOG_ENABLED = Gauge("predis_append_log_enabled", "0 or 1", [])
            "1 if the cluster setting appendonly is yes.";
        APPEND_LOG_FAILING = Gauge("predis_append_log_failing", "0 or 1", [])
            "1 while this node rejects writes because its log cannot be written or its disk is nearly full.";
        APPEND_LOG_LOADING = Gauge("predis_append_log_loading", "0 or 1", [])
            "1 while this node loads its log after a start.";
        APPEND_LOG_SIZE_BYTES = Gauge("predis_append_log_size_bytes", "bytes", [])
            "Size of the log on disk.";
        APPEND_LOG_BASE_BYTES = Gauge("predis_append_log_base_bytes", "bytes", [])
            "Size against which auto-aof-rewrite-percentage measures the log's growth.";
        APPEND_LOG_QUEUED_BYTES = Gauge("predis_append_log_queued_bytes", "bytes", [])
            "Size of the records that wait in memory to be written.";
        APPEND_LOG_FREE_BYTES = Gauge("predis_append_log_free_bytes", "bytes", [])
            "Free space on the log's disk. Absent while the log is off.";
        APPEND_LOG_WRITTEN_BYTES_TOTAL = Counter("predis_append_log_written_bytes_total", "bytes", [])
            "Bytes written to the log, including those of compactions.";
        APPEND_LOG_SYNCS_TOTAL = Counter("predis_append_log_syncs_total", "events", [])
            "Times that the log was synced to disk.";
        APPEND_LOG_SYNC_SECONDS_TOTAL = Counter("predis_append_log_sync_seconds_total", "seconds", [])
            "Time spent syncing the log.";
        APPEND_LOG_DELAYED_SYNCS_TOTAL = Counter("predis_append_log_delayed_syncs_total", "events", [])
            "Times that writers had to wait because a sync was overdue.";
        APPEND_LOG_COMPACTING = Gauge("predis_append_log_compacting", "0 or 1", [])
            "1 during a compaction, or during the first snapshot after the log is turned on.";
        APPEND_LOG_COMPACTION_FAILED = Gauge("predis_append_log_compaction_failed", "0 or 1", [])
            "1 if the last compaction failed.";
        APPEND_LOG_COMPACTIONS_TOTAL = Counter("predis_append_log_compactions_total", "events", [])
            "Compactions of the log.";
    }

    "Clients" {
        CONNECTED_CLIENTS = Gauge("predis_connected_clients", "connections", [])
            "Open client connections.";
        CONNECTIONS_TOTAL = Counter("predis_connections_total", "connections", ["result"])
            "Client connections by result: accepted or refused.";
        TENANT_CONNECTIONS = Gauge("predis_tenant_connections", "connections", ["tenant"])
            "Open client connections of the tenant's users.";
        TRACKING_CLIENTS = Gauge("predis_tracking_clients", "connections", [])
            "Connections that use client-side caching (CLIENT TRACKING).";
        CLIENTS_CUT_OFF_TOTAL = Counter("predis_clients_cut_off_total", "connections", [])
            "Clients disconnected because they sent more than client_query_buffer_limit without reading \
             their replies.";
        EVICTED_CLIENTS_TOTAL = Counter("predis_evicted_clients_total", "connections", [])
            "Clients disconnected because the buffers of all clients together exceeded maxmemory_clients.";
        NETWORK_BYTES_TOTAL = Counter("predis_network_bytes_total", "bytes", ["direction"])
            "Bytes received from clients (in) and sent to clients (out).";
    }

    "Commands" {
        COMMAND_DURATION_SECONDS = Histogram("predis_command_duration_seconds", "seconds", ["command"])
            "Time from parsing a command to its reply, without the time spent blocked or paused. The time of \
             a batch of pipelined commands is divided evenly among them. Buckets range from 1 microsecond to \
             4.194304 seconds.";
        INTERNAL_COMMAND_DURATION_SECONDS =
            Histogram("predis_internal_command_duration_seconds", "seconds", ["command"])
            "The part of predis_command_duration_seconds that scripts and the proxies of other nodes called. \
             Subtract it to count each command of a client once.";
        ERRORS_TOTAL = Counter("predis_errors_total", "replies", ["code"])
            "Error replies by error code, such as MOVED or OOM.";
        CROSSSLOT_ERRORS_TOTAL = Counter("predis_crossslot_errors_total", "commands", ["command"])
            "Commands, transactions and scripts that failed because their keys were in different slots. Many \
             libraries hide this error from the application.";
        CROSSSLOT_OPERATIONS_TOTAL = Counter("predis_crossslot_operations_total", "operations", ["command", "script"])
            "Commands, transactions and scripts across slots that this node has coordinated. `script` is the SHA1 of \
             a script or the name of a function. Each try of a blocking command counts.";
        CROSSSLOT_LOCK_WAIT_SECONDS_TOTAL =
            Counter("predis_crossslot_lock_wait_seconds_total", "seconds", ["command", "script"])
            "The time until those operations had their locks, including round trips.";
        CROSSSLOT_RESTARTS_TOTAL = Counter("predis_crossslot_restarts_total", "restarts", ["command", "script"])
            "Scripts that were undone and started again, because a key that they had not declared was locked.";
        CROSSSLOT_LOCK_FAILURES_TOTAL =
            Counter("predis_crossslot_lock_failures_total", "operations", ["command", "script"])
            "Scripts that failed after they had written, because a key that they had not declared stayed locked. That \
             happens only below metadata version 9.";
        CROSSSLOT_COSTLY_SCRIPTS = Gauge("predis_crossslot_costly_scripts", "scripts", ["command", "script", "prefix"])
            "1 for each script that has spent much of its time across nodes. `prefix` is what its keys begin with.";
        REFUSALS_TOTAL = Counter("predis_refusals_total", "requests", ["reason"])
            "Connections and requests denied by access control, by reason: certificate, auth, command, \
             tenant or quota.";
        FORWARDED_COMMANDS_TOTAL = Counter("predis_forwarded_commands_total", "commands", [])
            "Commands that the proxy endpoint forwarded. The node that executes such a command counts it \
             too.";
        NOTES_DROPPED_TOTAL = Counter("predis_notes_dropped_total", "messages", [])
            "Cluster bus messages, such as published messages, that may not have reached another node.";
        SPANS_DROPPED_TOTAL = Counter("predis_spans_dropped_total", "spans", [])
            "Trace spans dropped because they were not collected in time.";
    }

    "Learned eviction" {
        ORIGIN_SPENT_SECONDS_TOTAL = Counter("predis_origin_spent_seconds_total", "seconds", ["tenant"])
            "Time between misses and the writes that followed them, which applications spent at their origin.";
        ORIGIN_UNCERTAIN_SECONDS_TOTAL = Counter("predis_origin_uncertain_seconds_total", "seconds", ["tenant"])
            "The part of that time which is a guess, or which may have been counted for two keys.";
        ORIGIN_SAVED_SECONDS_TOTAL = Counter("predis_origin_saved_seconds_total", "seconds", ["tenant"])
            "Sum of the miss costs of the keys that reads have found. A key whose cost is unknown adds nothing.";
        MEASURED_HITS_TOTAL = Counter("predis_measured_hits_total", "reads", ["tenant"])
            "Hits on keys that have a miss cost.";
        MEASURED_MISSES_TOTAL = Counter("predis_measured_misses_total", "reads", ["tenant"])
            "Misses whose cost was measured, because their keys were written within 30 seconds.";
        PATTERN_ORIGIN_SECONDS_TOTAL = Counter("predis_pattern_origin_seconds_total", "seconds", ["tenant", "pattern"])
            "Origin time spent on the misses of a key pattern, for the ten patterns with the most. A pattern that \
             drops out of the 64 that are tracked starts again at 0.";
        PATTERN_MISSES_TOTAL = Counter("predis_pattern_misses_total", "reads", ["tenant", "pattern"])
            "Measured misses of the same key patterns.";
        OPTIMIZES_ORIGIN_TIME = Gauge("predis_optimizes_origin_time", "0 or 1", ["tenant"])
            "Whether models and policies are compared by origin time, because miss costs differ between keys.";
        SHADOW_BASELINE_SAVED_SECONDS_TOTAL =
            Counter("predis_shadow_baseline_saved_seconds_total", "seconds", ["tenant", "policy"])
            "Origin time that a simulated cache (lru or redis-lfu) would have saved with the tenant's memory. \
             Compare it only with the policy actual, which counts the real hits on the same sample.";
        REDIS_HITS_TOTAL = Counter("predis_redis_hits_total", "reads", ["tenant", "policy", "figure"])
            "Hits that a Redis (allkeys-lru or allkeys-lfu) with the node's resident memory would have had. The figure \
             is the estimate, or its margin in either direction. Compare the estimate only with that of the policy \
             actual, which counts the real hits on the same sample of keys.";
        REDIS_SAVED_SECONDS_TOTAL =
            Counter("predis_redis_saved_seconds_total", "seconds", ["tenant", "policy", "figure"])
            "Origin time that those hits would have saved, with the same labels.";
        SHADOW_HIT_RATIO = Gauge("predis_shadow_hit_ratio", "ratio", ["tenant", "policy"])
            "Hit ratio that the tenant would have had under this policy, as estimated by a shadow cache.";
        SHADOW_GAIN_RATIO = Gauge("predis_shadow_gain_ratio", "ratio", ["tenant", "policy"])
            "How much higher the tenant's recent hit ratio would have been under this policy.";
        SHADOW_EXTRA_HITS = Gauge("predis_shadow_extra_hits", "hits", ["tenant", "policy"])
            "How many more hits the tenant would have had under this policy; negative if fewer. Its change \
             divided by the lookups of the same period is the gain in that period.";
        SHADOW_REQUESTS_TOTAL = Counter("predis_shadow_requests_total", "reads", ["tenant", "policy"])
            "Sampled reads on which the shadow cache's estimate is based.";
        SHADOW_HITS_TOTAL = Counter("predis_shadow_hits_total", "reads", ["tenant", "policy"])
            "Sampled reads that hit in the shadow cache. The policies control and candidate are the two arms \
             of an experiment.";
        SHADOW_BASELINE_HITS_TOTAL =
            Counter("predis_shadow_baseline_hits_total", "reads", ["tenant", "policy", "memory"])
            "Hits that a simulated cache (lru or redis-lfu) would have had with this multiple of the \
             tenant's memory. Compare it only with the policy actual, which counts the real hits on the \
             same sample of keys.";
        SHADOW_LRU_MEMORY_RATIO = Gauge("predis_shadow_lru_memory_ratio", "ratio", ["tenant"])
            "Multiple of the tenant's memory that LRU would need for the same recent hit ratio. The range \
             is 0.25 (or less) to 8 (or more). Absent until enough reads have been sampled.";
        LEARNED_ESTIMATE_READS =
            Gauge("predis_learned_estimate_reads", "reads", ["tenant", "verdict"])
            "Under Redis's eviction policies, the sampled reads behind the verdict on the learned policy: \
             gain, no_gain or loss. It is 0 while the verdict is collecting or unclear.";
        LEARNED_ESTIMATE_RATIO = Gauge("predis_learned_estimate_ratio", "ratio", ["tenant", "figure"])
            "What the learned policy would have gained on those reads: the difference in hit_ratio, and \
             the shares of the misses and of the origin_time that it would have saved. Negative for a loss.";
        SHADOW_ENTRIES = Gauge("predis_shadow_entries", "entries", ["tenant"])
            "Number of entries that a shadow cache holds.";
        SHADOW_DROPPED_TOTAL = Counter("predis_shadow_dropped_total", "requests", ["tenant"])
            "Requests for sampled keys that learning and the shadow caches skipped so that no client had to \
             wait.";
        POLICY_STANDS_IN = Gauge("predis_policy_stands_in", "0 or 1", ["tenant"])
            "1 while a fallback policy evicts instead of the learned policy because it has a better hit \
             ratio.";
        ACTIVE_POLICY = Gauge("predis_active_policy", "1", ["tenant", "policy"])
            "Names the policy that evicts for a tenant whose configured policy is learned: learned, a \
             fallback policy, or lru while the node has no lease.";
        POLICY_RESETS_TOTAL = Counter("predis_policy_resets_total", "events", ["tenant"])
            "Times that the learned policy on this node restarted its statistics because the workload had \
             moved to other keys.";
        DRIFT_SCORE = Gauge("predis_drift_score", "none", ["tenant", "test"])
            "How far the traffic has moved from its baseline, by drift test: ages, sizes, stability, \
             predictions, loss or costs.";
        DRIFT_DETECTED_SCORE = Gauge("predis_drift_detected_score", "none", ["tenant", "test"])
            "The drift scores at the moment when drift was last detected. Absent before the first drift.";
        DRIFTS_TOTAL = Counter("predis_drifts_total", "events", ["tenant"])
            "Times that the drift tests detected a change in the traffic.";
        MODEL_KEYS_RATIO = Gauge("predis_model_keys_ratio", "ratio", ["tenant", "model", "status"])
            "Fraction of the tenant's keys for which a verified model makes eviction decisions, by status: \
             production, trial (in an experiment) or candidate.";
        ACCESS_EVENTS_TOTAL = Counter("predis_access_events_total", "events", ["result"])
            "Sampled commands for the access log, by result: taken by a collector, or dropped because they \
             were not collected in time.";
    }

    "Models and the trainer" {
        TRAINER_ACTIVE = Gauge("predis_trainer_active", "0 or 1", [])
            "1 while a trainer holds the cluster's trainer lease, which lasts 30 seconds, or while a \
             standalone node runs its built-in trainer.";
        MODELS = Gauge("predis_models", "models", ["tenant", "status"])
            "Models that the cluster keeps for the tenant, by status: candidate, trial (in an experiment), \
             production, retired, refused or rolled_back.";
        MODEL_EVENT_TIMESTAMP_SECONDS =
            Gauge("predis_model_event_timestamp_seconds", "Unix time", ["tenant", "event", "model"])
            "Time of the tenant's latest event of each kind: candidate, rejection, rollback, experiment (its \
             start, while it runs) or promotion (while that model stays in production).";
    }

    "Local consumers" {
        RING_BYTES = Gauge("predis_ring_bytes", "bytes", [])
            "Memory used by the ring buffers of local consumers.";
        LOOKUP_KEYS_TOTAL = Counter("predis_lookup_keys_total", "keys", ["source"])
            "Keys in batch lookups of local consumers, by source: device, host or other_node.";
    }

    "Device tier" {
        TIER_BYTES = Gauge("predis_tier_bytes", "bytes", ["tier"])
            "Part of the memory budget used in each tier (device or host), including replicas.";
        TIER_HITS_TOTAL = Counter("predis_tier_hits_total", "keys", ["tier"])
            "Hits by the tier in which the value was stored.";
        TIER_ARRIVALS_TOTAL = Counter("predis_tier_arrivals_total", "keys", ["tier"])
            "String values promoted to the device tier or demoted to the host tier.";
        DEVICE_KEYS = Gauge("predis_device_keys", "keys", [])
            "String values stored on the device.";
        DEVICE_UNLISTED_KEYS = Gauge("predis_device_unlisted_keys", "keys", [])
            "String values on the device that did not fit into its hash table, so that lookups reach them \
             through the host.";
        DEVICE_USED_BYTES = Gauge("predis_device_used_bytes", "bytes", [])
            "Device memory used by the slots that hold values.";
        DEVICE_CAPACITY_BYTES = Gauge("predis_device_capacity_bytes", "bytes", [])
            "Device memory available for slots.";
        DEVICE_MOVES_TOTAL = Counter("predis_device_moves_total", "keys", [])
            "String values moved within the device to free pages.";
        DEVICE_BATCH_SIZE = Histogram("predis_device_batch_size", "operations", [])
            "Number of operations in each batch submitted to the device.";
        DEVICE_QUEUE_SECONDS = Histogram("predis_device_queue_seconds", "seconds", [])
            "Time for which the first operation of a batch waited for the device.";
        GPU_UTILIZATION_RATIO = Gauge("predis_gpu_utilization_ratio", "ratio", [])
            "Utilization of the GPU by all processes, as reported by NVML.";
        GPU_USED_BYTES = Gauge("predis_gpu_used_bytes", "bytes", [])
            "GPU memory allocated by all processes, as reported by NVML.";
        GPU_CAPACITY_BYTES = Gauge("predis_gpu_capacity_bytes", "bytes", [])
            "Total GPU memory, as reported by NVML.";
    }
}
