# A daily task on Fargate that copies the newest backup to another bucket. It has a role of its own,
# so that no server can reach the copies.

data "aws_region" "here" {}

data "aws_ecr_image" "this" {
  repository_name = var.repository
  image_tag       = var.release
}

locals {
  name    = "${var.name}-backup-copy"
  command = ["ctl", "backup", "copy", "--newest", "--from", "s3://${var.bucket}/cold", "--to", var.destination]

  age_limit = var.max_age == null ? [] : ["--max-age", var.max_age]
}

resource "aws_cloudwatch_log_group" "this" {
  name              = "/ursula/${var.name}/backup-copy"
  retention_in_days = 30
}

resource "aws_ecs_cluster" "this" {
  name = local.name
}

resource "aws_ecs_task_definition" "this" {
  family                   = local.name
  requires_compatibilities = ["FARGATE"]
  network_mode             = "awsvpc"
  cpu                      = 1024
  memory                   = var.memory
  execution_role_arn       = aws_iam_role.this["start"].arn
  task_role_arn            = aws_iam_role.this["run"].arn

  runtime_platform {
    operating_system_family = "LINUX"
    cpu_architecture        = "ARM64"
  }

  container_definitions = jsonencode([{
    name        = "copy"
    image       = data.aws_ecr_image.this.image_uri
    command     = concat(local.command, local.age_limit)
    essential   = true
    environment = [{ name = "AWS_REGION", value = data.aws_region.here.region }]
    logConfiguration = {
      logDriver = "awslogs"
      options = {
        "awslogs-group"         = aws_cloudwatch_log_group.this.name
        "awslogs-region"        = data.aws_region.here.region
        "awslogs-stream-prefix" = "ursula"
      }
    }
  }])
}

resource "aws_security_group" "this" {
  name_prefix = "${local.name}-"
  description = "Copies of backups"
  vpc_id      = var.vpc_id
}

resource "aws_vpc_security_group_egress_rule" "https" {
  security_group_id = aws_security_group.this.id
  description       = "S3, the image and the log"
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
}

resource "aws_scheduler_schedule" "this" {
  name                = local.name
  schedule_expression = "rate(1 day)"

  flexible_time_window {
    mode = "OFF"
  }

  target {
    arn      = aws_ecs_cluster.this.arn
    role_arn = aws_iam_role.this["schedule"].arn

    ecs_parameters {
      task_definition_arn = aws_ecs_task_definition.this.arn
      launch_type         = "FARGATE"

      network_configuration {
        subnets          = var.subnet_ids
        security_groups  = [aws_security_group.this.id]
        assign_public_ip = true
      }
    }
  }

  depends_on = [aws_iam_role_policy.this, aws_vpc_security_group_egress_rule.https]
}

# The alarm counts successes, so that it also notices a task that never starts. The command does not
# print this line for a backup that is older than max_age.
resource "aws_cloudwatch_log_metric_filter" "copied" {
  name           = "copied"
  log_group_name = aws_cloudwatch_log_group.this.name
  pattern        = "\"bytes were not there yet\""

  metric_transformation {
    namespace = "Ursula/${var.name}"
    name      = "backups_copied"
    value     = "1"
  }
}

resource "aws_cloudwatch_metric_alarm" "not_copied" {
  alarm_name          = local.name
  alarm_description   = "No backup has been copied for two days, or only stale ones. The log group ${aws_cloudwatch_log_group.this.name} says why."
  namespace           = one(aws_cloudwatch_log_metric_filter.copied.metric_transformation).namespace
  metric_name         = one(aws_cloudwatch_log_metric_filter.copied.metric_transformation).name
  statistic           = "Sum"
  comparison_operator = "LessThanThreshold"
  threshold           = 1
  period              = 3600
  evaluation_periods  = 48
  treat_missing_data  = "breaching"
  alarm_actions       = [var.alarms_topic_arn]
  ok_actions          = [var.alarms_topic_arn]
}
