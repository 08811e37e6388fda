name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      shard:
        description: The shard of --full to run in place of the default tests, as I/N
        type: string
        required: true

permissions:
  contents: read

jobs:
  run-tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: debian:12
      # Tests make network namespaces and chroots, and leave killed ranks to init.
      options: --privileged --init --shm-size 2g
    steps:
      # Without git, the checkout would have no history, which the linters read.
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      # The script ends before the job's limit, so that it names what is left.
      - run: tools/run-tests --minutes 345 ${SHARD:+--full --shard "$SHARD"}
        env:
          SHARD: ${{ inputs.shard }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ job.check_run_id }}
          path: build/logs
