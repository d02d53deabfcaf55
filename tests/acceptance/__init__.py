"""Third-party software runs on etcdpy and on etcd, and the results are compared.

`make acceptance` runs Kubernetes, Patroni, Salt, reverse proxies and client libraries, including
leader failures. A test whose software cannot be installed is skipped, and the summary names it.
Python packages come from pip, and the rest needs:

- Kubernetes: `micromamba`, which installs it from conda-forge once. The kubeadm test needs root.
- Patroni: Debian's `postgresql`. The migrations also need the real etcd and `jq`.
- Reverse proxies: Debian's `caddy`, `haproxy` and `nginx`.
- Go's `clientv3`: Debian's `golang-go` and `golang-etcd-server-dev`.
- Node.js clients: Node.js 26 and `npm`.
- General HTTP/2 clients: also Debian's `default-jdk-headless`, `curl` and `nghttp2-client`.
"""
