variable "name" {
  description = "Name of the cluster, and the prefix of all resource names."
  type        = string

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,19}$", var.name))
    error_message = "name has 1 to 20 lower-case letters, digits and hyphens, and begins with a letter."
  }
}

variable "nodes" {
  description = "The nodes by name, each with the number of its subnet, from 0. Neither can change: to replace a node permanently, add another name."
  type        = map(number)
  default     = { a = 0, b = 1, c = 2 }

  validation {
    condition     = length(var.nodes) > 0 && alltrue([for name in keys(var.nodes) : can(regex("^[a-z][a-z0-9]{0,9}$", name))])
    error_message = "nodes maps names of up to 10 lower-case letters and digits to numbers of subnets, such as { a = 0, b = 1, c = 2 }."
  }

  validation {
    condition     = alltrue([for number in values(var.nodes) : number >= 0 && number < length(var.subnets) && floor(number) == number])
    error_message = "nodes places a node in a subnet that does not exist: there are ${length(var.subnets)}, and the first is 0."
  }
}

variable "leaving" {
  description = "Names of nodes that hand their data over to the others. Remove them from nodes once they have left the cluster."
  type        = set(string)
  default     = []

  validation {
    condition     = length(setsubtract(var.leaving, keys(var.nodes))) == 0
    error_message = "leaving names a node that nodes does not have."
  }

  validation {
    condition     = length(var.leaving) == 0 || length(setsubtract(keys(var.nodes), var.leaving)) > 0
    error_message = "leaving names every node, so no node could take their data."
  }
}

variable "subnets" {
  description = "Subnets of the module network: id, zone and cidr."
  type        = list(object({ id = string, zone = string, cidr = string }))
}

variable "security_group_id" {
  description = "Security group of the nodes."
  type        = string
}

variable "instance_type" {
  description = "Instance type for arm64 with NVMe instance store, such as m8gd.large, c7gd.xlarge or i8g.large."
  type        = string
  default     = "m8gd.large"

  validation {
    condition     = can(regex("^[a-z0-9-]+[.][a-z0-9-]+$", var.instance_type))
    error_message = "instance_type is a type such as m8gd.large."
  }
}

variable "image_id" {
  description = "Machine image, with Amazon Linux 2023 for arm64. Default: the newest at the first apply."
  type        = string
  default     = null

  validation {
    condition     = var.image_id == null || can(regex("^ami-[0-9a-f]+$", var.image_id))
    error_message = "image_id is the id of a machine image, such as ami-0123456789abcdef0."
  }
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

variable "program" {
  description = "The binary: the output folder of make dist, or a version with the HTTPS URL of its build for linux/arm64 and the SHA-256 checksum."
  type = object({
    dist    = optional(string)
    version = optional(string)
    url     = optional(string)
    sha256  = optional(string)
  })

  validation {
    condition     = (var.program.dist == null) != (var.program.url == null)
    error_message = "program has either dist or url."
  }

  validation {
    condition     = var.program.dist == null || try(length(fileset(var.program.dist, "ursula-*-linux-arm64")) == 1, false)
    error_message = "${coalesce(var.program.dist, "-")} does not have one program for linux/arm64: run make dist."
  }

  validation {
    condition = var.program.url == null || alltrue([
      can(regex("^https://", var.program.url)), can(regex("^[0-9a-f]{64}$", var.program.sha256)), var.program.version != null,
    ])
    error_message = "program.url begins with https://, and needs program.version and program.sha256, 64 hexadecimal digits."
  }
}

variable "edges" {
  description = "Whether the nodes keep a certificate for edges in the secret NAME/edge."
  type        = bool
  default     = false
}

variable "settings" {
  description = "Settings of ursula serve by key, as docs/reference/configuration.md lists them."
  type        = map(string)
  default     = {}

  validation {
    condition = length(setintersection(keys(var.settings), [
      "listen", "admin-listen", "health-listen", "data", "node-id", "cluster-listen", "peers",
      "cluster-cert", "cluster-key", "cluster-ca", "cold", "s3-region",
    ])) == 0
    error_message = "settings must not contain addresses, node-id, peers, data, certificates of the cluster, cold or s3-region: each machine or this module sets them."
  }

  validation {
    condition     = !contains(keys(var.settings), "shed-at")
    error_message = "The setting shed-at was removed, and a node does not start with it. Rename it to evict-at."
  }

  validation {
    condition     = lookup(var.settings, "auth", "") != "jwt" || contains(keys(var.settings), "policy")
    error_message = "With auth = jwt, settings needs policy, or every user of the issuer could read and delete all streams."
  }
}

variable "backup_interval" {
  description = "Time between scheduled backups, such as 24h (docs/operate/daily-backups.md). Default, or 0: no scheduled backups."
  type        = string
  default     = "0"
  nullable    = false

  validation {
    condition     = can(regex("^(0|[1-9][0-9]*[mhd])$", var.backup_interval))
    error_message = "backup_interval is 0, or a whole number of minutes, hours or days, such as 24h."
  }
}

variable "backup_keep" {
  description = "Number of scheduled backups that the cluster keeps."
  type        = number
  default     = 7
  nullable    = false

  validation {
    condition     = contains(range(1, 1001), var.backup_keep)
    error_message = "backup_keep is a whole number from 1 to 1000."
  }
}

variable "files" {
  description = "File contents by name. Settings refer to them as s3://BUCKET/deploy/files/NAME, and to secrets as secret:ARN."
  type        = map(string)
  default     = {}

  validation {
    condition     = alltrue([for name in keys(var.files) : can(regex("^[a-z0-9][a-z0-9.-]*$", name))])
    error_message = "Each of files has a name of lower-case letters, digits, dots and hyphens."
  }
}

variable "remove_policy" {
  description = "Confirms the removal of the deployed access policy from settings. Without it, such a plan is refused."
  type        = bool
  default     = false
}

variable "enforce_upgrade_order" {
  description = "Whether an upgrade is refused until the modules edge and lambda run the new version. Turn it off if you deploy edges in another way."
  type        = bool
  default     = true
}
