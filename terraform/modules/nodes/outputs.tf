output "addresses" {
  description = "Private address of each node, by name."
  value       = { for name, interface in aws_network_interface.node : name => interface.private_ip }
}

output "role" {
  description = "Name of the role of the machines."
  value       = aws_iam_role.node.name
}

output "monthly_price" {
  description = "List price of the machines and their polling of secrets for a month, in US dollars; null if the list has no price for the instance type."
  value       = try(local.node_price * length(var.nodes), null)
}

output "version" {
  description = "Version of the program."
  value       = local.version
}

output "scheduled_backups" {
  description = "Whether backup_interval turns scheduled backups on, for the module telemetry."
  value       = length(local.backups) > 0
}

output "settings" {
  description = "Settings for edges and the Lambda. They exclude node-only settings, and otlp-endpoint, because that collector runs on the nodes' machines."
  value = { for key, value in local.serve : key => value if !contains([
    "otlp-endpoint", "data", "engine", "groups", "node-id", "cluster-listen", "cluster-insecure", "peers", "replicas", "zone", "replace-after", "hot-bytes",
    "flush-at", "evict-at", "reject-at", "cold-interval", "cold-grace", "erase-within", "cold-compress", "s3-kms-key", "segment-bytes", "unfit-below", "fit-above",
    "journal-shards", "expiry-grace", "max-streams", "cache-streams", "allow-loopback-webhooks", "drill", "backup-interval", "backup-keep",
  ], key) }

  depends_on = [aws_s3_object.file]
}
