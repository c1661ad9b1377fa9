variable "name" {
  description = "Name of the cluster, and the prefix of all resource names."
  type        = string

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,19}$", var.name))
    error_message = "name has 1 to 20 lower-case letters, digits and hyphens, and begins with a letter."
  }
}

variable "bucket" {
  description = "S3 bucket of the cluster, which holds the collector's configuration."
  type        = string
}

variable "role" {
  description = "Name of the role of the machines."
  type        = string
}

variable "nodes" {
  description = "Names of the nodes."
  type        = set(string)
}

variable "edges" {
  description = "Whether there are edges, which send metrics, too."
  type        = bool
  default     = false
}

variable "scheduled_backups" {
  description = "Whether the nodes make scheduled backups. Only then are the metric and the alarms for an overdue backup created and billed."
  type        = bool
  default     = false
  nullable    = false
}

variable "load_balancer" {
  description = "Name of the load balancer in CloudWatch's metrics."
  type        = string
}

# A list, because Terraform must know while it plans whether there is one, before it knows the name.
variable "internal_load_balancers" {
  description = "Name of the internal load balancer in CloudWatch's metrics, if there is one. It gets the alarms internal-errors and internal-unreachable."
  type        = list(string)
  default     = []

  validation {
    condition     = length(var.internal_load_balancers) <= 1
    error_message = "A cluster has at most one internal load balancer."
  }
}

variable "target_group" {
  description = "Name of the target group in CloudWatch's metrics."
  type        = string
}

variable "metrics" {
  description = "Metrics from docs/reference/metrics.md to export, without their labels. CloudWatch bills each of them for each node."
  type        = list(string)
  default = [
    "ursula_ready",
    "ursula_groups_unserved",
    "ursula_streams",
    "ursula_live_readers",
    "ursula_hot_bytes",
    "ursula_unflushed_bytes",
    "ursula_store_failures_total",
  ]

  validation {
    condition     = length(var.metrics) > 0 && alltrue([for metric in var.metrics : can(regex("^(ursula|go|process)_[a-z0-9_]+$", metric))])
    error_message = "metrics lists names of metrics such as ursula_streams."
  }
}

variable "otlp_endpoint" {
  description = "Base URL of an OTLP receiver over HTTP, which gets the traces in place of X-Ray, and metrics beside CloudWatch. Outside AWS's domains, nodes need the output otlp_settings."
  type        = string
  default     = null

  validation {
    condition     = var.otlp_endpoint == null || can(regex("^https?://([^\\s\"/?#@]+@)?([\\w.-]+|\\[[0-9a-fA-F:.]+\\])(:[0-9]+)?(/([^\\s\"?#%]|%[0-9a-fA-F]{2})*)?$", var.otlp_endpoint))
    error_message = "otlp_endpoint is a URL such as https://otlp.example.com:4318, without a query."
  }
}

variable "otlp_secret" {
  description = "ARN of a secret with the value of a header for otlp_endpoint, such as \"Bearer ...\". Default: no such header."
  type        = string
  default     = null

  validation {
    condition     = var.otlp_secret == null || var.otlp_endpoint != null
    error_message = "otlp_secret belongs to an otlp_endpoint."
  }

  validation {
    condition     = var.otlp_secret == null || can(regex("^arn:[^:]+:secretsmanager:", var.otlp_secret))
    error_message = "otlp_secret is the ARN of a secret in Secrets Manager, not its name or value."
  }
}

variable "otlp_secret_header" {
  description = "Name of the header for otlp_secret."
  type        = string
  default     = "Authorization"
  nullable    = false

  validation {
    condition     = can(regex("^[A-Za-z0-9_.-]+$", var.otlp_secret_header))
    error_message = "otlp_secret_header is the name of a header, such as X-Api-Key."
  }
}

variable "alarm_email" {
  description = "Email address for alarms. It must confirm the subscription. Default: alarms show in the console only."
  type        = string
  default     = null

  validation {
    condition     = var.alarm_email == null || can(regex("^[^@ ]+@[^@ ]+$", var.alarm_email))
    error_message = "alarm_email is an address such as team@example.com."
  }
}

variable "store_lag_seconds" {
  description = "Age of the oldest data that is not in the object store at which an alarm fires. Keep it at about three times the setting cold-interval."
  type        = number
  default     = 900

  validation {
    condition     = var.store_lag_seconds > 0
    error_message = "store_lag_seconds is a positive number of seconds."
  }
}

variable "log_retention_days" {
  description = "Days for which CloudWatch keeps the logs of the nodes and their agents."
  type        = number
  default     = 30

  validation {
    condition     = contains([1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288, 3653], var.log_retention_days)
    error_message = "log_retention_days is a period that CloudWatch offers, such as 7, 14, 30, 90 or 365."
  }
}
