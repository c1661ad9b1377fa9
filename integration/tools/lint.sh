#!/usr/bin/env bash
# Runs go vet, go fix and staticcheck.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export GOGC=400

# check DIR ARGUMENT... runs go vet and go fix with the same arguments, so that they share the compiled packages.
check() {
    go -C "$1" vet "${@:2}"
    go -C "$1" fix -diff "${@:2}" || { echo "To apply these changes, run: go -C $1 fix ${*:2}" >&2; exit 1; }
}

check . -tags invariants ./...
check . ./core/base/buggify ./core/base/invariants # their files for builds without the tag
for module in infra/release infra/monitoring integration/compat/api; do
    check "$module" ./...
done
go run honnef.co/go/tools/cmd/staticcheck -tags invariants ./...
