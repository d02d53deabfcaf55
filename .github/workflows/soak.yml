name: Soak

on:
  workflow_dispatch:
  schedule:
    - cron: "17 4 * * 6"

permissions:
  contents: read

jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        part: [server, integration, commands, other, properties, simulators, fuzzers, acceptance, versions, systemd]
    runs-on: ubuntu-latest
    # The same container as in ci.yml. The machines with a real systemd also need to create cgroups.
    container:
      image: python:3.14-bookworm
      options: --privileged --cgroupns host --volume /tmp
    # GitHub stops a job after six hours.
    timeout-minutes: 350
    env:
      ETCDPY_SOAK_S: 900
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # the upgrade tests need the history
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make soak-${{ matrix.part }}
