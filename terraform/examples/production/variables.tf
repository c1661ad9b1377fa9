variable "domain" {
  description = "Name of the endpoint, such as streams.example.com."
  type        = string
}

variable "hosted_zone" {
  description = "Hosted zone in Route 53. Default: the domain without its first label."
  type        = string
  default     = null
}

variable "name" {
  description = "Name of the cluster."
  type        = string
  default     = "ursula"
}

variable "dist" {
  description = "Folder that make dist filled with the program."
  type        = string
  default     = "../../../dist"
}

variable "instance_type" {
  description = "Instance type, for arm64 with NVMe instance store."
  type        = string
  default     = "m8gd.large"
}

variable "nodes" {
  description = "Nodes by name, each with the number of its zone, from 0."
  type        = map(number)
  default     = { a = 0, b = 1, c = 2 }
}

variable "leaving" {
  description = "Names of nodes that hand their data over, before they are taken out of nodes."
  type        = set(string)
  default     = []
}

variable "zones" {
  description = "Availability zones. Default: the first three that offer the instance type."
  type        = list(string)
  default     = []
}

variable "cidr" {
  description = "Address range of the VPC. It must not overlap those of the backends' VPCs, and cannot change later."
  type        = string
  default     = "10.42.0.0/16"
}

variable "backends" {
  description = "Networks that may use an internal load balancer at internal.DOMAIN. Default: none, and no such load balancer."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "image_id" {
  description = "Machine image. Default: the newest Amazon Linux 2023 at the first apply."
  type        = string
  default     = null
}

variable "edges" {
  description = "Whether edges answer clients, and not the nodes. Run push-image.sh first."
  type        = bool
  default     = false
}

variable "lambda" {
  description = "Whether a Lambda answers reads with max_bytes."
  type        = bool
  default     = false
}

variable "issuer" {
  description = "Identity provider whose JWTs clients may use, beside the tokens of the secret. It needs policy."
  type        = string
  default     = null

  validation {
    condition     = var.issuer == null || var.policy != null
    error_message = "issuer needs policy, or every user of the issuer could read and delete all streams. docs/operate/identity-providers.md has examples."
  }
}

variable "audience" {
  description = "Audience that the JWTs must have, or several, separated by commas."
  type        = string
  default     = null

  validation {
    condition     = (var.issuer == null) == (var.audience == null)
    error_message = "issuer and audience belong together."
  }
}

variable "auth_settings" {
  description = "More settings for the JWTs of the issuer, by key, as in the recipes of docs/operate/identity-providers.md. Nodes, edges and the Lambda get them."
  type        = map(string)
  default     = {}
  nullable    = false

  validation {
    condition = length(setsubtract(keys(var.auth_settings), [
      "auth-audience-claim", "auth-subject-claim", "auth-groups-claim", "auth-jwks-url", "auth-jwks-refresh", "auth-leeway",
    ])) == 0
    error_message = "The keys are auth-audience-claim, auth-subject-claim, auth-groups-claim, auth-jwks-url, auth-jwks-refresh and auth-leeway."
  }

  validation {
    condition     = var.issuer != null || length(var.auth_settings) == 0
    error_message = "auth_settings needs issuer."
  }
}

variable "policy" {
  description = "Policy file, which says who may do what. Default: each token of the secret may use all streams."
  type        = string
  default     = null

  validation {
    condition     = var.policy == null || try(fileexists(var.policy), false)
    error_message = "There is no file ${coalesce(var.policy, "-")}."
  }
}

variable "remove_policy" {
  description = "Confirms that the deployed policy is to be removed. Without it, a plan that lacks the policy is refused."
  type        = bool
  default     = false
}

variable "alarm_email" {
  description = "Email address for alarms."
  type        = string
  default     = null
}

variable "otlp_endpoint" {
  description = "Base URL of an OTLP receiver over HTTP, which gets the traces in place of X-Ray, and metrics beside CloudWatch."
  type        = string
  default     = null
}

variable "otlp_secret" {
  description = "ARN of a secret with the value of a header for otlp_endpoint, such as \"Bearer ...\". Default: no such header."
  type        = string
  default     = null
}

variable "otlp_secret_header" {
  description = "Name of the header for otlp_secret."
  type        = string
  default     = "Authorization"
  nullable    = false
}

variable "compress_sse" {
  description = "Compress SSE for browsers, curl and httpx. It saves traffic, but can break backends that relay SSE."
  type        = bool
  default     = false
  nullable    = false
}

variable "version_days" {
  description = "Days for which S3 keeps deleted and overwritten objects, for restore --as-of, such as 2. 0 turns that off, and null leaves the bucket's versioning as it is. Set it in terraform.tfvars."
  type        = number
}

variable "backup_interval" {
  description = "Time between scheduled backups, such as 24h (docs/operate/daily-backups.md). 0 turns them off. Set it in terraform.tfvars."
  type        = string
  nullable    = false
}

variable "backup_keep" {
  description = "Number of scheduled backups that the cluster keeps. Default: 7."
  type        = number
  default     = null
}
