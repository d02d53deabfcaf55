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
    # A wheel may need the C library that it was built with, so do not use the newest image.
    runs-on: ubuntu-22.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      # `make release` compiles a wheel for each Python on the PATH.
      - uses: actions/setup-python@v5
        with:
          python-version: |
            3.11
            3.12
            3.13
            3.14
      # For the tarball, the .deb and the .rpm. The runner has dpkg-deb and rpmbuild.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make release VERSION="${GITHUB_REF_NAME#v}" FORMATS='tar deb rpm'
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist/
          if-no-files-found: error
