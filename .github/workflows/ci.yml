name: CI

on:
  push:
  pull_request:
  workflow_dispatch:
  # Every run installs the newest dependencies, so this one shows when one of them breaks etcdpy.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        job: [quick, members, commands, simulators]
    runs-on: ubuntu-latest
    # .ci/run installs etcd, Chromium and the other test tools from Debian, which needs root.
    # Keep the image's Python equal to the one in .python-version.
    container:
      image: python:3.14-bookworm
      # Tests mount file systems and create networks. An overlay needs a /tmp that is no overlay.
      options: --privileged --volume /tmp
    timeout-minutes: 50
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # the upgrade tests need the history
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.job }}

  # Not for a commit, which must fail only for its own faults.
  audit:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    container: python:3.14-bookworm
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - run: make audit
