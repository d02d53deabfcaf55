# The manual as a website. `make docs` builds it, and `make check` fails on a broken link or anchor.
site_name: etcdpy
site_description: An etcd-compatible distributed key-value store, written in Python
site_dir: build/site
strict: true
use_directory_urls: false

theme:
  name: readthedocs
  highlightjs: false  # it would be loaded from a CDN

plugins:
  - search

hooks:
  - docs/mkdocs_hooks.py

exclude_docs: |
  *.py
  __pycache__/

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

not_in_nav: |
  /spec/v2/
  /spec/v3/
  /performance/
  /repository/

nav:
  - Home: index.md
  - First steps:
      - install.md
      - getting-started.md
      - play.md
      - migrating.md
      - live-migration.md
      - kubernetes.md
      - old-guides.md
  - APIs and clients:
      - api-v3.md
      - api-v2.md
      - json-gateway.md
      - etcdctl.md
  - Python:
      - python.md
      - python-coordination.md
      - python-server.md
      - python-testing.md
      - python-reference.md
  - Clusters:
      - clustering.md
      - discovery.md
      - membership.md
      - self-healing.md
      - addresses.md
      - failures.md
      - scaling.md
  - Operations:
      - deployment.md
      - sizing.md
      - backup.md
      - continuous-backup.md
      - verify.md
      - undo.md
      - point-in-time-restore.md
      - disaster-recovery.md
      - damage.md
      - upgrading.md
      - maintenance.md
      - monitoring.md
      - top.md
      - console.md
      - rate-limits.md
      - troubleshooting.md
  - Security:
      - audit-log.md
      - security.md
      - tls.md
      - authentication.md
  - Proxies:
      - grpc-proxy.md
      - proxy.md
      - gateway.md
      - reverse-proxies.md
  - Reference:
      - configuration.md
      - limits.md
      - data-directory.md
      - differences.md
      - performance.md
      - glossary.md
      - repository/CHANGELOG.md
  - Development:
      - repository/CONTRIBUTING.md
      - developing.md
      - architecture.md
      - storage-engine.md
      - spec/README.md
