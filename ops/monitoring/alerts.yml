groups:
  - name: predis
    rules:
      - alert: PredisNodeDown
        expr: max by (job, namespace) (predis_cluster_nodes{status="down"}) > 0
        for: 15s
        labels: {severity: warning}
        annotations: {summary: "A node is down"}
      - alert: PredisPartitionsUnserved
        expr: max by (job, namespace) (predis_cluster_partitions{primary="no"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Partitions have no primary"}
      - alert: PredisNoLease
        expr: predis_lease_valid == 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "A node has no lease: it is isolated, or the cluster has lost its quorum"}
      - alert: PredisDataLost
        expr: max by (job, namespace) (increase(predis_partitions_lost_total[30m])) > 0
        for: 0s
        labels: {severity: critical}
        annotations: {summary: "Partitions lost their data and restarted empty"}
      - alert: PredisWritesRefused
        expr: sum by (job, namespace) (rate(predis_errors_total{code=~"OOM|NOREPLICAS|AMBIGUOUS"}[5m])) > 1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Writes are failing: out of memory, or too few replicas"}
      - alert: PredisAuthFailures
        expr: sum by (job, namespace) (rate(predis_refusals_total{reason="auth"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Repeated authentication failures"}
      - alert: PredisClockOff
        expr: abs(predis_clock_offset_seconds) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A node's clock offset is over half the limit at which it loses its lease"}
      - alert: PredisCertificateExpires
        expr: predis_tls_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 0s
        labels: {severity: warning}
        annotations: {summary: "A certificate expires within 14 days"}
