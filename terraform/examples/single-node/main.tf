# One node behind HTTPS, for trials. If its machine is lost, you restore the streams from the
# bucket, without the last minutes. Three nodes need no restore: see the example production.

locals {
  nodes         = { a = 0 }
  instance_type = "m8gd.medium"
}

module "network" {
  source = "../../modules/network"

  name          = var.name
  zone_count    = 2
  instance_type = local.instance_type
}

module "storage" {
  source = "../../modules/storage"

  name         = var.name
  version_days = var.version_days
}

module "nodes" {
  source = "../../modules/nodes"

  name              = var.name
  nodes             = local.nodes
  instance_type     = local.instance_type
  program           = { dist = var.dist }
  backup_interval   = var.backup_interval
  backup_keep       = var.backup_keep
  bucket            = module.storage.bucket
  subnets           = module.network.subnets
  security_group_id = module.network.security_groups.node

  settings = merge(
    {
      "public-url"  = "https://${var.domain}"
      "auth"        = "tokens"
      "auth-tokens" = "secret:${module.storage.secrets["tokens"]}"
      "url-key"     = "secret:${module.storage.secrets["url-key"]}"
    },
    var.compress_sse ? { "compress-sse" = "true" } : {},
  )
}

module "load_balancer" {
  source = "../../modules/load-balancer"

  name              = var.name
  domain            = var.domain
  hosted_zone       = var.hosted_zone
  vpc_id            = module.network.vpc_id
  subnet_ids        = module.network.subnets[*].id
  security_group_id = module.network.security_groups.load_balancer
  addresses         = module.nodes.addresses
}
