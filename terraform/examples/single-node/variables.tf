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
