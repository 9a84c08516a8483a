name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # release.yml runs these checks on the tag

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm
      # The tests create network namespaces and loop devices. --init reaps the processes that they kill.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the compatibility checks build the released commits
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v4 # for Azurite; Debian's Node.js is too old
        with:
          node-version: 26
      - run: .ci/run
