# The task may read the cluster's objects, and add objects to the destination. A second role gets the
# image and writes the log, and a third starts the task.

data "aws_caller_identity" "here" {}
data "aws_partition" "here" {}

locals {
  arn             = "arn:${data.aws_partition.here.partition}"
  bucket_arn      = "${local.arn}:s3:::${var.bucket}"
  destination_arn = "${local.arn}:s3:::${trimprefix(var.destination, "s3://")}"
  copies_arn      = split("/", local.destination_arn)[0]

  services = { run = "ecs-tasks", start = "ecs-tasks", schedule = "scheduler" }
  policies = {
    run      = data.aws_iam_policy_document.run.json
    start    = data.aws_iam_policy_document.start.json
    schedule = data.aws_iam_policy_document.schedule.json
  }
}

data "aws_iam_policy_document" "assume" {
  for_each = local.services

  statement {
    actions = ["sts:AssumeRole"]

    principals {
      type        = "Service"
      identifiers = ["${each.value}.amazonaws.com"]
    }
  }
}

data "aws_iam_policy_document" "run" {
  statement {
    sid       = "List"
    actions   = ["s3:ListBucket"]
    resources = [local.bucket_arn, local.copies_arn]
  }

  statement {
    sid       = "Read"
    actions   = ["s3:GetObject"]
    resources = ["${local.bucket_arn}/cold/*"]
  }

  statement {
    sid       = "Copy"
    actions   = ["s3:GetObject", "s3:PutObject"]
    resources = ["${local.destination_arn}/*"]
  }

  dynamic "statement" {
    for_each = length(var.kms_key_arns) == 0 ? [] : [var.kms_key_arns]

    content {
      sid       = "Keys"
      actions   = ["kms:GenerateDataKey", "kms:Decrypt"]
      resources = statement.value
    }
  }
}

data "aws_iam_policy_document" "start" {
  statement {
    sid       = "Login"
    actions   = ["ecr:GetAuthorizationToken"]
    resources = ["*"]
  }

  statement {
    sid       = "Image"
    actions   = ["ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"]
    resources = ["${local.arn}:ecr:${data.aws_region.here.region}:${data.aws_caller_identity.here.account_id}:repository/${var.repository}"]
  }

  statement {
    sid       = "Log"
    actions   = ["logs:CreateLogStream", "logs:PutLogEvents"]
    resources = ["${aws_cloudwatch_log_group.this.arn}:*"]
  }
}

data "aws_iam_policy_document" "schedule" {
  statement {
    sid       = "Run"
    actions   = ["ecs:RunTask"]
    resources = [aws_ecs_task_definition.this.arn]
  }

  statement {
    sid       = "Roles"
    actions   = ["iam:PassRole"]
    resources = [aws_iam_role.this["run"].arn, aws_iam_role.this["start"].arn]
  }
}

resource "aws_iam_role" "this" {
  for_each = local.services

  name_prefix        = "${var.name}-copy-${each.key}-"
  assume_role_policy = data.aws_iam_policy_document.assume[each.key].json
}

resource "aws_iam_role_policy" "this" {
  for_each = local.services

  name   = each.key
  role   = aws_iam_role.this[each.key].id
  policy = local.policies[each.key]
}
