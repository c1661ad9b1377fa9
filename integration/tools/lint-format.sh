#!/usr/bin/env bash
# Checks the Go files, committed or not, with gofmt, and the width of their comments.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."

go_files() { git ls-files --cached --others --exclude-standard '*.go'; }

unformatted=$(go_files | xargs gofmt -l)
if [[ -n $unformatted ]]; then
    printf 'not formatted by gofmt; run make format:\n%s\n' "$unformatted"
    exit 1
fi
go_files | xargs go run ./integration/tools/rewrap
