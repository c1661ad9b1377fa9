name: Test

# Pushes and pull requests run the suites whose inputs have changed since the commit in .ci/base.
# Every other event runs all tests.
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
  workflow_call: # from release.yml

permissions:
  contents: read

# A new push cancels the run of the same pull request. Each commit on main gets its own run,
# which neither the nightly run nor a release cancels.
concurrency:
  group: test-${{ github.workflow }}-${{ github.event_name }}-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # The tests need root on Debian. They mount file systems, create cgroups and boot systemd, so the
    # container is privileged. Do not run this job on a self-hosted runner that outlives it.
    container:
      image: python:3.15.1-bookworm # also has git, make and a C compiler
      # Docker 29 sets a soft limit of 1,024 open files, which Go hands on to the programs that tests start.
      options: --privileged --cgroupns=host --init --ulimit nofile=65536:65536
      volumes:
        - /dev:/dev # loop devices that the tests create appear only in the host's /dev
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the tests build earlier releases from the history, and compare with .ci/base
          persist-credentials: false

      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: go.mod
          cache: false # the build cache would also bring the results of earlier tests

      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26.15.1
          package-manager-cache: false
      - run: npm install --global npm@11.21.3

      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
          generate-run-shell: false

      - name: Run the tests
        run: |
          # The runner's user owns the checkout and $HOME. As root, git and Firefox refuse that.
          chown -R root: .
          export HOME=/root
          # integration/memory limits the memory of cgroups below its own. In cgroup v2, only the
          # root cgroup can have both processes and such children.
          echo $$ >/sys/fs/cgroup/cgroup.procs
          case $GITHUB_EVENT_NAME in
              push | pull_request) .ci/run ;;
              *) .ci/run --all ;;
          esac

  lint-darwin:
    if: github.event_name != 'push' && github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false

      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: go.mod
          cache: false

      - run: make lint-darwin
