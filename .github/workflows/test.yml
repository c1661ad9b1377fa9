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
    uses: ./.github/workflows/run.yml
    with:
      command: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && '.ci/run' || '.ci/run --all' }}

  lint-darwin:
    if: github.event_name == 'schedule'
    uses: ./.github/workflows/run.yml
    with:
      command: make lint-darwin
