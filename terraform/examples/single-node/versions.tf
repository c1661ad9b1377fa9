terraform {
  required_version = ">= 1.11"

  # The upper bounds are the tested versions, so terraform init selects them. See ../../README.md.
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 6.25, <= 6.46.0"
    }
    random = {
      source  = "hashicorp/random"
      version = ">= 3.7, <= 3.9.0"
    }
  }
}

# The region comes from AWS_REGION or the AWS profile.
provider "aws" {
  default_tags {
    tags = { Cluster = var.name }
  }
}
