#!/usr/bin/env bash
# push-image.sh [REPOSITORY]: puts the container image that make dist has built into the registry of
# your AWS account (ECR), from where edges are started. It needs the AWS CLI and Go, and no Docker.
set -euo pipefail
# These outrank the AWS CLI's own settings. Each script has them, so that it can be copied alone.
export AWS_PAGER='' AWS_CLI_AUTO_PROMPT=off AWS_DEFAULT_OUTPUT=text AWS_CLI_ERROR_FORMAT=legacy
export AWS_CLI_OUTPUT_ENCODING=UTF-8 AWS_CLI_FILE_ENCODING=UTF-8
[[ -z ${AWS_REGION:-} ]] || export AWS_DEFAULT_REGION=$AWS_REGION # version 1 of the AWS CLI ignores AWS_REGION
repository=${1:-ursula}
root=$(CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
image=$(printf '%s\n' "$root"/dist/ursula-*-linux-arm64.image.tar)
[[ -f $image ]] || { echo "dist does not have one image for linux/arm64: run make dist" >&2; exit 1; }
version=$(basename "$image" -linux-arm64.image.tar)
version=${version#ursula-}

uri=$(aws ecr describe-repositories --repository-names "$repository" --query 'repositories[0].repositoryUri' --output text 2>/dev/null ||
    aws ecr create-repository --repository-name "$repository" --query repository.repositoryUri --output text)

DOCKER_CONFIG=$(mktemp -d) # the password stays there
export DOCKER_CONFIG
trap 'rm -rf "$DOCKER_CONFIG"' EXIT
crane() { GOWORK=off go -C "$root/infra/release" tool crane "$@"; }
aws ecr get-login-password | crane auth login --username AWS --password-stdin "${uri%%/*}"
crane push "$image" "$uri:$version"
