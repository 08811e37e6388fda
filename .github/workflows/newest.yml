# The other workflows use pinned versions, whereas a new user gets the newest.
name: Newest libraries

on:
  schedule:
    - cron: "43 2 * * 3"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  python:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: debian:12
      options: --privileged --init --shm-size 2g
    steps:
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build, and test the guard with the pinned versions
        run: tools/run-tests python/test_versions.py
      - name: Install the newest releases
        run: |
          build/python/bin/python3 -m venv build/newest
          grep -E '^(lit|psutil|pytest.*)==' tools/constraints.txt > build/runner.txt
          build/newest/bin/pip install --requirement build/runner.txt \
            './tools/python[hub]' diffusers onnxruntime pytorch-lightning scipy
      # The exporter would leave out its shortcuts, which have to be tested too.
      - name: Count them as tested
        run: |
          sed -i -E 's/^(    "\w+": \("[0-9.]+", )"[0-9.]+"/\1"999.0"/' \
            tools/python/partita_torch/exporting/versions.py
      - name: Test with them
        working-directory: test/python
        run: |
          ../../build/newest/bin/python3 -m pytest --full \
            -k 'not test_the_range and not test_an_untested_version' \
            test_versions.py test_export.py test_hub.py test_families.py \
            test_steps.py test_script_objects.py test_stand_ins.py \
            test_value_reads.py
