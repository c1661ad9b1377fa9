# What the machines read from the bucket. They look at cluster.json once a minute, so a change of
# the version or of the settings needs no new machine.

locals {
  built   = var.program.dist == null ? null : one(fileset(var.program.dist, "ursula-*-linux-arm64"))
  file    = local.built == null ? null : "${var.program.dist}/${local.built}"
  version = local.built == null ? var.program.version : regex("^ursula-(.*)-linux-arm64$", local.built)[0]
  program = "deploy/${local.version}/ursula-linux-arm64"
  secret  = "${var.name}/ca"
  edges   = "${var.name}/edge"

  # Without a schedule the settings are absent, because any change of them restarts the nodes.
  backups = var.backup_interval == "0" ? {} : { "backup-interval" = var.backup_interval, "backup-keep" = tostring(var.backup_keep) }

  serve = merge({ "log-format" = "json" }, var.settings, local.backups, {
    "cold"            = "s3://${var.bucket}/cold"
    "s3-region"       = data.aws_region.here.region
    "trusted-proxies" = join(",", var.subnets[*].cidr)
  })

  # A policy may close the admin port, and the machine's collector has no credential.
  scrapers = !contains(keys(var.settings), "policy") ? {} : {
    "trusted-scrapers" = join(",", compact(["127.0.0.1", lookup(var.settings, "trusted-scrapers", "")]))
  }
}

resource "aws_s3_object" "program" {
  count = local.file == null ? 0 : 1

  bucket      = var.bucket
  key         = local.program
  source      = local.file
  source_hash = filesha256(local.file)

  # The next version is there before cluster.json names it, and the last one until then.
  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_s3_object" "boot" {
  for_each = fileset("${path.module}/boot", "*")

  bucket      = var.bucket
  key         = "deploy/boot/${each.key}"
  source      = "${path.module}/boot/${each.key}"
  source_hash = filesha256("${path.module}/boot/${each.key}")
}

resource "aws_s3_object" "cluster" {
  bucket       = var.bucket
  key          = "deploy/cluster.json"
  content_type = "application/json"

  content = jsonencode({
    version = local.version
    program = {
      url    = local.file == null ? var.program.url : "s3://${var.bucket}/${local.program}"
      sha256 = local.file == null ? var.program.sha256 : filesha256(local.file)
    }
    nodes = { for name, number in var.nodes : name => {
      address = aws_network_interface.node[name].private_ip
      zone    = var.subnets[number].zone
      leaving = contains(var.leaving, name)
    } }
    serve  = merge(local.serve, local.scrapers)
    secret = local.secret
    edges  = var.edges ? local.edges : ""
  })

  lifecycle {
    ignore_changes = [bucket]

    postcondition {
      condition     = self.bucket == var.bucket
      error_message = "bucket cannot change from ${self.bucket} to ${var.bucket}: the machines and the streams would stay behind in the old one."
    }

    # The provider leaves existing resources in their region, and would write the other one into their settings.
    postcondition {
      condition     = self.region == data.aws_region.here.region
      error_message = "The cluster is in ${self.region}, and the provider's region is ${data.aws_region.here.region}. Set AWS_REGION=${self.region}."
    }

    precondition {
      condition     = local.keeps_quorum
      error_message = "nodes lacks ${join(", ", local.ended_members)}. Terminating these machines could lose data: of the members ${join(", ", local.members)}, ${length(local.remaining_voters)} would still vote. Put them back into nodes. To remove them, list them in leaving, apply, and wait until they are no longer members. Nodes without a machine, or that have not joined: ${coalesce(join(", ", setsubtract(local.staying_nodes, local.serving_nodes)), "none")}."
    }

    precondition {
      condition     = !local.drops_policy || var.remove_policy
      error_message = "The cluster has an access policy, and this plan would remove it: every valid credential could then use all streams. Set the policy again, in terraform.tfvars so that it stays. To remove it on purpose, apply once with remove_policy = true."
    }

    precondition {
      condition     = !(var.enforce_upgrade_order && local.upgrading && (local.edges_outdated || local.lambda_outdated))
      error_message = "Edges and the Lambda must run ${local.version} before the nodes do, because older ones may not understand upgraded nodes. Upgrade them first, then apply again: terraform apply -target=module.edge -target=module.lambda"
    }
  }

  depends_on = [aws_s3_object.program, aws_s3_object.file]
}

resource "aws_s3_object" "file" {
  for_each = var.files

  bucket  = var.bucket
  key     = "deploy/files/${each.key}"
  content = each.value
}
