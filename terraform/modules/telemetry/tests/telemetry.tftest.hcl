# Needs no account: the answers of AWS are made up.
mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-west-1" }
  }
}

variables {
  name          = "test"
  bucket        = "test-bucket"
  role          = "test-node"
  nodes         = ["a", "b", "c"]
  load_balancer = "app/test/1"
  target_group  = "targetgroup/test/1"
}

run "cloudwatch" {
  command = plan

  assert {
    condition     = toset(keys(local.collectors.node.exporters)) == toset(["awsemf/ursula", "awsxray/ursula"])
    error_message = "CloudWatch and X-Ray by default."
  }
  assert {
    condition     = length(aws_cloudwatch_metric_alarm.node) == 6
    error_message = "Two alarms for each node."
  }
}

run "store_and_certificates" {
  command = plan

  variables {
    metrics           = ["ursula_streams"]
    edges             = true
    store_lag_seconds = 60
  }
  assert {
    condition     = length(aws_cloudwatch_metric_alarm.health) == 3 * 11 + 3
    error_message = "Eleven alarms for each node, and three for the edges."
  }
  assert {
    condition     = alltrue([for alarm in aws_cloudwatch_metric_alarm.health : contains(local.metrics, alarm.metric_name) && contains(local.charts[*].title, alarm.metric_name)])
    error_message = "The collector keeps, and the dashboard shows, what the alarms watch."
  }
  assert {
    condition     = aws_cloudwatch_metric_alarm.health["store-lag-b"].threshold == 60
    error_message = "The input sets the limit of the lag."
  }
  assert {
    condition     = aws_cloudwatch_metric_alarm.health["certificate-edge"].statistic == "Minimum" && aws_cloudwatch_metric_alarm.health["certificate-edge"].comparison_operator == "LessThanThreshold"
    error_message = "The certificate that expires first counts."
  }
  assert {
    condition     = join(" ", [for source, alarm in aws_cloudwatch_metric_alarm.silent : source if alarm.treat_missing_data == "breaching" && contains(local.metrics, alarm.metric_name)]) == "a b c edge server-a server-b server-c"
    error_message = "Missing metrics raise one alarm for each source that is scraped."
  }
  assert {
    condition = alltrue([for silent, watched in {
      "b"        = aws_cloudwatch_metric_alarm.node["agent-b"]
      "disk-b"   = aws_cloudwatch_metric_alarm.node["disk-b"]
      "server-b" = aws_cloudwatch_metric_alarm.health["store-failing-b"]
      "edge"     = aws_cloudwatch_metric_alarm.health["certificate-edge"]
    } : aws_cloudwatch_metric_alarm.silent[silent].metric_name == watched.metric_name && aws_cloudwatch_metric_alarm.silent[silent].dimensions == watched.dimensions])
    error_message = "The alarm for a source's silence watches the same series as another of its alarms."
  }
  assert {
    condition     = aws_cloudwatch_metric_alarm.silent["a"].metric_name == "ursula_agent_alarm"
    error_message = "A dead agent is noticed, too."
  }
}

run "no_schedule" {
  command = plan

  assert {
    condition     = !strcontains("${local.files["collector.yaml"]} ${join(" ", local.charts[*].title)}", "ursula_backup_overdue")
    error_message = "A deployment without a schedule keeps its collector and its dashboard."
  }
}

run "scheduled_backups" {
  command = plan

  variables {
    metrics           = ["ursula_streams"]
    edges             = true
    scheduled_backups = true
  }
  assert {
    condition     = join(" ", [for name, alarm in aws_cloudwatch_metric_alarm.health : name if alarm.metric_name == "ursula_backup_overdue"]) == "backup-overdue-a backup-overdue-b backup-overdue-c"
    error_message = "Each node has the alarm."
  }
  assert {
    condition     = can(regex("^(${local.collectors.node.receivers["prometheus/ursula"].config.scrape_configs[0].metric_relabel_configs[0].regex})$", "ursula_backup_overdue"))
    error_message = "The collector keeps the gauge."
  }
  assert {
    condition     = toset(keys(aws_cloudwatch_metric_alarm.health["backup-overdue-a"].dimensions)) == toset(local.aws_exporters["awsemf/ursula"].metric_declarations[0].dimensions[0])
    error_message = "The collector sends the dimensions that the alarm has."
  }
}

