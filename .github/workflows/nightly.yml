name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash # enables pipefail

jobs:
  # The Makefile lists the jobs: each part of make soak, which includes the race detector and the whole-product test, and the
  # targets in NIGHTLY, such as conformance, docker, containerd, chaos, chaos-exhibits and year.
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: make nightly-jobs | jq --raw-input --null-input --raw-output '"jobs=\([inputs])"' >>"$GITHUB_OUTPUT"

  test:
    name: make ${{ matrix.job }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: golang:1.27-bookworm
      # The tests create network namespaces and loop devices. --init reaps the processes that they kill.
      options: --privileged --init
      volumes:
        - /tmp # dockerd and containerd cannot unpack images onto the container's overlay file system
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build the released commits
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v4 # for Azurite; Debian's Node.js is too old
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2 # installs Trivy and other tools from conda-forge
        with:
          init-shell: none
      # The suite's GitHub action needs a running registry, whereas make conformance starts its own clusters.
      # The tag is main because the tests use options that release 1.1 of the suite lacks.
      - name: Extract the conformance suite from its published image
        if: matrix.job == 'conformance'
        run: |
          make install-test
          bin/crane export ghcr.io/opencontainers/distribution-spec/conformance:main - | tar -x -C bin conformance
          echo CONFORMANCE=bin/conformance >>"$GITHUB_ENV"
      - run: make ${{ matrix.job }}
