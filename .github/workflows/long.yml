# Runs the long tier each night, one job per stage, in the containers of ci.yml. All jobs share one seed.
name: long
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.plan.outputs.stages }}
      seed: ${{ steps.plan.outputs.seed }}
    steps:
      - uses: actions/checkout@v4
      - id: plan
        run: |
          echo "stages=$(python3 test/ci/ci.py long --json)" >>"$GITHUB_OUTPUT"
          echo "seed=$(shuf -i 1-4294967295 -n 1)" >>"$GITHUB_OUTPUT"

  stage:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.plan.outputs.stages) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    container:
      image: debian:12
      options: --init --privileged --volume /dev:/dev
    env:
      BASALT_SEED: ${{ needs.plan.outputs.seed }}
    steps:
      - name: Install what the actions need
        run: |
          apt-get update
          apt-get install -y --no-install-recommends bzip2 ca-certificates git
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the upgrade stage builds earlier commits
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install GCC, CMake and Node.js
        run: |
          cmake/toolchain.sh /opt/toolchain
          echo /opt/toolchain/bin >>"$GITHUB_PATH"
      - run: .ci/run long ${{ matrix.stage }}
