# Prometheus alert rules for Predis. docs/guides/alerts.md explains each, and alerts.test.yml tests them.
#
# The nodes of one cluster share the labels job, namespace and service; the last two exist only on Kubernetes. Every selector
# has a matcher for job, which the Helm chart replaces to limit the rules to one deployment.
groups:
  - name: predis
    interval: 15s
    rules:
      # A node that fails a scrape or leaves service discovery has no predis_build_info. A cluster that has left service
      # discovery altogether has no `up` either, so it is remembered for a day.
      - alert: PredisClusterDown
        expr: >-
          group by (job, namespace, service) (up{job="predis"} or last_over_time(predis_build_info{job=~".*"}[1d]))
          unless on (job, namespace, service) predis_build_info{job=~".*"}
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No node of the cluster can be scraped"}
      - alert: PredisNotScraped
        expr: absent_over_time(predis_build_info{job=~".*"}[1d]) unless on () up{job="predis"}
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Service discovery finds no node, and none has been scraped for a day"}
      # The next two rules compare the scraped nodes with the cluster's members, so a node that was removed on purpose
      # raises neither. The members are counted by the node whose metadata is newest.
      - alert: PredisNodeUnreachable
        expr: >-
          up{job=~".*"} == 0
          and on (job, namespace, service) (
            sum by (job, namespace, service) (
              predis_cluster_nodes{job=~".*"}
              and ignoring (status) topk by (job, namespace, service) (1, predis_raft_applied_index{job=~".*"})
            ) > count by (job, namespace, service) (predis_build_info{job=~".*"})
          )
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} cannot be scraped"}
      - alert: PredisNodeMissing
        expr: >-
          sum by (job, namespace, service) (
            predis_cluster_nodes{job=~".*"}
            and ignoring (status) topk by (job, namespace, service) (1, predis_raft_applied_index{job=~".*"})
          ) - count by (job, namespace, service) (predis_build_info{job=~".*"}) > 0
          unless on (job, namespace, service) up{job=~".*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Members of the cluster that are missing from service discovery: {{ $value }}"}
      - alert: PredisNodeDown
        expr: max by (job, namespace) (predis_cluster_nodes{job=~".*", status="down"}) > 0
        for: 15s
        labels: {severity: warning}
        annotations: {summary: "A node is down"}
      - alert: PredisLeaveBlocked
        expr: >-
          group by (job, namespace) (
            increase(predis_leaves_refused_total{job=~".*"}[15m]) > 0
            or min_over_time(predis_cluster_nodes_leaving{job=~".*"}[30m]) > 0 and predis_cluster_nodes_leaving{job=~".*"} offset 30m > 0
          )
        labels: {severity: warning}
        annotations: {summary: "A node cannot leave, probably because its keys do not fit on the others"}
      - alert: PredisPartitionsUnserved
        expr: max by (job, namespace) (predis_cluster_partitions{job=~".*", primary="no"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Partitions have no primary"}
      # If the Raft majority was lost too, the metadata cannot show the loss. Only remote nodes without leases then report.
      - alert: PredisHomeRegionLost
        expr: >-
          max by (job, namespace, service) (
            predis_partitions_awaiting_recovery{job=~".*"} and predis_lease_valid{job=~".*"} == 1
          ) > 0
          or
          min by (job, namespace, service) (predis_node_remote{job=~".*"}) == 1
          unless max by (job, namespace, service) (predis_lease_valid{job=~".*"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "The home region has lost its partitions: restart its nodes, or run predis ctl cluster recover"}
      # A node without a lease may be cut off, with metadata that is out of date.
      - alert: PredisPartitionsUnderReplicated
        expr: >-
          max by (job, namespace, service) (
            predis_partitions_under_replicated{job=~".*"} and predis_lease_valid{job=~".*"} == 1
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Partitions that are short of replicas: {{ $value }}"}
      # A replica is usually back long before the previous alert fires, but a crash meanwhile would have lost writes.
      - alert: PredisReplicaLeftBehind
        expr: increase(predis_replication_left_behind_total{job=~".*"}[5m]) > 0
        for: 0s
        labels: {severity: warning}
        annotations: {summary: "Replicas did not keep up with node {{ $labels.instance }}"}
      # The average also catches a link that keeps up for a moment now and then.
      - alert: PredisRegionLinkTooSlow
        expr: avg_over_time(predis_replication_overloaded_links{job=~".*"}[2m]) > 0.5
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} writes more than its link to another region can carry"}
      - alert: PredisNoLease
        expr: predis_lease_valid{job=~".*"} == 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "A node has no lease: it is isolated, or the cluster has lost its quorum"}
      - alert: PredisDataLost
        expr: max by (job, namespace) (increase(predis_partitions_lost_total{job=~".*"}[30m])) > 0
        for: 0s
        labels: {severity: critical}
        annotations: {summary: "Partitions restarted empty or from out-of-date data"}
      - alert: PredisWritesRefused
        expr: sum by (job, namespace) (rate(predis_errors_total{job=~".*", code=~"OOM|NOREPLICAS|AMBIGUOUS"}[5m])) > 1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Writes are failing: out of memory, or too few replicas"}
      - alert: PredisAppendLogFailing
        expr: predis_append_log_failing{job=~".*"} == 1
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Node {{ $labels.instance }} rejects writes: the disk of its append-only log is full or failing"}
      - alert: PredisAuthFailures
        expr: sum by (job, namespace) (rate(predis_refusals_total{job=~".*", reason="auth"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Repeated authentication failures"}
      - alert: PredisClockOff
        expr: abs(predis_clock_offset_seconds{job=~".*"}) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A node's clock offset is over half the limit at which it loses its lease"}
      - alert: PredisCertificateExpires
        expr: >-
          predis_tls_certificate_expires_timestamp_seconds{job=~".*"} - time() < 14 * 86400
          or predis_tls_port_certificate_expires_timestamp_seconds{job=~".*"} - time() < 14 * 86400
        for: 0s
        labels: {severity: warning}
        annotations: {summary: "A certificate expires within 14 days"}
      - alert: PredisCaExpires
        expr: predis_tls_ca_expires_timestamp_seconds{job=~".*"} - time() < 60 * 86400
        labels: {severity: warning}
        annotations: {summary: "A CA's certificate expires within 60 days"}
      - alert: PredisCertificateRejected
        expr: predis_tls_reload_failing{job=~".*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A node's TLS files have changed but are invalid, so it could not restart"}
      - alert: PredisNoTrainer
        expr: >-
          max by (job, namespace, service) (predis_trainer_active{job=~".*"}) == 0
          and on (job, namespace, service) predis_active_policy{job=~".*"}
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "No trainer is active, so models are neither retrained nor rolled back"}
      - alert: PredisModelRolledBack
        expr: >-
          time() - max by (job, namespace, service, tenant, model) (
            predis_model_event_timestamp_seconds{job=~".*", event="rollback"}
          ) < 30 * 60
        for: 0s
        labels: {severity: warning}
        annotations: {summary: "Model {{ $labels.model }} of tenant {{ $labels.tenant }} was rolled back"}
  # The console and the trainer have a group each, which a deployment without them leaves out. The trainer's must be the last.
  # One that has left service discovery is remembered for a day. Before 0.2.2, neither has a metrics port, so a target that
  # has never replied does not count beside nodes of those releases.
  - name: predis-console
    interval: 15s
    rules:
      - alert: PredisConsoleDown
        expr: >-
          group by (job, namespace, service) (
            last_over_time(predis_console_build_info{job="predis-console"}[1d])
            or up{job="predis-console"}
            unless on (namespace) last_over_time(predis_build_info{job=~".*", version=~"0[.]1[.].*|0[.]2[.][01]"}[1h])
          ) unless on (job, namespace, service) predis_console_build_info{job="predis-console"}
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "The console cannot be scraped: incidents, remediation and exports may have stopped"}
      - alert: PredisConsoleCertificateExpires
        expr: (predis_console_certificate_expires_timestamp_seconds{job="predis-console"} > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "The console's certificate expires within 14 days"}
  - name: predis-trainer
    interval: 15s
    rules:
      - alert: PredisTrainerDown
        expr: >-
          group by (job, namespace, service) (
            last_over_time(predis_trainer_build_info{job="predis-trainer"}[1d])
            or up{job="predis-trainer"}
            unless on (namespace) last_over_time(predis_build_info{job=~".*", version=~"0[.]1[.].*|0[.]2[.][01]"}[1h])
          ) unless on (job, namespace, service) predis_trainer_build_info{job="predis-trainer"}
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "No trainer can be scraped: models may be neither retrained nor rolled back"}
  - name: predis-backup
    interval: 15s
    rules:
      # The last value of a scheduler that has disappeared still counts, because it takes no backups either.
      - alert: PredisBackupStale
        expr: >-
          time() - max by (job, namespace, service) (
            last_over_time(predis_backup_last_success_timestamp_seconds{job="predis-backup"}[8d])
          ) > 1.5 * max by (job, namespace, service) (last_over_time(predis_backup_interval_seconds{job="predis-backup"}[8d]))
          or
          group by (job, namespace, service) (up{job="predis-backup"})
          unless on (job, namespace, service) last_over_time(predis_backup_interval_seconds{job="predis-backup"}[8d])
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "A scheduled backup is overdue"}
