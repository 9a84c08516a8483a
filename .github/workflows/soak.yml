name: Soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: golang:1.26-bookworm
      # The tests create network namespaces and loop devices. --init reaps the processes that they kill.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build the released commits
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # make soak installs Trivy from conda-forge
        with:
          init-shell: none
      - run: make soak
