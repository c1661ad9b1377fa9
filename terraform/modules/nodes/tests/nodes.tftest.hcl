# Needs no account: the answers of AWS are made up.
mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-west-1" }
  }
  mock_resource "aws_s3_object" {
    defaults = { region = "eu-west-1" }
  }
  mock_data "aws_ssm_parameter" {
    defaults = { value = "ami-0123456789abcdef0" }
  }
  mock_data "aws_ec2_instance_type" {
    defaults = { instance_storage_supported = true, supported_architectures = ["arm64"], default_vcpus = 2 }
  }
  mock_data "aws_servicequotas_service_quota" {
    defaults = { value = 32 }
  }
  mock_resource "aws_iam_instance_profile" {
    defaults = { arn = "arn:aws:iam::123456789012:instance-profile/test" }
  }
  mock_resource "aws_launch_template" {
    defaults = { id = "lt-0123456789abcdef0" }
  }
}

variables {
  name              = "test"
  bucket            = "test-bucket"
  security_group_id = "sg-1"
  program           = { dist = "tests/dist" }
  subnets = [
    { id = "subnet-0", zone = "eu-west-1a", cidr = "10.42.0.0/20" },
    { id = "subnet-1", zone = "eu-west-1b", cidr = "10.42.16.0/20" },
    { id = "subnet-2", zone = "eu-west-1c", cidr = "10.42.32.0/20" },
  ]
}

run "one_machine_for_each_name" {
  command = plan

  assert {
    condition     = { for name, group in aws_autoscaling_group.node : name => one(group.availability_zones) } == { a = "eu-west-1a", b = "eu-west-1b", c = "eu-west-1c" }
    error_message = "Each node has a group in its zone."
  }
  assert {
    condition     = alltrue([for group in aws_autoscaling_group.node : group.max_size == 1 && group.health_check_type == "EC2" && length(group.instance_refresh) == 0])
    error_message = "A group has one machine, and neither the load balancer nor a new template ends it."
  }
  assert {
    condition     = alltrue([for template in aws_launch_template.node : one(template.metadata_options).http_tokens == "required"])
    error_message = "Only IMDSv2 answers."
  }
}

run "policy" {
  command = plan

  variables {
    settings = { "policy" = "s3://test-bucket/deploy/files/policy.toml" }
  }
  assert {
    condition     = local.scrapers["trusted-scrapers"] == "127.0.0.1" && !contains(keys(output.settings), "trusted-scrapers")
    error_message = "The machine's collector reads the metrics, whatever the policy says. Edges decide for themselves."
  }
}

run "policy_and_scrapers" {
  command = plan

  variables {
    settings = { "policy" = "s3://test-bucket/deploy/files/policy.toml", "trusted-scrapers" = "10.1.0.0/16" }
  }
  assert {
    condition     = local.scrapers["trusted-scrapers"] == "127.0.0.1,10.1.0.0/16"
    error_message = "The user's own scrapers stay trusted."
  }
}

run "no_backups_by_default" {
  command = plan

  variables {
    backup_interval = null
    backup_keep     = 3
  }
  assert {
    condition     = join(" ", keys(local.serve)) == "cold log-format s3-region trusted-proxies" && !output.scheduled_backups
    error_message = "A deployment without a schedule keeps its settings."
  }
}

run "backups" {
  command = plan

  variables {
    backup_interval = "24h"
  }
  assert {
    condition     = local.serve["backup-interval"] == "24h" && local.serve["backup-keep"] == "7" && output.scheduled_backups
    error_message = "The nodes get the schedule."
  }
  assert {
    condition     = !anytrue([for key in keys(output.settings) : startswith(key, "backup-")])
    error_message = "Edges and the Lambda do not get it."
  }
}

run "bad_backups" {
  command = plan

  variables {
    backup_interval = "daily"
    backup_keep     = 0
  }
  expect_failures = [var.backup_interval, var.backup_keep]
}

run "built_program" {
  command = plan

  assert {
    condition     = aws_s3_object.program[0].key == "deploy/1.2.3/ursula-linux-arm64"
    error_message = "The file says the version."
  }
}

run "program_at_an_address" {
  command = plan

  variables {
    program = {
      version = "1.2.3"
      url     = "https://example.com/ursula-linux-arm64"
      sha256  = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
    }
  }
  assert {
    condition     = length(aws_s3_object.program) == 0
    error_message = "The bucket needs no copy."
  }
}

run "no_instance_store" {
  command = plan

  override_data {
    target = data.aws_ec2_instance_type.this
    values = { instance_storage_supported = false, supported_architectures = ["arm64"] }
  }
  variables {
    nodes         = { a = 0 }
    instance_type = "t4g.small"
  }
  expect_failures = [aws_launch_template.node["a"]]
}

run "an_issuer_without_a_policy" {
  command = plan

  variables {
    settings = { "auth" = "jwt", "auth-issuer" = "https://id.example.com", "auth-audience" = "streams" }
  }
  expect_failures = [var.settings]
}

run "a_removed_setting" {
  command = plan

  variables {
    settings = { "shed-at" = "0.6" }
  }
  expect_failures = [var.settings]
}

run "bad_inputs" {
  command = plan

  variables {
    nodes    = { "node-1" = 0 }
    image_id = "latest"
    program  = { url = "https://example.com/ursula" }
    settings = { "cold" = "s3://elsewhere" }
    files    = { "../policy" = "" }
  }
  expect_failures = [var.nodes, var.image_id, var.program, var.settings, var.files]
}

run "a_node_leaves" {
  command = apply

  plan_options {
    target = [aws_autoscaling_group.node] # without the wait, which would call the AWS CLI
  }

  variables {
    nodes   = { a = 0, b = 1, c = 2, d = 0 }
    leaving = ["d"]
  }
  assert {
    condition     = { for name, node in jsondecode(aws_s3_object.cluster.content).nodes : name => node.leaving } == { a = false, b = false, c = false, d = true }
    error_message = "Only d hands its data over."
  }
}

run "leaving_without_a_node" {
  command = plan

  variables {
    leaving = ["d"]
  }
  expect_failures = [var.leaving]
}

run "no_such_subnet" {
  command = plan

  variables {
    nodes = { a = 0, b = 3 }
  }
  expect_failures = [var.nodes]
}

run "program_is_not_built" {
  command = plan

  variables {
    program = { dist = "tests" }
  }
  expect_failures = [var.program]
}

run "polled_secrets_are_priced" {
  command = plan

  variables {
    instance_type = "m8gd.large"
    settings      = { "auth-tokens" = "secret:tokens", "url-key" = "secret:url-key", "auth" = "tokens" }
  }

  assert {
    condition     = floor(output.monthly_price) == 285
    error_message = "Three machines cost $265.90, and polling two secrets from each $19.71."
  }
}
