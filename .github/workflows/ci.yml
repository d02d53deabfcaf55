name: CI

on: [push, pull_request]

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
    container:
      image: debian:12
      # Tests mount file systems and create networks. An overlay needs a /tmp that is no overlay.
      options: --privileged --volume /tmp
    timeout-minutes: 60
    steps:
      # Without git, the checkout has no history, which the upgrade tests need.
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.job }}
