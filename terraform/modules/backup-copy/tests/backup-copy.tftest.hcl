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
  name             = "twenty-letters-long1"
  bucket           = "test-bucket"
  destination      = "s3://other-bucket/copies/1"
  release          = "1.2.3"
  vpc_id           = "vpc-1"
  subnet_ids       = ["subnet-1"]
  alarms_topic_arn = "arn:aws:sns:eu-west-1:123456789012:test-alarms"
}

run "copy" {
  command = plan

  assert {
    condition     = local.copies_arn == "arn:aws:s3:::other-bucket" && local.destination_arn == "arn:aws:s3:::other-bucket/copies/1"
    error_message = "The role lists the bucket, and writes only below the prefix."
  }
  assert {
    condition     = aws_cloudwatch_metric_alarm.not_copied.treat_missing_data == "breaching"
    error_message = "A task that never starts raises the alarm."
  }
}

run "no_age_limit_by_default" {
  command = plan

  assert {
    condition     = !strcontains(aws_ecs_task_definition.this.container_definitions, "--max-age")
    error_message = "Without max_age, the task has no --max-age."
  }
}

run "age_limit" {
  command = plan

  variables {
    max_age = "36h"
  }
  assert {
    condition     = strcontains(aws_ecs_task_definition.this.container_definitions, "\"--max-age\",\"36h\"")
    error_message = "The task passes max_age to the command."
  }
}

run "age_without_unit" {
  command = plan

  variables {
    max_age = "36"
  }
  expect_failures = [var.max_age]
}

run "own_bucket" {
  command = plan

  variables {
    destination = "s3://test-bucket/copies"
  }
  expect_failures = [var.destination]
}
