variable "name" {
  description = "Name of the cluster, and the prefix of all resource names."
  type        = string

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,19}$", var.name))
    error_message = "name has 1 to 20 lower-case letters, digits and hyphens, and begins with a letter."
  }
}

variable "dist" {
  description = "Output folder of make dist, with the function's zip file."
  type        = string

  validation {
    condition     = try(length(fileset(var.dist, "ursula-lambda_*_linux_arm64.zip")) == 1, false)
    error_message = "${var.dist} does not have one zip of the Lambda for linux/arm64: run make dist."
  }
}

variable "settings" {
  description = "Settings of the Lambda by key, from the output of the module nodes."
  type        = map(string)

  validation {
    condition     = lookup(var.settings, "auth", "") != "jwt" || contains(keys(var.settings), "policy")
    error_message = "With auth = jwt, settings needs policy, or every user of the issuer could read and delete all streams."
  }
}

variable "endpoint" {
  description = "URL of the cluster, to which the Lambda forwards requests that it cannot answer from S3."
  type        = string
}

variable "bucket" {
  description = "S3 bucket of the cluster."
  type        = string
}

variable "kms_key_arn" {
  description = "KMS key of the S3 bucket and the secrets, if any."
  type        = string
  default     = null

  validation {
    condition     = var.kms_key_arn == null || can(regex("^arn:[^:]+:kms:[^:]+:[0-9]+:key/", var.kms_key_arn))
    error_message = "kms_key_arn is the ARN of a key, arn:aws:kms:REGION:ACCOUNT:key/ID, not of an alias."
  }
}

variable "listener_arn" {
  description = "ARN of the HTTPS listener."
  type        = string
}

variable "nodes_target_group_arn" {
  description = "ARN of the nodes' target group, which receives the requests that the Lambda forwards."
  type        = string
}

variable "memory" {
  description = "Memory in MB. CPU scales with it: 1769 MB is one vCPU."
  type        = number
  default     = 512

  validation {
    condition     = var.memory >= 128 && var.memory <= 10240
    error_message = "memory is 128 to 10240."
  }
}

variable "xray" {
  description = "Whether the function sends traces to X-Ray. The setting otlp-endpoint overrides it."
  type        = bool
  default     = false
  nullable    = false
}
