# promtool test rules alerts.test.yml: checks that each alert is silent before its fault and fires after it.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series: [{series: 'predis_cluster_nodes{status="down"}', values: 0x10 1x40}]
    alert_rule_test:
      - {alertname: PredisNodeDown, eval_time: 9m}
      - alertname: PredisNodeDown
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A node is down"}}]
  - interval: 1m
    input_series: [{series: 'predis_cluster_partitions{primary="no"}', values: 0x10 5x40}]
    alert_rule_test:
      - {alertname: PredisPartitionsUnserved, eval_time: 9m}
      - alertname: PredisPartitionsUnserved
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Partitions have no primary"}}]
  - interval: 1m
    input_series: [{series: 'predis_lease_valid', values: 1x10 0x40}]
    alert_rule_test:
      - {alertname: PredisNoLease, eval_time: 9m}
      - alertname: PredisNoLease
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "A node has no lease: it is isolated, or the cluster has lost its quorum"}}]
  - interval: 1m
    input_series: [{series: 'predis_partitions_lost_total', values: 0x10 3x40}]
    alert_rule_test:
      - {alertname: PredisDataLost, eval_time: 9m}
      - alertname: PredisDataLost
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Partitions lost their data and restarted empty"}}]
  - interval: 1m
    input_series: [{series: 'predis_errors_total{code="OOM"}', values: 0x10 0+600x40}]
    alert_rule_test:
      - {alertname: PredisWritesRefused, eval_time: 9m}
      - alertname: PredisWritesRefused
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Writes are failing: out of memory, or too few replicas"}}]
  - interval: 1m
    input_series: [{series: 'predis_refusals_total{reason="auth"}', values: 0x10 0+600x40}]
    alert_rule_test:
      - {alertname: PredisAuthFailures, eval_time: 9m}
      - alertname: PredisAuthFailures
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Repeated authentication failures"}}]
  - interval: 1m
    input_series: [{series: 'predis_clock_offset_seconds', values: 0x10 -0.3x40}]
    alert_rule_test:
      - {alertname: PredisClockOff, eval_time: 9m}
      - alertname: PredisClockOff
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A node's clock offset is over half the limit at which it loses its lease"}}]
  - interval: 1m
    input_series: [{series: 'predis_tls_certificate_expires_timestamp_seconds', values: 1210500x50}]
    alert_rule_test:
      - {alertname: PredisCertificateExpires, eval_time: 9m}
      - alertname: PredisCertificateExpires
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A certificate expires within 14 days"}}]
