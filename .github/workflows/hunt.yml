name: Hunt

# Searches for faults with new seeds. A failure blocks nothing; integration/README.md says how it becomes a test.
on:
  schedule:
    - cron: "17 0 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  hunt:
    uses: ./.github/workflows/run.yml
    with:
      command: make hunt FOR=5h
      minutes: 360
