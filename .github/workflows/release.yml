name: Release

# Runs all tests and the gate at the chosen commit, builds the files of `make dist`, and attaches them to a draft release.
# Nothing is public, and no tag exists, until the owner publishes the draft.
on:
  workflow_dispatch:

permissions: {}

jobs:
  test:
    uses: ./.github/workflows/test.yml # runs `.ci/run --all`, because the event is workflow_dispatch
    permissions:
      contents: read

  # The runners lack cgroup v1, so the stage test-kubernetes skips its test.
  gate:
    uses: ./.github/workflows/run.yml
    with:
      command: make gate
      minutes: 240
    permissions:
      contents: read

  draft:
    needs: [test, gate]
    runs-on: ubuntu-24.04 # has gh, and Python with pip
    timeout-minutes: 45
    permissions:
      contents: write # to create the release
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the version depends on the history
          persist-credentials: false

      # Go and Node have the same versions as in run.yml, because the bytes of the files depend on them.
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: go.mod
          cache: false

      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26.15.1
          package-manager-cache: false
      - run: npm install --global npm@11.21.3

      - run: make dist

      - name: Check the files
        working-directory: dist
        run: |
          ls ursula-sdk-*.tgz ./*.whl # without npm or pip, `make dist` only warns
          sha256sum --check SHA256SUMS

      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          version=$(bash infra/release/version.sh)
          source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_SHA
          gh release create "v$version" dist/* --draft --target "$GITHUB_SHA" --title "Ursula $version" \
              --notes "See the [changelog]($source/CHANGELOG.md) and [how to install]($source/docs/operate/install.md)."
