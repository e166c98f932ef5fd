# promtool test rules alerts.test.yml: checks that each alert is silent before its fault and fires after it.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series: [{series: 'predis_cluster_nodes{status="down"}', values: 0x10 1x40}]
    alert_rule_test:
      - {alertname: PredisNodeDown, eval_time: 9m}
      - alertname: PredisNodeDown
        eval_time: 25m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A node is down"}}]
  - interval: 1m
    input_series:
      - {series: 'predis_leaves_refused_total', values: 0x10 1x90}
      - {series: 'predis_cluster_nodes_leaving', values: 0x40 1x60}
    alert_rule_test:
      - {alertname: PredisLeaveBlocked, eval_time: 9m}
      - alertname: PredisLeaveBlocked
        eval_time: 12m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A node cannot leave, probably because its keys do not fit on the others"}}]
      - {alertname: PredisLeaveBlocked, eval_time: 60m}
      - alertname: PredisLeaveBlocked
        eval_time: 80m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A node cannot leave, probably because its keys do not fit on the others"}}]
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
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Partitions restarted empty or from out-of-date data"}}]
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

  # In the next tests, a minute is one sample, and a fault begins at minute 10. Prometheus marks a series as stale when a
  # scrape fails or its target disappears. `firing` lists every alert, so these tests also show which ones stay silent.
  - name: static targets under another job name, of which one fails and then all
    interval: 1m
    input_series:
      - {series: 'up{job="cache", instance="a"}', values: 1x19 0x20}
      - {series: 'up{job="cache", instance="b"}', values: 1x9 0x30}
      - {series: 'up{job="unrelated", instance="x"}', values: 0x40}
      - {series: 'predis_build_info{job="cache", instance="a"}', values: 1x19 stale}
      - {series: 'predis_build_info{job="cache", instance="b"}', values: 1x9 stale}
      - {series: 'predis_raft_applied_index{job="cache", instance="a"}', values: 7x19 stale}
      - {series: 'predis_cluster_nodes{job="cache", instance="a", status="up"}', values: 2x19 stale}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, namespace, instance) (ALERTS{alertstate="firing"})', eval_time: 10m}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="PredisNodeUnreachable", instance="b"}', value: 1}]}
      - {expr: *firing, eval_time: 21m, exp_samples: [{labels: '{alertname="PredisClusterDown"}', value: 1}]}
    alert_rule_test:
      - alertname: PredisNodeUnreachable
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: cache, instance: b}
            exp_annotations: {summary: "Node b cannot be scraped"}

  - name: DNS discovery loses one container, which costs the Raft majority, and then the last
    interval: 1m
    input_series:
      - {series: 'up{job="predis", instance="a"}', values: 1x19 stale}
      - {series: 'up{job="predis", instance="b"}', values: 1x9 stale}
      - {series: 'predis_build_info{job="predis", instance="a"}', values: 1x19 stale}
      - {series: 'predis_build_info{job="predis", instance="b"}', values: 1x9 stale}
      - {series: 'predis_raft_applied_index{job="predis", instance="a"}', values: 7x19 stale}
      - {series: 'predis_cluster_nodes{job="predis", instance="a", status="up"}', values: 2x19 stale}
      - {series: 'predis_cluster_nodes{job="predis", instance="a", status="down"}', values: 0x19 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="PredisNodeMissing"}', value: 1}]}
      - {expr: *firing, eval_time: 21m, exp_samples: [{labels: '{alertname="PredisClusterDown"}', value: 1}]}
      - {expr: *firing, eval_time: 23h, exp_samples: [{labels: '{alertname="PredisClusterDown"}', value: 1}]}
      - {expr: *firing, eval_time: 25h, exp_samples: [{labels: '{alertname="PredisNotScraped"}', value: 1}]}
    alert_rule_test:
      - alertname: PredisNodeMissing
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: predis}
            exp_annotations: {summary: "Members of the cluster that are missing from service discovery: 1"}

  - name: Kubernetes loses a pod of one cluster and all pods of another
    interval: 1m
    input_series:
      - {series: 'up{job="predis", namespace="one", service="s", instance="a"}', values: 1x20}
      - {series: 'up{job="predis", namespace="one", service="s", instance="b"}', values: 1x9 stale}
      - {series: 'up{job="predis", namespace="two", service="s", instance="c"}', values: 1x9 stale}
      - {series: 'predis_build_info{job="predis", namespace="one", service="s", instance="a"}', values: 1x20}
      - {series: 'predis_build_info{job="predis", namespace="one", service="s", instance="b"}', values: 1x9 stale}
      - {series: 'predis_build_info{job="predis", namespace="two", service="s", instance="c"}', values: 1x9 stale}
      - {series: 'predis_raft_applied_index{job="predis", namespace="one", service="s", instance="a"}', values: 7x20}
      - {series: 'predis_cluster_nodes{job="predis", namespace="one", service="s", instance="a", status="up"}', values: 2x9 1x10}
      - {series: 'predis_cluster_nodes{job="predis", namespace="one", service="s", instance="a", status="down"}', values: 0x9 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PredisNodeDown", namespace="one"}', value: 1}
          - {labels: '{alertname="PredisNodeMissing", namespace="one"}', value: 1}
          - {labels: '{alertname="PredisClusterDown", namespace="two"}', value: 1}

  - name: targets that have never replied
    interval: 1m
    input_series: [{series: 'up{job="predis", instance="a"}', values: 0x20}]
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="PredisClusterDown"}', value: 1}]}

  - name: service discovery has never found a target
    interval: 1m
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="PredisNotScraped"}', value: 1}]}

  # Green joins at minute 5 and is discovered a minute later. Both blue nodes are removed at minute 10, and stay in the list of
  # targets. One stops at once, and the other reports the old members until minute 15. A scale-in is the second half of this.
  - name: a blue-green upgrade and a scale-in are silent
    interval: 1m
    input_series:
      - {series: 'up{job="predis", instance="blue"}', values: 1x14 0x25}
      - {series: 'predis_build_info{job="predis", instance="blue"}', values: 1x14 stale}
      - {series: 'predis_raft_applied_index{job="predis", instance="blue"}', values: 1x4 2x9 stale}
      - {series: 'predis_cluster_nodes{job="predis", instance="blue", status="up"}', values: 2x4 3x9 stale}
      - {series: 'up{job="predis", instance="blue-2"}', values: 1x9 0x30}
      - {series: 'predis_build_info{job="predis", instance="blue-2"}', values: 1x9 stale}
      - {series: 'up{job="predis", instance="green"}', values: _x6 1x34}
      - {series: 'predis_build_info{job="predis", instance="green"}', values: _x6 1x34}
      - {series: 'predis_raft_applied_index{job="predis", instance="green"}', values: _x6 2x3 3x30}
      - {series: 'predis_cluster_nodes{job="predis", instance="green", status="up"}', values: _x6 3x3 1x30}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[40m])', eval_time: 40m}

  - name: a failing append-only log names its node until it recovers
    interval: 1m
    input_series:
      - {series: 'predis_append_log_failing{instance="full"}', values: 0x3 1x7 0x4}
      - {series: 'predis_append_log_failing{instance="healthy"}', values: 0x16}
    alert_rule_test:
      - {alertname: PredisAppendLogFailing, eval_time: 4m}
      - alertname: PredisAppendLogFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: full}
            exp_annotations: {summary: "Node full rejects writes: the disk of its append-only log is full or failing"}
      - {alertname: PredisAppendLogFailing, eval_time: 12m}

  - name: no trainer matters only where a tenant's policy is learned
    interval: 1m
    input_series:
      - {series: 'predis_trainer_active{namespace="learned"}', values: 1x9 0x20 1x10}
      - {series: 'predis_active_policy{namespace="learned", tenant="shop", policy="learned"}', values: 1x40}
      - {series: 'predis_trainer_active{namespace="plain"}', values: 0x40}
    alert_rule_test:
      - {alertname: PredisNoTrainer, eval_time: 19m}
      - alertname: PredisNoTrainer
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: learned}
            exp_annotations: {summary: "No trainer is active, so models are neither retrained nor rolled back"}
      - {alertname: PredisNoTrainer, eval_time: 32m}

  - name: a rollback is one alert for half an hour
    interval: 1m
    input_series:
      - {series: 'predis_model_event_timestamp_seconds{instance="a", tenant="shop", event="promotion", model="1a"}', values: 0x9 stale}
      - {series: 'predis_model_event_timestamp_seconds{instance="a", tenant="shop", event="rollback", model="1a"}', values: _x10 600x40}
      - {series: 'predis_model_event_timestamp_seconds{instance="b", tenant="shop", event="rollback", model="1a"}', values: _x10 600x40}
    alert_rule_test:
      - {alertname: PredisModelRolledBack, eval_time: 9m}
      - alertname: PredisModelRolledBack
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, tenant: shop, model: 1a}
            exp_annotations: {summary: "Model 1a of tenant shop was rolled back"}
      - {alertname: PredisModelRolledBack, eval_time: 41m}
  # A short resync raises no alert, and neither does the stale view of a node that is cut off.
  - interval: 1m
    input_series:
      - {series: 'predis_partitions_under_replicated{instance="a"}', values: 0 170x2 0x5 92x9 0x10}
      - {series: 'predis_lease_valid{instance="a"}', values: 1x30}
      - {series: 'predis_partitions_under_replicated{instance="b"}', values: 170x30}
      - {series: 'predis_lease_valid{instance="b"}', values: 0x30}
    alert_rule_test:
      - {alertname: PredisPartitionsUnderReplicated, eval_time: 3m}
      - {alertname: PredisPartitionsUnderReplicated, eval_time: 14m}
      - alertname: PredisPartitionsUnderReplicated
        eval_time: 16m
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Partitions that are short of replicas: 92"}}]
      - {alertname: PredisPartitionsUnderReplicated, eval_time: 22m}

  - name: a replica that is left behind raises an alert, however soon it is back
    interval: 1m
    input_series:
      - {series: 'predis_replication_left_behind_total{instance="a"}', values: 0x4 40x10}
    alert_rule_test:
      - {alertname: PredisReplicaLeftBehind, eval_time: 4m}
      - alertname: PredisReplicaLeftBehind
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "Replicas did not keep up with node a"}
      - {alertname: PredisReplicaLeftBehind, eval_time: 12m}

  - name: a link that stays too slow raises an alert, and a burst of writes does not
    interval: 15s
    input_series:
      - {series: 'predis_replication_overloaded_links{instance="a"}', values: 0x7 1x3 0x19 1x15 0 1x15 0x20}
    alert_rule_test:
      - {alertname: PredisRegionLinkTooSlow, eval_time: 4m}
      - alertname: PredisRegionLinkTooSlow
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "Node a writes more than its link to another region can carry"}
      - {alertname: PredisRegionLinkTooSlow, eval_time: 19m}

  - name: the loss of the home region names the remedy, with or without a majority, and a standby that is cut off does not
    interval: 1m
    input_series:
      - {series: 'predis_node_remote{instance="eu"}', values: 0x3 stale}
      - {series: 'predis_node_remote{instance="us"}', values: 1x15}
      - {series: 'predis_lease_valid{instance="us"}', values: 0x7 1x7}
      - {series: 'predis_partitions_awaiting_recovery{instance="us"}', values: 0x7 256x3 0x3}
    alert_rule_test:
      - {alertname: PredisHomeRegionLost, eval_time: 3m}
      - alertname: PredisHomeRegionLost
        eval_time: 7m
        exp_alerts: &home_lost
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "The home region has lost its partitions: restart its nodes, or run predis ctl cluster recover"}
      - {alertname: PredisHomeRegionLost, eval_time: 11m, exp_alerts: *home_lost}
      - {alertname: PredisHomeRegionLost, eval_time: 14m}

  - name: the trainer and the console fail their scrapes, restart briefly, or have never started
    interval: 1m
    input_series:
      - {series: 'predis_build_info{job="predis", version="0.2.2"}', values: 1x40}
      - {series: 'up{job="predis-trainer", instance="trainer"}', values: 1x4 0x1 1x2 0x9 1x20}
      - {series: 'predis_trainer_build_info{job="predis-trainer", instance="trainer"}', values: 1x4 stale _ 1x2 stale _x9 1x20}
      - {series: 'up{job="predis-console", instance="console"}', values: 0x2000}
    alert_rule_test:
      - {alertname: PredisTrainerDown, eval_time: 6m}
      - {alertname: PredisTrainerDown, eval_time: 12m}
      - alertname: PredisTrainerDown
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, job: predis-trainer}
            exp_annotations: {summary: "No trainer can be scraped: models may be neither retrained nor rolled back"}
      - {alertname: PredisTrainerDown, eval_time: 20m}
      - {alertname: PredisConsoleDown, eval_time: 2m}
      - alertname: PredisConsoleDown
        eval_time: 3m
        exp_alerts: &console_down
          - exp_labels: {severity: warning, job: predis-console}
            exp_annotations: {summary: "The console cannot be scraped: incidents, remediation and exports may have stopped"}
      - {alertname: PredisConsoleDown, eval_time: 30h, exp_alerts: *console_down}

  - name: the pods of one deployment vanish, another replaces its trainer and loses a standby, and a third has neither
    interval: 1m
    input_series:
      - {series: 'predis_build_info{job="predis", namespace="neither", version="0.2.2"}', values: 1x40}
      - {series: 'up{job="predis-trainer", namespace="gone", instance="a"}', values: 1x9 stale}
      - {series: 'predis_trainer_build_info{job="predis-trainer", namespace="gone", instance="a"}', values: 1x9 stale}
      - {series: 'up{job="predis-console", namespace="gone", instance="b"}', values: 1x9 stale}
      - {series: 'predis_console_build_info{job="predis-console", namespace="gone", instance="b"}', values: 1x9 stale}
      - {series: 'predis_trainer_build_info{job="predis-trainer", namespace="replaced", instance="c"}', values: 1x9 stale}
      - {series: 'predis_trainer_build_info{job="predis-trainer", namespace="replaced", instance="d"}', values: _x11 1x30}
      - {series: 'up{job="predis-trainer", namespace="replaced", instance="standby"}', values: 0x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PredisConsoleDown", namespace="gone"}', value: 1}
          - {labels: '{alertname="PredisTrainerDown", namespace="gone"}', value: 1}

  - name: an earlier release has no metrics ports, which hides no outage of a later one
    interval: 1m
    input_series:
      - {series: 'predis_build_info{job="predis", namespace="older", version="0.2.0"}', values: 1x40}
      - {series: 'up{job="predis-trainer", namespace="older"}', values: 0x40}
      - {series: 'up{job="predis-console", namespace="older"}', values: 0x40}
      - {series: 'predis_build_info{job="predis", namespace="mixed", version="0.1.0"}', values: 1x40}
      - {series: 'up{job="predis-console", namespace="mixed"}', values: 1x9 0x30}
      - {series: 'predis_console_build_info{job="predis-console", namespace="mixed"}', values: 1x9 stale}
      - {series: 'predis_build_info{job="predis", namespace="newer", version="0.2.10"}', values: 1x40}
      - {series: 'up{job="predis-trainer", namespace="newer"}', values: 0x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PredisConsoleDown", namespace="mixed"}', value: 1}
          - {labels: '{alertname="PredisTrainerDown", namespace="newer"}', value: 1}

  - name: a backup is overdue if it fails, or if its scheduler disappears or never starts
    interval: 1m
    input_series:
      - {series: 'predis_backup_interval_seconds{job="predis-backup", namespace="fine"}', values: 3600x200}
      - {series: 'predis_backup_last_success_timestamp_seconds{job="predis-backup", namespace="fine"}', values: 0x59 3600x59 7200x80}
      - {series: 'predis_backup_interval_seconds{job="predis-backup", namespace="failing"}', values: 3600x200}
      - {series: 'predis_backup_last_success_timestamp_seconds{job="predis-backup", namespace="failing"}', values: 0x200}
      - {series: 'predis_backup_interval_seconds{job="predis-backup", namespace="gone"}', values: 3600x9 stale}
      - {series: 'predis_backup_last_success_timestamp_seconds{job="predis-backup", namespace="gone"}', values: 0x9 stale}
      - {series: 'up{job="predis-backup", namespace="unstarted"}', values: _x80 0x120}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="PredisBackupStale", alertstate="firing"}', eval_time: 100m}
      - expr: count by (namespace) (ALERTS{alertname="PredisBackupStale", alertstate="firing"})
        eval_time: 150m
        exp_samples:
          - {labels: '{namespace="failing"}', value: 1}
          - {labels: '{namespace="gone"}', value: 1}
          - {labels: '{namespace="unstarted"}', value: 1}

  - name: the other certificates expire too, and a renewal may be invalid
    interval: 1m
    input_series:
      - {series: 'predis_tls_port_certificate_expires_timestamp_seconds', values: 1210500x50}
      - {series: 'predis_tls_ca_expires_timestamp_seconds', values: 5184900x50}
      - {series: 'predis_tls_reload_failing', values: 0x10 1x40}
      - {series: 'predis_console_certificate_expires_timestamp_seconds{job="predis-console", namespace="https"}', values: 1210500x50}
      - {series: 'predis_console_certificate_expires_timestamp_seconds{job="predis-console", namespace="http"}', values: 0x50}
    promql_expr_test:
      - {expr: 'ALERTS{alertname=~".*(Certificate|Ca).*", alertstate="firing"}', eval_time: 12m}
      - expr: count by (alertname, namespace) (ALERTS{alertname=~".*(Certificate|Ca).*", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="PredisCertificateExpires"}', value: 1}
          - {labels: '{alertname="PredisCaExpires"}', value: 1}
          - {labels: '{alertname="PredisCertificateRejected"}', value: 1}
          - {labels: '{alertname="PredisConsoleCertificateExpires", namespace="https"}', value: 1}
