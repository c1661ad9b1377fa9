name: govulncheck

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * *" # daily, because advisories appear without a commit of ours
  workflow_dispatch:

permissions:
  contents: read

jobs:
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false

      # The standard library that is checked is that of the toolchain in go.mod, which builds the releases.
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: go.mod
          cache: false

      - run: go install golang.org/x/vuln/cmd/govulncheck@v1.11.0

      - name: Check the packages and tools of every module
        env:
          CGO_ENABLED: "0" # as in a release
        run: |
          status=0
          check() { echo "govulncheck $*"; govulncheck "$@" || status=1; }
          for file in $(git ls-files '*go.mod'); do
              module=$(dirname "$file")
              if [[ -n $(git ls-files "$module/*.go") ]]; then check -C "$module" -test ./...; fi
              if grep -q '^tool ' "$file"; then check -C "$module" tool; fi
          done
          exit "$status"
