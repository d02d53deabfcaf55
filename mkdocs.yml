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
  - Operations:
      - deployment.md
      - sizing.md
      - upgrading.md
      - maintenance.md
      - rate-limits.md
  - Monitoring:
      - monitoring.md
      - cluster-status.md
      - top.md
      - console.md
  - Backups:
      - backup.md
      - continuous-backup.md
      - undo.md
      - verify.md
  - When something fails:
      - troubleshooting.md
      - failures.md
      - damage.md
      - disaster-recovery.md
  - Security:
      - security.md
      - tls.md
      - authentication.md
      - audit-log.md
  - Proxies:
      - grpc-proxy.md
      - v2-proxy.md
      - tcp-gateway.md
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
