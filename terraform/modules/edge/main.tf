# Edges as containers on Fargate. They keep nothing, so they come and go with the load.

data "aws_region" "here" {}

data "aws_ecr_image" "this" {
  repository_name = var.repository
  image_tag       = var.release
}

locals {
  # The agents of the nodes keep the certificate, its key and the CA in one secret.
  certificate = "secret:${var.name}/edge"

  # The other OTLP settings belong to otlp-endpoint, which the module nodes does not pass on and a collector replaces.
  own_receiver = var.collector == null && contains(keys(var.settings), "otlp-endpoint")
  given        = { for key, value in var.settings : key => value if local.own_receiver || !startswith(key, "otlp-") }

  # A policy may close the admin port, and the collector has no credential. Only the task's containers have this address.
  scrapers = var.collector == null || !contains(keys(var.settings), "policy") ? {} : {
    "trusted-scrapers" = join(",", compact(["127.0.0.1", lookup(var.settings, "trusted-scrapers", "")]))
  }

  settings = merge(local.given, local.scrapers, {
    "nodes"         = join(",", [for address in var.nodes : "${address}:5437"])
    "health-listen" = "0.0.0.0:4440"
    "cluster-cert"  = local.certificate
    "cluster-key"   = local.certificate
    "cluster-ca"    = local.certificate
  }, var.collector == null ? {} : { "otlp-endpoint" = "http://127.0.0.1:4318" })

  # An edge derives its budgets from its container's limit. AWS wants the sum of the limits below the task's.
  collector_memory = 256
  edge_memory      = var.memory - (var.collector == null ? 0 : local.collector_memory) - 16

  edge = {
    name         = "edge"
    image        = data.aws_ecr_image.this.image_uri
    command      = ["edge"]
    essential    = true
    memory       = local.edge_memory
    environment  = [for key, value in local.settings : { name = "URSULA_${upper(replace(key, "-", "_"))}", value = value }]
    portMappings = [for port in [4437, 4440] : { containerPort = port, hostPort = port, protocol = "tcp" }]
    stopTimeout  = 60 # longer than drain-delay and drain-timeout together
  }

  # The distribution of the OpenTelemetry Collector by AWS. Without it, the edge goes on.
  collector = [for collector in var.collector[*] : merge({
    name        = "collector"
    image       = "public.ecr.aws/aws-observability/aws-otel-collector:v0.48.0"
    essential   = false
    memory      = local.collector_memory
    environment = [{ name = "AOT_CONFIG_CONTENT", value = collector.config }]

    # ECS leaves a container that is not essential stopped. It restarts only one that ran for this long.
    restartPolicy = { enabled = true, restartAttemptPeriod = 60 }
  }, collector.secret == null ? {} : { secrets = [{ name = "AUTHORIZATION", valueFrom = collector.secret }] })]
}

resource "aws_cloudwatch_log_group" "this" {
  name              = "/ursula/${var.name}/edge"
  retention_in_days = 30
}

resource "aws_ecs_cluster" "this" {
  name = "${var.name}-edge"
}

resource "aws_ecs_task_definition" "this" {
  family                   = "${var.name}-edge"
  requires_compatibilities = ["FARGATE"]
  network_mode             = "awsvpc"
  cpu                      = var.cpu
  memory                   = var.memory
  execution_role_arn       = aws_iam_role.this["start"].arn
  task_role_arn            = aws_iam_role.this["run"].arn

  runtime_platform {
    operating_system_family = "LINUX"
    cpu_architecture        = "ARM64"
  }

  container_definitions = jsonencode([for container in concat([local.edge], local.collector) : merge(container, {
    logConfiguration = {
      logDriver = "awslogs"
      options = {
        "awslogs-group"         = aws_cloudwatch_log_group.this.name
        "awslogs-region"        = data.aws_region.here.region
        "awslogs-stream-prefix" = "ursula"
      }
    }
  })])
}

resource "aws_ecs_service" "this" {
  name            = "edge"
  cluster         = aws_ecs_cluster.this.id
  task_definition = aws_ecs_task_definition.this.arn
  launch_type     = "FARGATE"
  desired_count   = var.minimum

  # An edge is ready when it reaches most nodes. The first ones may have to wait for a new cluster.
  health_check_grace_period_seconds = 300
  wait_for_steady_state             = true

  # New edges are ready before old ones leave.
  deployment_minimum_healthy_percent = 100
  deployment_maximum_percent         = 200

  deployment_circuit_breaker {
    enable   = true
    rollback = true
  }

  network_configuration {
    subnets          = var.subnet_ids
    security_groups  = [var.security_group_id]
    assign_public_ip = true
  }

  load_balancer {
    target_group_arn = aws_lb_target_group.this.arn
    container_name   = "edge"
    container_port   = 4437
  }

  lifecycle {
    ignore_changes = [desired_count]
  }

  depends_on = [aws_lb_listener_rule.attached, aws_iam_role_policy.this]
}

# Tells the module nodes which version all edges run: it upgrades the nodes only after the edges.
resource "aws_s3_object" "version" {
  bucket  = var.bucket
  key     = "deploy/edge/${var.release}"
  content = var.release

  depends_on = [aws_ecs_service.this]
}
