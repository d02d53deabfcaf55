name: CI

on: [push, pull_request]

permissions:
  contents: read

jobs:
  test:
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
      - run: .ci/run

  release:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: test
    runs-on: ubuntu-latest
    # A wheel may need the C library that it was built with, so a newer image would drop older
    # systems. GitHub retires its old runners, but the container stays.
    container: ubuntu:22.04
    env:
      DEBIAN_FRONTEND: noninteractive
      # The runner's cached Pythons need its newer C library, so setup-python gets an empty cache.
      AGENT_TOOLSDIRECTORY: /opt/pythons
    timeout-minutes: 90
    steps:
      # python3 brings the shared libraries that the Pythons of setup-python need.
      - run: >-
          apt-get update && apt-get install --yes --no-install-recommends
          build-essential ca-certificates git python3 rpm
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # `make release` compiles a wheel for each Python on the PATH.
      - uses: actions/setup-python@v5
        with:
          python-version: |
            3.11
            3.12
            3.13
            3.14
      # For the tarball, the .deb and the .rpm.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make release VERSION="${GITHUB_REF_NAME#v}" FORMATS='tar deb rpm'
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist/
          if-no-files-found: error
