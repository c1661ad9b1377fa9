#!/usr/bin/env bash
# Runs go vet and staticcheck.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export GOGC=400

go vet -tags invariants ./...
go vet ./core/base/buggify ./core/base/invariants # their files for builds without the tag
modules=(infra/release infra/monitoring integration/compat/api)
for module in "${modules[@]}"; do
    go -C "$module" vet ./...
done
go run honnef.co/go/tools/cmd/staticcheck -tags invariants ./...
