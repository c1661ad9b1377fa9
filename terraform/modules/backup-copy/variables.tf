variable "name" {
  description = "Name of the cluster, and the prefix of all resource names."
  type        = string

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,19}$", var.name))
    error_message = "name has 1 to 20 lower-case letters, digits and hyphens, and begins with a letter."
  }
}

variable "bucket" {
  description = "S3 bucket of the cluster."
  type        = string
}

variable "destination" {
  description = "Store for the copies, as s3://BUCKET/PREFIX. The bucket must exist, and may be in another region or account."
  type        = string

  validation {
    condition     = can(regex("^s3://[a-z0-9.-]+(/[\\w.-]+)+$", var.destination)) && !startswith(var.destination, "s3://${var.bucket}/")
    error_message = "destination is a prefix in another bucket than the cluster's, such as s3://other-bucket/ursula-1."
  }
}

variable "max_age" {
  description = "Age above which a backup is stale, such as 36h. Its copy then counts as failed. Default: no limit."
  type        = string
  default     = null

  validation {
    condition     = var.max_age == null || can(regex("^[1-9][0-9]*[mhd]$", var.max_age))
    error_message = "max_age is a whole number of minutes, hours or days, such as 36h."
  }
}

variable "release" {
  description = "Version of the program, which is the tag of its image. Run push-image.sh first."
  type        = string
}

variable "repository" {
  description = "Repository of the image in ECR."
  type        = string
  default     = "ursula"
}

variable "vpc_id" {
  description = "Id of the VPC."
  type        = string
}

variable "subnet_ids" {
  description = "Public subnets in which the task may run."
  type        = list(string)
}

variable "alarms_topic_arn" {
  description = "SNS topic that gets the alarm."
  type        = string
}

variable "kms_key_arns" {
  description = "KMS keys of the two buckets, if they have any."
  type        = list(string)
  default     = []
}

variable "memory" {
  description = "Memory of the task in MiB: a multiple of 1024 from 2048 to 8192."
  type        = number
  default     = 2048
}
