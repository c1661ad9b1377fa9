# Needs no account: the answers of AWS are made up.
mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
}

variables {
  name                   = "test"
  dist                   = "tests/dist"
  settings               = { "cold" = "s3://test-bucket/cold", "trusted-proxies" = "10.0.0.0/24", "auth-tokens" = "secret:arn:aws:secretsmanager:eu-west-1:123456789012:secret:test/tokens-AbCdEf" }
  endpoint               = "https://streams.example.com"
  bucket                 = "test-bucket"
  listener_arn           = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:listener/app/test/1/2"
  nodes_target_group_arn = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/test/1"
}

run "settings_without_secrets" {
  command = plan

  assert {
    condition     = one([for s in data.aws_iam_policy_document.this.statement : s.resources if s.effect == "Deny"]) == toset(["arn:aws:s3:::test-bucket/cold/private/*", "arn:aws:s3:::test-bucket/cold/retired/*"])
    error_message = "Only nodes read metadata entries, which include the admin secret."
  }
  assert {
    condition = one(aws_lambda_function.this.environment).variables == tomap({
      URSULA_COLD        = "s3://test-bucket/cold"
      URSULA_AUTH_TOKENS = "secret:arn:aws:secretsmanager:eu-west-1:123456789012:secret:test/tokens-AbCdEf"
      URSULA_FORWARD     = "https://streams.example.com"
    })
    error_message = "The function reads the secrets itself."
  }
  assert {
    condition     = one([for s in data.aws_iam_policy_document.this.statement : s.resources if s.sid == "Secrets"]) == toset(["arn:aws:secretsmanager:eu-west-1:123456789012:secret:test/tokens-AbCdEf"])
    error_message = "It may read no other secret."
  }
}

run "only_limited_reads" {
  command = plan

  assert {
    condition     = aws_lb_listener_rule.live.priority < aws_lb_listener_rule.limited.priority && aws_lb_listener_rule.passed_on.priority < aws_lb_listener_rule.limited.priority
    error_message = "Live reads, and what the function passes on, go to servers."
  }
  assert {
    condition     = aws_lb_listener_rule.python.priority < aws_lb_listener_rule.limited.priority
    error_message = "The Python client follows no redirect, so its reads go to the nodes."
  }
  assert {
    condition     = aws_lb_target_group.this.lambda_multi_value_headers_enabled
    error_message = "Headers may come more than once."
  }
}

run "nothing_was_built" {
  command = plan

  variables {
    dist = "tests"
  }
  expect_failures = [var.dist]
}

run "traces_in_xray" {
  command = plan

  variables {
    xray = true
  }
  assert {
    condition     = one(aws_lambda_function.this.environment).variables.OTEL_TRACES_EXPORTER == "xray" && anytrue([for s in data.aws_iam_policy_document.this.statement : contains(s.actions, "xray:PutTraceSegments")])
    error_message = "The function sends to X-Ray, and may."
  }
}

run "an_issuer_without_a_policy" {
  command = plan

  variables {
    settings = { "auth" = "jwt", "auth-issuer" = "https://id.example.com", "auth-audience" = "streams" }
  }
  expect_failures = [var.settings]
}
