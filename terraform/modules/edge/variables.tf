variable "name" {
  description = "Name of the cluster, and the prefix of all resource names."
  type        = string

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,19}$", var.name))
    error_message = "name has 1 to 20 lower-case letters, digits and hyphens, and begins with a letter."
  }
}

variable "repository" {
  description = "ECR repository to which push-image.sh has pushed the image."
  type        = string
  default     = "ursula"
}

variable "release" {
  description = "Version of the program: the tag of the image."
  type        = string
}

variable "nodes" {
  description = "Private addresses of some nodes. An edge learns the others from them."
  type        = list(string)

  validation {
    condition     = length(var.nodes) > 0
    error_message = "An edge needs the address of at least one node."
  }
}

variable "settings" {
  description = "Settings of ursula edge by key, from the output of the module nodes."
  type        = map(string)

  validation {
    condition     = lookup(var.settings, "auth", "") != "jwt" || contains(keys(var.settings), "policy")
    error_message = "With auth = jwt, settings needs policy, or every user of the issuer could read and delete all streams."
  }
}

variable "collector" {
  description = "Sidecar collector for metrics and traces, from the output of the module telemetry. Default: none."
  type        = object({ config = string, policy = string, secret = optional(string) })
  default     = null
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

variable "vpc_id" {
  description = "VPC of the nodes."
  type        = string
}

variable "subnet_ids" {
  description = "Public subnets, one in each zone."
  type        = list(string)
}

variable "security_group_id" {
  description = "Security group of edges."
  type        = string
}

variable "listener_arn" {
  description = "ARN of the HTTPS listener."
  type        = string
}

variable "load_balancer" {
  description = "Name of the load balancer in CloudWatch's metrics."
  type        = string
}

variable "minimum" {
  description = "Minimum number of edges."
  type        = number
  default     = 2

  validation {
    condition     = var.minimum >= 1 && floor(var.minimum) == var.minimum
    error_message = "minimum is a whole number from 1."
  }
}

variable "maximum" {
  description = "Maximum number of edges."
  type        = number
  default     = 20

  validation {
    condition     = var.maximum >= var.minimum
    error_message = "maximum must not be below minimum."
  }
}

variable "connections" {
  description = "Target number of client connections per edge, for auto scaling."
  type        = number
  default     = 10000
}

variable "cpu" {
  description = "CPU of an edge, in 1/1024 vCPU."
  type        = number
  default     = 512

  validation {
    condition     = contains([256, 512, 1024, 2048, 4096, 8192, 16384], var.cpu)
    error_message = "cpu is 256, 512, 1024, 2048, 4096, 8192 or 16384."
  }
}

variable "memory" {
  description = "Memory of an edge in MiB, of which a collector takes 256. Fargate requires two to eight times cpu."
  type        = number
  default     = 2048

  validation {
    condition     = var.memory >= 2 * var.cpu && var.memory <= 8 * var.cpu && var.memory % 1024 == 0
    error_message = "memory is a multiple of 1024, from two to eight times cpu."
  }
}
