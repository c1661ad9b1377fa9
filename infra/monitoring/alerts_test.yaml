# Tests of alerts.yaml on made-up series, for `promtool test rules`. integration/cluster runs them.
rule_files: [alerts.yaml]
evaluation_interval: 10s
tests:
  - name: a condition fires with the first scrape that shows it, and for its node only
    interval: 1m
    input_series:
      - &ready {series: ursula_ready, values: "1x71"}
      - {series: 'ursula_node_condition{instance="a", condition="disk_stalled"}', values: "0 1 1"}
      - {series: 'ursula_node_condition{instance="b", condition="disk_stalled"}', values: "0 0 0"}
      - {series: 'ursula_node_condition{instance="b", condition="slow"}', values: "0 1 1"}
      - {series: 'ursula_node_condition{instance="c", condition="disk_pressure"}', values: "0 1 1"}
      - {series: 'ursula_node_condition{instance="c", condition="store_failing"}', values: "0 1 1"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 50s, exp_samples: []}
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 70s
        exp_samples:
          - {labels: '{alertname="UrsulaDiskStalled", instance="a"}', value: 1}
          - {labels: '{alertname="UrsulaMemberSlow", instance="b"}', value: 1}
          - {labels: '{alertname="UrsulaDiskPressure", instance="c"}', value: 1}

  - name: a disk that hangs for 20 s in every 40 fires without a gap, and not as a slow member or a failing store
    interval: 1m
    input_series:
      - *ready
      - {series: 'ursula_node_condition{instance="a", condition="disk_stalled"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 0 0 0"}
      - {series: 'ursula_node_condition{instance="a", condition="slow"}', values: "1x10 0x3"}
      - {series: 'ursula_store_failing{instance="a"}', values: "1x10 0x3"}
    promql_expr_test:
      - expr: sum by (alertname) (count_over_time(ALERTS[9m55s]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="UrsulaDiskStalled"}', value: 60}
      - {expr: ALERTS, eval_time: 14m, exp_samples: []}

  - name: a peer is disconnected if any class of connection is down
    interval: 1m
    input_series:
      - {series: 'ursula_peer_up{instance="edge", peer="1", class="call"}', values: "1x6"}
      - {series: 'ursula_peer_up{instance="edge", peer="2", class="call"}', values: "0x6"}
      - {series: 'ursula_peer_up{instance="node", peer="1", class="log"}', values: "0x6"}
      - {series: 'ursula_peer_up{instance="node", peer="1", class="call"}', values: "1x6"}
    promql_expr_test:
      - expr: sum by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="UrsulaDisconnected", instance="edge", peer="2"}', value: 1}
          - {labels: '{alertname="UrsulaDisconnected", instance="node", peer="1"}', value: 1}

  - name: a violated invariant fires for an hour, also if the first scrape has it
    interval: 1m
    input_series:
      - *ready
      - {series: 'ursula_invariant_violations_total{instance="later", check="term_falls"}', values: "0 1x70"}
      - {series: 'ursula_invariant_violations_total{instance="at the start", check="term_falls"}', values: "1x71"}
      - {series: 'ursula_invariant_violations_total{instance="never", check="term_falls"}', values: "0x71"}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="UrsulaInvariantViolated", instance="later"}', value: 1}
          - {labels: '{alertname="UrsulaInvariantViolated", instance="at the start"}', value: 1}
      - {expr: ALERTS, eval_time: 70m, exp_samples: []}

  - name: errors name their most frequent code, and fire without one for a release that counts none
    interval: 1m
    input_series:
      - {series: 'ursula_http_request_duration_seconds_count{job="ursula", status="5xx"}', values: "0+180x15"}
      - {series: 'ursula_http_refusals_total{job="ursula", route="stream", status="5xx", code="internal"}', values: "0+60x15"}
      - {series: 'ursula_http_refusals_total{job="ursula", route="stream", status="5xx", code="unavailable"}', values: "0+120x15"}
      - {series: 'ursula_http_refusals_total{job="ursula", route="stream", status="4xx", code="stream-not-found"}', values: "0+600x15"}
      - {series: 'ursula_http_refusals_total{job="ursula", route="admin", status="5xx", code="other"}', values: "0+600x15"}
      - {series: 'ursula_http_request_duration_seconds_count{cluster="old", job="ursula", status="5xx"}', values: "0+60x15"}
    alert_rule_test:
      - alertname: UrsulaErrors
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: ursula, severity: page}
            exp_annotations:
              summary: 3 requests per second fail, more than one in a hundred. The most frequent code is unavailable.
              runbook: docs/operate/troubleshooting.md#requests-fail
          - exp_labels: {cluster: old, job: ursula, severity: page}
            exp_annotations:
              summary: 1 requests per second fail, more than one in a hundred.
              runbook: docs/operate/troubleshooting.md#requests-fail

  - name: a source that refuses scrapes, or whose targets are gone, has one alert
    interval: 1m
    input_series:
      - {series: 'ursula_ready{job="ursula", instance="stays"}', values: "1x20"}
      - {series: 'ursula_ready{job="ursula", instance="was removed"}', values: "1 stale"}
      - {series: 'ursula_ready{job="ursula-edge", instance="gone"}', values: "1 stale"}
      - {series: 'ursula_agent_alarm{job="ursula-agent", instance="gone"}', values: "0 stale"}
      - {series: 'ursula_ready{job="ursula-closed", instance="refuses"}', values: "1 stale"}
      - {series: 'up{job="ursula-closed", instance="refuses"}', values: "1 0x19"}
    promql_expr_test:
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="UrsulaMetricsMissing", job="ursula-edge"}', value: 1}
          - {labels: '{alertname="UrsulaMetricsMissing", job="ursula-agent"}', value: 1}
          - {labels: '{alertname="UrsulaDown", job="ursula-closed"}', value: 1}

  - name: a limit on creating streams is reported well before it is reached
    interval: 1m
    input_series:
      - {series: 'ursula_streams_usage_percent{instance="roomy"}', values: "80x20"}
      - {series: 'ursula_streams_usage_percent{instance="filling"}', values: "81x20"}
    promql_expr_test:
      - expr: sum by (instance) (ALERTS{alertname="UrsulaStreamsNearLimit", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{instance="filling"}', value: 1}

  - name: an automatic backup is reported once for its cluster, until it is deleted
    interval: 1m
    input_series:
      - {series: 'ursula_backups_automatic{cluster="kept", instance="a"}', values: "1x20"}
      - {series: 'ursula_backups_automatic{cluster="kept", instance="b"}', values: "1x20"}
      - {series: 'ursula_backups_automatic{cluster="deleted", instance="c"}', values: "1x16 0x3"}
    promql_expr_test:
      - expr: sum by (cluster) (ALERTS{alertname="UrsulaAutomaticBackup", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{cluster="kept"}', value: 1}

  - name: an overdue backup is reported across a change of leader, and the wait for a first backup is not
    interval: 1m
    input_series:
      - {series: 'ursula_backup_overdue{cluster="overdue", instance="a"}', values: "1x9 0x10"}
      - {series: 'ursula_backup_overdue{cluster="overdue", instance="b"}', values: "0x9 1x10"}
      - {series: 'ursula_backup_overdue{cluster="new", instance="c"}', values: "_x15 1x4"}
      - {series: 'ursula_backup_overdue{cluster="caught-up", instance="d"}', values: "1x16 0x3"}
      - {series: 'ursula_backup_overdue{cluster="off", instance="e"}', values: "0x20"}
    promql_expr_test:
      - expr: sum by (cluster) (ALERTS{alertname="UrsulaBackupOverdue", alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - {labels: '{cluster="overdue"}', value: 1}

  - name: a backup is old after eight days, unless the schedule is longer
    interval: 5m
    input_series:
      - {series: 'ursula_backup_age_seconds{cluster="release-0.9", instance="a"}', values: "800000x15"}
      - {series: 'ursula_backup_age_seconds{cluster="off", instance="b"}', values: "800000x15"}
      - {series: 'ursula_backup_age_limit_seconds{cluster="off", instance="b"}', values: "0x15"}
      - {series: 'ursula_backup_age_seconds{cluster="monthly", instance="c"}', values: "800000x15"}
      - {series: 'ursula_backup_age_limit_seconds{cluster="monthly", instance="c"}', values: "2599200x15"}
      - {series: 'ursula_backup_age_seconds{cluster="late", instance="d"}', values: "2600000x15"}
      - {series: 'ursula_backup_age_limit_seconds{cluster="late", instance="d"}', values: "2599200x15"}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="UrsulaBackupOld", alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{cluster="release-0.9"}', value: 1}
          - {labels: '{cluster="off"}', value: 1}
          - {labels: '{cluster="late"}', value: 1}

  - name: a Prometheus without any server says so
    interval: 1m
    alert_rule_test:
      - alertname: UrsulaMetricsMissing
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: No metrics arrive from any server, so its other alerts cannot fire.
              runbook: docs/operate/troubleshooting-cluster.md#metrics-are-missing
