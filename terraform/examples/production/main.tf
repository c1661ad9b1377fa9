# Three nodes in three zones, behind HTTPS, with metrics, traces and alarms.

module "network" {
  source = "../../modules/network"

  name          = var.name
  cidr          = var.cidr
  backends      = var.backends
  zones         = var.zones
  instance_type = var.instance_type
}

module "storage" {
  source = "../../modules/storage"

  name         = var.name
  version_days = var.version_days
}

module "nodes" {
  source = "../../modules/nodes"

  name              = var.name
  nodes             = var.nodes
  leaving           = var.leaving
  instance_type     = var.instance_type
  image_id          = var.image_id
  program           = { dist = var.dist }
  edges             = var.edges
  remove_policy     = var.remove_policy
  backup_interval   = var.backup_interval
  backup_keep       = var.backup_keep
  bucket            = module.storage.bucket
  subnets           = module.network.subnets
  security_group_id = module.network.security_groups.node

  settings = merge(
    {
      "public-url"    = "https://${var.domain}"
      "otlp-endpoint" = "http://127.0.0.1:4318"
      "auth"          = var.issuer == null ? "tokens" : "jwt"
      "auth-tokens"   = "secret:${module.storage.secrets["tokens"]}"
      "url-key"       = "secret:${module.storage.secrets["url-key"]}"
    },
    var.issuer == null ? {} : { "auth-issuer" = var.issuer, "auth-audience" = var.audience },
    var.auth_settings,
    module.telemetry.otlp_settings,
    var.compress_sse ? { "compress-sse" = "true" } : {},
    var.policy == null ? {} : { "policy" = "s3://${module.storage.bucket}/deploy/files/policy.toml" },
  )

  files = var.policy == null ? {} : { "policy.toml" = file(var.policy) }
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

# Backends go straight to the nodes: an edge would only forward their appends, often to another zone.
# The nodes already trust proxies in these subnets.
module "internal_load_balancer" {
  source = "../../modules/load-balancer"
  count  = length(var.backends) > 0 ? 1 : 0

  name              = var.name
  internal          = true
  domain            = "internal.${var.domain}"
  hosted_zone       = module.load_balancer.hosted_zone
  vpc_id            = module.network.vpc_id
  subnet_ids        = module.network.subnets[*].id
  security_group_id = module.network.security_groups.internal
  addresses         = module.nodes.addresses
}

module "edge" {
  source = "../../modules/edge"
  count  = var.edges ? 1 : 0

  name              = var.name
  release           = module.nodes.version
  nodes             = values(module.nodes.addresses)
  settings          = module.nodes.settings
  bucket            = module.storage.bucket
  vpc_id            = module.network.vpc_id
  subnet_ids        = module.network.subnets[*].id
  security_group_id = module.network.security_groups.edge
  listener_arn      = module.load_balancer.listener_arn
  load_balancer     = module.load_balancer.load_balancer
  collector         = module.telemetry.edge_collector
}

module "lambda" {
  source = "../../modules/lambda"
  count  = var.lambda ? 1 : 0

  name                   = var.name
  dist                   = var.dist
  settings               = merge(module.nodes.settings, module.telemetry.otlp_settings)
  xray                   = var.otlp_endpoint == null
  endpoint               = module.load_balancer.endpoint
  bucket                 = module.storage.bucket
  listener_arn           = module.load_balancer.listener_arn
  nodes_target_group_arn = module.load_balancer.target_group_arn
}

module "telemetry" {
  source = "../../modules/telemetry"

  name          = var.name
  nodes         = keys(var.nodes)
  edges         = var.edges
  bucket        = module.storage.bucket
  role          = module.nodes.role
  load_balancer = module.load_balancer.load_balancer
  target_group  = module.load_balancer.target_group
  alarm_email   = var.alarm_email

  otlp_endpoint      = var.otlp_endpoint
  otlp_secret        = var.otlp_secret
  otlp_secret_header = var.otlp_secret_header

  scheduled_backups       = module.nodes.scheduled_backups
  internal_load_balancers = module.internal_load_balancer[*].load_balancer
}
