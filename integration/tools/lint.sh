#!/usr/bin/env bash
# Checks the Go files, committed or not: gofmt, the width of comments, go vet and staticcheck.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export GOGC=400

go_files() { git ls-files --cached --others --exclude-standard '*.go'; }

unformatted=$(go_files | xargs gofmt -l)
if [[ -n $unformatted ]]; then
    printf 'not formatted by gofmt:\n%s\n' "$unformatted"
    exit 1
fi
go_files | xargs go run ./integration/tools/rewrap

go vet -tags invariants ./...
go vet ./core/base/buggify ./core/base/invariants # their files for builds without the tag
modules=(infra/release infra/monitoring integration/compat/api)
for module in "${modules[@]}"; do
    go -C "$module" vet ./...
done
go run ./integration/tools/darwinvet . "${modules[@]}"
go run honnef.co/go/tools/cmd/staticcheck -tags invariants ./...
