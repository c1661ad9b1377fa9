# Alarms on the object store, the limit on streams, the invariants, the secrets and the certificates. The collector keeps
# their metrics and the dashboard shows them, whatever the input metrics lists.

locals {
  health_alarms = { for name, alarm in local.all_health_alarms : name => alarm if name != "backup-overdue" || var.scheduled_backups }

  all_health_alarms = {
    "store-failing" = {
      text      = "cannot use the object store. Its log has the error."
      metric    = "ursula_store_failing"
      direction = "above"
      threshold = 0
      minutes   = 5
      edges     = true
    }
    "store-lag" = {
      text      = "has acknowledged data that is older than ${var.store_lag_seconds} s and not in the object store. A loss of all disks would lose it."
      metric    = "ursula_store_lag_seconds"
      direction = "above"
      threshold = var.store_lag_seconds
      minutes   = 5
      edges     = false
    }
    "missing-objects" = {
      text      = "needs objects that are missing or damaged in the object store. Old versions expire, so repair soon. See docs/operate/aws-runbooks.md#repair-lost-objects."
      metric    = "ursula_store_missing_objects"
      direction = "above"
      threshold = 0
      minutes   = 1
      edges     = false
    }
    "deletions-held" = {
      text      = "leads a group that deletes nothing, because objects are missing. See docs/operate/aws-runbooks.md#repair-lost-objects."
      metric    = "ursula_cold_missing_objects"
      direction = "above"
      threshold = 0
      minutes   = 1
      edges     = false
    }
    "damaged-backup" = {
      text      = "found a backup that cannot be restored in full. See docs/operate/aws-runbooks.md#repair-lost-objects."
      metric    = "ursula_backups_damaged"
      direction = "above"
      threshold = 0
      minutes   = 15
      edges     = false
    }
    "backup-overdue" = {
      text      = "reports that a scheduled backup is overdue, or was never made. See docs/operate/daily-backups.md#a-backup-is-overdue."
      metric    = "ursula_backup_overdue"
      direction = "above"
      threshold = 0
      minutes   = 15
      edges     = false
    }
    "automatic-backup" = {
      text      = "has a backup that a loss or a restore has left. See docs/operate/troubleshooting.md#an-automatic-backup-exists."
      metric    = "ursula_backups_automatic"
      direction = "above"
      threshold = 0
      minutes   = 15
      edges     = false
    }
    "damaged-root" = {
      text      = "found a damaged manifest root in the object store. A restore would fail. See docs/operate/aws-runbooks.md#repair-lost-objects."
      metric    = "ursula_store_damaged_roots"
      direction = "above"
      threshold = 0
      minutes   = 1
      edges     = false
    }
    "streams" = {
      text      = "has used over 80% of a limit on creating streams. See docs/operate/troubleshooting.md#too-many-streams."
      metric    = "ursula_streams_usage_percent"
      direction = "above"
      threshold = 80
      minutes   = 10
      edges     = false
    }
    "invariant" = {
      text      = "found one of its own rules broken. See docs/operate/troubleshooting.md#an-invariant-is-violated."
      metric    = "ursula_invariant_violations_total"
      direction = "above"
      threshold = 0
      minutes   = 1
      edges     = false
    }
    "files" = {
      text      = "has an invalid or unreadable file or secret, which may prevent a restart. See docs/operate/troubleshooting.md#a-file-or-secret-is-unusable."
      metric    = "ursula_files_unusable"
      direction = "above"
      threshold = 0
      minutes   = 5
      edges     = true
    }
    "certificate" = {
      text      = "has a certificate that expires within 7 days. Agents renew them earlier: see the log of ursula-agent."
      metric    = "ursula_certificate_remaining_seconds"
      direction = "below"
      threshold = 7 * 24 * 3600
      minutes   = 5
      edges     = true
    }
  }

  health_watched = merge([for source in local.sources : {
    for name, alarm in local.health_alarms : "${name}-${source}" => merge(alarm, { source = source }) if contains(var.nodes, source) || alarm.edges
  }]...)

  # All edges report under one name, and an average would hide the worst of them.
  worst = { for alarm in local.health_alarms : alarm.metric => alarm.direction == "above" ? "Maximum" : "Minimum" }
}

resource "aws_cloudwatch_metric_alarm" "health" {
  for_each = local.health_watched

  alarm_name          = "${var.name}-${each.key}"
  alarm_description   = "${contains(var.nodes, each.value.source) ? "Node ${each.value.source}" : "An edge"} ${each.value.text}"
  namespace           = "Ursula"
  metric_name         = each.value.metric
  dimensions          = { Cluster = var.name, Node = each.value.source }
  statistic           = local.worst[each.value.metric]
  comparison_operator = each.value.direction == "above" ? "GreaterThanThreshold" : "LessThanThreshold"
  threshold           = each.value.threshold
  period              = 60
  evaluation_periods  = each.value.minutes
  alarm_actions       = [aws_sns_topic.alarms.arn]
  ok_actions          = [aws_sns_topic.alarms.arn]

  # A node that is down has the alarm node-out. It must not clear these.
  treat_missing_data = "missing"
}