run "conditions" {
  command = plan

  variables {
    metrics = ["ursula_streams"]
    edges   = true
  }
  assert {
    condition     = length(aws_cloudwatch_metric_alarm.condition) == 3 * 3
    error_message = "Three alarms for each node, and none for the edges."
  }
  assert {
    condition = alltrue([for alarm in aws_cloudwatch_metric_alarm.condition : can(regex(
      "^${local.collectors.node.receivers["prometheus/ursula"].config.scrape_configs[1].metric_relabel_configs[0].regex}$",
      "${alarm.metric_name};${alarm.dimensions.condition}",
    ))])
    error_message = "The collector keeps what the alarms watch."
  }
  assert {
    condition     = toset(keys(aws_cloudwatch_metric_alarm.condition["disk-stalled-b"].dimensions)) == toset(local.aws_exporters["awsemf/ursula"].metric_declarations[1].dimensions[0])
    error_message = "The collector sends the dimensions that the alarms have."
  }
  assert {
    condition     = aws_cloudwatch_metric_alarm.condition["slow-a"].datapoints_to_alarm == 1 && aws_cloudwatch_metric_alarm.condition["slow-a"].period == 60
    error_message = "One minute is enough for an alarm."
  }
}

run "elsewhere" {
  command = plan

  variables {
    edges              = true
    otlp_endpoint      = "https://a.amazonaws.com.example.com:4318/b.amazonaws.com"
    otlp_secret        = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:otlp"
    otlp_secret_header = "X-Key"
  }
  assert {
    condition     = join(" ", keys(local.collectors.node.exporters)) == "awsemf/ursula awsxray/ursula" && !strcontains(local.files["collector.yaml"], "AUTHORIZATION")
    error_message = "The CloudWatch agent refuses other receivers, and must not depend on the secret."
  }
  assert {
    condition = tomap(output.otlp_settings) == tomap({
      "otlp-endpoint" = var.otlp_endpoint, "otlp-metrics" = "1m", "otlp-secret" = "secret:${var.otlp_secret}", "otlp-secret-header" = "X-Key"
    })
    error_message = "Nodes and the function read the secret and send by themselves."
  }
  assert {
    condition     = jsondecode(output.edge_collector.config).exporters["otlphttp/ursula"].headers["X-Key"] == "$${env:AUTHORIZATION}"
    error_message = "Edges have the secret in their environment."
  }
  assert {
    condition     = join("; ", [for pipeline in local.collectors.edge.service.pipelines : join(" ", pipeline.exporters)]) == "awsemf/ursula otlphttp/ursula; otlphttp/ursula"
    error_message = "The metrics of edges go to both, and their traces to the receiver."
  }
  assert {
    condition     = length(aws_cloudwatch_metric_alarm.silent) == 3 * 3 + 1 && aws_cloudwatch_metric_alarm.silent["a"].metric_name == "ursula_agent_alarm"
    error_message = "The alarms are the same as without a receiver."
  }
}

run "receiver_in_a_domain_of_aws" {
  command = plan

  variables {
    otlp_endpoint = "http://otlp.elb.eu-west-1.AmazonAWS.com:4318/otlp"
    otlp_secret   = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:otlp"
  }
  assert {
    condition     = join("; ", [for pipeline in local.collectors.node.service.pipelines : join(" ", pipeline.exporters)]) == "awsemf/ursula otlphttp/ursula; otlphttp/ursula"
    error_message = "The receiver gets the nodes' metrics and traces without otlp_settings."
  }
  assert {
    condition     = local.collectors.node.exporters["otlphttp/ursula"].headers.authorization == "AUTHORIZATION" && local.files.secret == var.otlp_secret
    error_message = "Machines of every release fill in the secret."
  }
}

run "receiver_that_a_node_would_refuse" {
  command = plan

  variables {
    otlp_endpoint      = "https://otlp.example.com?key=1"
    otlp_secret_header = "X-Key: 1"
  }
  expect_failures = [var.otlp_endpoint, var.otlp_secret_header]
}

run "secret_that_is_no_arn" {
  command = plan

  variables {
    otlp_endpoint = "https://otlp.example.com"
    otlp_secret   = "otlp"
  }
  expect_failures = [var.otlp_secret]
}

run "bad_inputs" {
  command = plan

  variables {
    metrics       = ["*"]
    otlp_endpoint = "otlp.example.com"
    alarm_email   = "team"
  }
  expect_failures = [var.metrics, var.otlp_endpoint, var.alarm_email]
}

run "secret_without_a_receiver" {
  command = plan

  variables {
    otlp_secret = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:otlp"
  }
  expect_failures = [var.otlp_secret]
}

run "internal_load_balancer" {
  command = plan

  variables {
    internal_load_balancers = ["app/test-internal/1"]
  }
  assert {
    condition     = join(" ", [for name, alarm in aws_cloudwatch_metric_alarm.endpoint : name if alarm.dimensions.LoadBalancer == "app/test-internal/1"]) == "internal-errors internal-unreachable"
    error_message = "Failed requests of backends raise alarms, too."
  }
}
