# Needs no account: the answers of AWS are made up.
mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-west-1" }
  }
  mock_data "aws_caller_identity" {
    defaults = { account_id = "123456789012" }
  }
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
  mock_data "aws_ecr_image" {
    defaults = { image_uri = "123456789012.dkr.ecr.eu-west-1.amazonaws.com/ursula@sha256:0" }
  }
}

variables {
  name              = "test"
  release           = "1.2.3"
  nodes             = ["10.42.0.10", "10.42.16.10"]
  settings          = { "auth-tokens" = "secret:arn:aws:secretsmanager:eu-west-1:123456789012:secret:test/tokens-AbCdEf", "auth" = "tokens" }
  bucket            = "test-bucket"
  vpc_id            = "vpc-1"
  subnet_ids        = ["subnet-0", "subnet-1"]
  security_group_id = "sg-1"
  listener_arn      = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:listener/app/test/1/2"
  load_balancer     = "app/test/1"
}

run "least_rights" {
  command = plan

  assert {
    condition     = one([for s in data.aws_iam_policy_document.run.statement : s.resources if s.effect == "Deny"]) == toset(["arn:aws:s3:::test-bucket/cold/private/*", "arn:aws:s3:::test-bucket/cold/retired/*"])
    error_message = "Only nodes read metadata entries, which include the admin secret."
  }
  assert {
    condition     = alltrue([for s in data.aws_iam_policy_document.run.statement : length(setsubtract(s.actions, ["s3:ListBucket", "s3:GetObject", "secretsmanager:GetSecretValue"])) == 0])
    error_message = "Edges read the bucket and secrets, and change nothing."
  }
  assert {
    condition = toset(one([for s in data.aws_iam_policy_document.run.statement : s.resources if s.sid == "Secrets"])) == toset([
      "arn:aws:secretsmanager:eu-west-1:123456789012:secret:test/edge",
      "arn:aws:secretsmanager:eu-west-1:123456789012:secret:test/edge-*",
      "arn:aws:secretsmanager:eu-west-1:123456789012:secret:test/tokens-AbCdEf",
    ])
    error_message = "Edges read their certificate and the secrets of their settings, but not the CA."
  }
}

run "readers_go_on_elsewhere" {
  command = plan

  assert {
    condition     = tonumber(aws_lb_target_group.this.deregistration_delay) > 60
    error_message = "SSE connections, which last a minute, end by themselves."
  }
  assert {
    condition     = aws_ecs_service.this.deployment_minimum_healthy_percent == 100 && aws_ecs_service.this.wait_for_steady_state
    error_message = "New edges are ready before old ones leave."
  }
  assert {
    condition     = aws_lb_target_group.this.health_check[0].path == "/readyz"
    error_message = "An edge that reaches no node gets no clients."
  }
}

run "edges_outlast_the_nodes" {
  command = plan

  variables {
    settings = { "stale-reads" = "serve" }
  }
  assert {
    condition     = aws_lb_target_group.this.health_check[0].port == "4437" && aws_lb_target_group.this.health_check[0].path == "/"
    error_message = "ECS must not replace edges for failing /readyz while they serve from S3."
  }
}

run "collector_with_a_secret" {
  command = plan

  variables {
    collector = { config = "{}", policy = "{}", secret = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:otlp" }
  }
  assert {
    condition     = local.collector[0].secrets[0].valueFrom == var.collector.secret && length(local.collector) == 1
    error_message = "The collector gets the secret from AWS, and not from Terraform."
  }
  assert {
    condition     = contains(local.edge.environment, { name = "URSULA_OTLP_ENDPOINT", value = "http://127.0.0.1:4318" })
    error_message = "The edge sends its traces to the collector."
  }
  assert {
    condition     = local.edge.memory + local.collector[0].memory < var.memory
    error_message = "The edge's budgets leave room for the collector."
  }
  assert {
    condition     = local.collector[0].restartPolicy.enabled
    error_message = "A collector that has ended starts again."
  }
}

run "bad_inputs" {
  command = plan

  variables {
    nodes   = []
    minimum = 5
    maximum = 3
    cpu     = 512
    memory  = 512
  }
  expect_failures = [var.nodes, var.maximum, var.memory]
}

run "a_crash_fails_only_its_share" {
  command = plan

  assert {
    condition     = aws_lb_target_group.this.load_balancing_algorithm_type == "round_robin"
    error_message = "A crashed edge must not attract requests. Without the argument, a deployed group keeps its algorithm."
  }
  assert {
    condition     = one([for c in aws_lb_target_group.this.health_check : c.interval * c.unhealthy_threshold + c.timeout]) <= 13
    error_message = "The manual gives 13 s as the longest time to detect a failure."
  }
}

run "receiver_of_the_nodes" {
  command = plan

  variables {
    settings = { "otlp-metrics" = "1m", "otlp-secret" = "secret:arn:aws:secretsmanager:eu-west-1:123456789012:secret:otlp" }
  }
  assert {
    condition     = !anytrue([for variable in local.edge.environment : startswith(variable.name, "URSULA_OTLP")]) && length(local.secrets) == 0
    error_message = "An edge does not start with otlp-metrics and no endpoint."
  }
}

run "policy_and_collector" {
  command = plan

  variables {
    settings  = { "policy" = "s3://test-bucket/deploy/files/policy.toml", "trusted-scrapers" = "10.42.0.7" }
    collector = { config = "{}", policy = "{}" }
  }
  assert {
    condition     = local.settings["trusted-scrapers"] == "127.0.0.1,10.42.0.7"
    error_message = "The collector reads the metrics, whatever the policy says."
  }
}

run "policy_without_a_collector" {
  command = plan

  variables {
    settings = { "policy" = "s3://test-bucket/deploy/files/policy.toml" }
  }
  assert {
    condition     = !contains(keys(local.settings), "trusted-scrapers")
    error_message = "Nothing is opened that nobody needs."
  }
}

run "an_issuer_without_a_policy" {
  command = plan

  variables {
    settings = { "auth" = "jwt", "auth-issuer" = "https://id.example.com", "auth-audience" = "streams" }
  }
  expect_failures = [var.settings]
}
