# Alert rules for Prometheus. A page needs somebody now, a ticket within a day or two. `runbook` is
# the section that says what to do. Give the targets of each cluster a label `cluster` if you have
# more than one; docs/operate/monitoring.md has the scrape configuration.
groups:
  - name: ursula-servers
    rules:
      - alert: UrsulaDown
        expr: 'up{job=~"ursula.*"} == 0'
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is down, or refuses scrapes."
          runbook: docs/operate/troubleshooting-cluster.md#a-process-has-stopped
      - alert: UrsulaMetricsMissing
        # UrsulaDown needs a target. This is for a job that has lost all of them, and for a Prometheus that never had one.
        expr: |
          (group by (cluster, job) (present_over_time(ursula_ready[1h]) or present_over_time(ursula_agent_alarm[1h]))
            unless group by (cluster, job) (ursula_ready or ursula_agent_alarm or up == 0))
          or (absent(present_over_time(ursula_ready[1h])) unless on () up{job=~"ursula.*"} == 0)
        for: 10m
        labels: {severity: page}
        annotations:
          summary: 'No metrics arrive from {{ or $labels.job "any server" }}, so its other alerts cannot fire.'
          runbook: docs/operate/troubleshooting-cluster.md#metrics-are-missing
      - alert: UrsulaNotReady
        expr: ursula_ready == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has not been ready for 10 minutes; /readyz says why."
          runbook: docs/operate/troubleshooting.md#a-server-is-not-ready
      - alert: UrsulaErrors
        expr: |
          sum by (cluster, job) (rate(ursula_http_request_duration_seconds_count{status="5xx"}[5m]))
            > 0.01 * sum by (cluster, job) (rate(ursula_http_request_duration_seconds_count[5m]))
        for: 10m
        labels: {severity: page}
        annotations:
          # The code is no label of the alert, because each change of a label would begin its 10 minutes again.
          summary: >-
            {{ $value | humanize }} requests per second fail, more than one in a hundred.
            {{- range printf "topk(1, sum by (code) (rate(ursula_http_refusals_total{cluster=%q, job=%q, status='5xx', route!='admin'}[5m])) > 0)" $labels.cluster $labels.job | query }}
            The most frequent code is {{ .Labels.code }}.{{ end }}
          runbook: docs/operate/troubleshooting.md#requests-fail
      - alert: UrsulaConnectionsNearLimit
        expr: ursula_connections > 0.9 * ursula_connections_limit
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} connections, 90% of what it takes."
          runbook: docs/operate/troubleshooting.md#too-many-connections
      - alert: UrsulaDisconnected
        expr: min by (cluster, job, instance, peer) (ursula_peer_up) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is not connected to member {{ $labels.peer }}."
          runbook: docs/operate/troubleshooting-cluster.md#a-host-is-unreachable
      - alert: UrsulaFilesUnusable
        expr: ursula_files_unusable == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "An invalid or unreadable file or secret may keep {{ $labels.instance }} from restarting."
          runbook: docs/operate/troubleshooting.md#a-file-or-secret-is-unusable
      - alert: UrsulaCertificateExpiring
        expr: ursula_certificate_remaining_seconds and ursula_certificate_expiring == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left and was not renewed."
          runbook: docs/operate/troubleshooting-cluster.md#certificates
      - alert: UrsulaCertificateAboutToExpire
        expr: ursula_certificate_remaining_seconds < 86400 and ursula_certificate_expiring == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} has expired, or will within a day."
          runbook: docs/operate/troubleshooting-cluster.md#certificates
  # These fire within two minutes of the fault, so they have an interval of their own and no `for`: a node reports a condition only
  # once it has lasted. The window keeps an alert firing while its condition comes and goes.
  - name: ursula-conditions
    interval: 10s
    rules:
      - alert: UrsulaDiskStalled
        expr: max_over_time(ursula_node_condition{condition="disk_stalled"}[3m]) > 0
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} has stalled: operations on it do not finish."
          runbook: docs/operate/node-health.md#a-stalled-disk
      - alert: UrsulaDiskPressure
        expr: max_over_time(ursula_node_condition{condition="disk_pressure"}[3m]) > 0
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or a Raft log on it cannot be shortened."
          runbook: docs/operate/node-health.md#disk-pressure
      - alert: UrsulaMemberSlow
        expr: |
          max_over_time(ursula_node_condition{condition="slow"}[3m]) > 0
            unless on (cluster, job, instance) max_over_time(ursula_node_condition{condition="disk_stalled"}[3m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is much slower than the other members; ursula ctl cluster status says how."
          runbook: docs/operate/node-health.md#a-slow-member
  - name: ursula-nodes
    rules:
      - alert: UrsulaGroupsWithoutLeader
        expr: max by (cluster) (ursula_groups_unserved) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} groups have no leader: their streams cannot be written."
          runbook: docs/operate/troubleshooting-cluster.md#no-majority
      - alert: UrsulaGroupsWeakened
        expr: max by (cluster) (ursula_groups_weakened) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} groups have lacked a replica for half an hour: another failure may stop writes."
          runbook: docs/operate/troubleshooting-cluster.md#a-host-is-unreachable
      - alert: UrsulaAppendsSoonRefused
        expr: ursula_hot_bytes > 0.9 * ursula_hot_limit_bytes
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The memory for recent bytes of {{ $labels.instance }} is 90% full; when it is full, appends get 503."
          runbook: docs/operate/troubleshooting.md#appends-get-503-and-the-disk-has-room
      - alert: UrsulaReplicaLags
        expr: min_over_time(ursula_replicas_behind[10m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not catch up, so appends would wait for it if another member stopped."
          runbook: docs/operate/troubleshooting-cluster.md#a-slow-peer
      - alert: UrsulaSyncsSlow
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(ursula_journal_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "One sync in a hundred takes {{ $value | humanizeDuration }} on {{ $labels.instance }}; appends wait for it."
          runbook: docs/operate/troubleshooting-cluster.md#a-slow-peer
      - alert: UrsulaJournalTooLong
        expr: ursula_journal_disk_bytes > 1.5 * ursula_journal_limit_bytes
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The journal of {{ $labels.instance }} stays at {{ $value | humanize1024 }}B, far above its limit."
          runbook: docs/operate/troubleshooting.md#the-journal-is-too-long
      - alert: UrsulaStreamsNearLimit
        expr: ursula_streams_usage_percent > 80
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value }}% of a limit on creating streams."
          runbook: docs/operate/troubleshooting.md#too-many-streams
      - alert: UrsulaSubscriptionsFailed
        expr: ursula_subscriptions_failed > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} subscriptions on {{ $labels.instance }} cannot wake their workers."
          runbook: docs/operate/troubleshooting.md#a-subscription-has-failed
      - alert: UrsulaClockJumped
        expr: increase(ursula_clock_jumps_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} jumped, or differs from that of another node, by more than a minute."
          runbook: docs/operate/troubleshooting.md#the-clock-is-wrong
      - alert: UrsulaInvariantViolated
        # The second line is for a violation before the first scrape.
        expr: |
          increase(ursula_invariant_violations_total[1h]) > 0
            or ursula_invariant_violations_total > 0 unless ursula_invariant_violations_total offset 1h
        labels: {severity: page}
        annotations:
          summary: "The check {{ $labels.check }} has failed on {{ $labels.instance }}: a bug puts data at risk."
          runbook: docs/operate/troubleshooting.md#an-invariant-is-violated
      - alert: UrsulaAgentNeedsHelp
        expr: ursula_agent_alarm > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The agent on {{ $labels.instance }} needs a person; its log says why."
          runbook: docs/operate/agent.md#alarms
  # A stalled disk can also make calls to the object store fail, which then say nothing about the store.
  - name: ursula-cold-objects
    rules:
      - alert: UrsulaColdStoreFails
        expr: |
          rate(ursula_store_failures_total[5m]) > 0
            unless on (cluster, job, instance) max_over_time(ursula_node_condition{condition="disk_stalled"}[3m]) > 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "The object store has failed for 15 minutes, as {{ $labels.instance }} sees it. Appends go on until the memory for recent bytes is full."
          runbook: docs/operate/troubleshooting.md#the-object-store-fails
      - alert: UrsulaStoreUnusable
        expr: |
          ursula_store_failing == 1
            unless on (cluster, job, instance) max_over_time(ursula_node_condition{condition="disk_stalled"}[3m]) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store; ursula ctl cluster status or its console says why."
          runbook: docs/operate/troubleshooting.md#the-object-store-fails
      - alert: UrsulaStoreLags
        expr: max by (cluster) (ursula_store_lag_seconds > ursula_store_lag_limit_seconds)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "A restore from the object store would lose the last {{ $value | humanizeDuration }}."
          runbook: docs/operate/troubleshooting.md#the-object-store-lags
      - alert: UrsulaObjectsMissing
        expr: max by (cluster) (ursula_store_missing_objects) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "At least {{ $value }} cold objects are missing or damaged."
          runbook: docs/operate/troubleshooting.md#a-cold-object-is-damaged-or-missing
      - alert: UrsulaRootDamaged
        expr: sum by (cluster) (ursula_store_damaged_roots) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The manifest roots of {{ $value }} groups are missing or damaged: these groups cannot be restored."
          runbook: docs/operate/troubleshooting.md#a-manifest-root-is-damaged-or-missing
      - alert: UrsulaColdObjectDamaged
        expr: increase(ursula_cold_damaged_total[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has found a cold object damaged or missing."
          runbook: docs/operate/troubleshooting.md#a-cold-object-is-damaged-or-missing
      - alert: UrsulaColdObjectsLost
        expr: max by (cluster) (ursula_mirror_lost) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "No node has a good copy of {{ $value }} cold objects."
          runbook: docs/operate/troubleshooting.md#a-cold-object-is-damaged-or-missing
      - alert: UrsulaColdObjectsNotCopied
        expr: min_over_time(ursula_mirror_missing[30m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has lacked copies of cold objects for half an hour."
          runbook: docs/operate/troubleshooting-cluster.md#cold-objects-are-not-fetched
      - alert: UrsulaDeletionsLag
        expr: ursula_sweep_overdue > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has been behind with the deletion of cold objects for an hour."
          runbook: docs/operate/troubleshooting.md#deletions-lag
      - alert: UrsulaDeletionsHeld
        expr: ursula_cold_missing_objects > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Groups on {{ $labels.instance }} delete nothing, because the store lacks {{ $value }} objects."
          runbook: docs/operate/troubleshooting.md#deletions-are-held
      - alert: UrsulaBackupDamaged
        expr: max by (cluster) (ursula_backups_damaged) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "A named backup cannot be restored in full."
          runbook: docs/operate/troubleshooting.md#a-backup-is-damaged-or-old
      - alert: UrsulaAutomaticBackup
        expr: max by (cluster) (ursula_backups_automatic) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "A loss or a restore has left a backup, which keeps deleted bytes until you delete it."
          runbook: docs/operate/troubleshooting.md#an-automatic-backup-exists
      - alert: UrsulaBackupOld
        expr: |
          max by (cluster) (ursula_backup_age_seconds) > 8 * 86400
          unless max by (cluster) (ursula_backup_age_seconds) < max by (cluster) (ursula_backup_age_limit_seconds)
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The newest complete backup is more than eight days old, and older than any schedule allows."
          runbook: docs/operate/troubleshooting.md#a-backup-is-damaged-or-old
      - alert: UrsulaBackupOverdue
        expr: max by (cluster) (ursula_backup_overdue) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "A scheduled backup is overdue, or was never made."
          runbook: docs/operate/daily-backups.md#a-backup-is-overdue
      - alert: UrsulaStoreExpensive
        expr: |
          2592000 * sum by (cluster) (5e-6 * rate(ursula_store_request_duration_seconds_count{operation=~"put|list"}[6h])
            or 4e-7 * rate(ursula_store_request_duration_seconds_count{operation=~"get|stat"}[6h])) > 100
            and on (cluster) max by (cluster) (ursula_store_s3) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "Requests to S3 cost ${{ $value | humanize }} a month at the present rate."
          runbook: docs/operate/troubleshooting.md#requests-to-s3-cost-too-much
  - name: ursula-edges
    rules:
      - alert: UrsulaEdgeAlone
        expr: ursula_edge_view_age_seconds > 30
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has reached no member for {{ $value }} s."
          runbook: docs/operate/troubleshooting-cluster.md#an-edge-reaches-no-member
      - alert: UrsulaEdgeDeaf
        expr: ursula_edge_hearing == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not hear all tail events: live readers get data late."
          runbook: docs/operate/troubleshooting-cluster.md#an-edge-reaches-no-member
