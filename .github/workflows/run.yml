name: Run

# Runs one command in the environment that the tests need. The other workflows call it.
on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      minutes:
        description: the time limit
        type: number
        default: 150

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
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
          fetch-depth: 0 # the tests build the last release from the history, and compare with .ci/base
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

      - name: Run the command
        env:
          COMMAND: ${{ inputs.command }}
        run: |
          # The runner's user owns the checkout and $HOME. As root, git and Firefox refuse that.
          chown -R root: .
          export HOME=/root
          # integration/memory limits the memory of cgroups below its own. In cgroup v2, only the
          # root cgroup can have both processes and such children.
          echo $$ >/sys/fs/cgroup/cgroup.procs
          bash -c "$COMMAND"

      - name: Print the hunt's logs and the inputs that fuzzing has found
        if: failure() && startsWith(inputs.command, 'make hunt')
        run: git ls-files --others -z bin/hunt '*/testdata/fuzz/*' | xargs -0 --no-run-if-empty tail --verbose --lines 1000
