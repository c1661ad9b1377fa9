# Alarms on the absence of metrics. Without data, the other alarms of a node become INSUFFICIENT_DATA, which notifies
# nobody. One alarm for each source says so, instead of all of them.

locals {
  # The sources on a machine, by the prefix of their alarm's name. Each needs the collector, too.
  node_signals = {
    ""        = { what = "metrics", why = "its machine, collector or agent is down", like = local.of_node["agent"] }
    "disk-"   = { what = "use of its disk", why = "its machine or collector is down, or the disk is not mounted", like = local.of_node["disk"] }
    "server-" = { what = "metrics of its server", why = "the server is down, or the collector cannot read them", like = { metric = local.health_alarms["store-failing"].metric, dimensions = {} } }
  }

  signals = merge(
    merge([for node in var.nodes : { for prefix, signal in local.node_signals : "${prefix}${node}" => {
      text       = "Node ${node} has sent no ${signal.what} for 10 minutes: ${signal.why}. See docs/operate/aws-runbooks.md#metrics-have-stopped."
      metric     = signal.like.metric
      dimensions = merge({ Node = node }, signal.like.dimensions)
    } }]...),
    { for source in var.edges ? ["edge"] : [] : source => {
      text       = "No edge has sent metrics for 10 minutes. See docs/operate/aws-runbooks.md#metrics-have-stopped."
      metric     = local.health_alarms["certificate"].metric
      dimensions = { Node = source }
    } },
  )
}

resource "aws_cloudwatch_metric_alarm" "silent" {
  for_each = local.signals

  alarm_name          = "${var.name}-silent-${each.key}"
  alarm_description   = each.value.text
  namespace           = "Ursula"
  metric_name         = each.value.metric
  dimensions          = merge({ Cluster = var.name }, each.value.dimensions)
  statistic           = "SampleCount"
  comparison_operator = "LessThanThreshold"
  threshold           = 1
  period              = 60
  evaluation_periods  = 10
  treat_missing_data  = "breaching"
  alarm_actions       = [aws_sns_topic.alarms.arn]
  ok_actions          = [aws_sns_topic.alarms.arn]
}
