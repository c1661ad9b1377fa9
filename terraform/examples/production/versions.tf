terraform {
  required_version = ">= 1.11"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.28"
    }
  }
}

# The region comes from AWS_REGION or the AWS profile.
provider "aws" {
  default_tags {
    tags = { Cluster = var.name }
  }
}
