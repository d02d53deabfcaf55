# yaml-language-server: $schema=config.schema.json
# Every etcdpy setting with its default value. Generated from the settings by `make schema`.
# Use it with `etcdpy --config-file config.example.yml`.
# With a configuration file, all other flags and ETCD_* variables are ignored.
# data-dir and initial-cluster are commented out, because their defaults depend on other settings.

# --- Member ---

# Human-readable name of this member, unique in its cluster.
name: 'default'

# Path of the data directory; `NAME.etcd` if empty.
# data-dir: 'default.etcd'

# Path of a dedicated write-ahead log (WAL) directory; inside the data directory if empty.
wal-dir: ''

# Number of applied log entries after which the member writes a snapshot.
# (entries, 0 means 100000)
snapshot-count: 100000

# URLs to listen on for traffic from other members.
# (the host must be an IP address or localhost)
listen-peer-urls: 'http://localhost:2380'

# URLs to listen on for client traffic. Requires --advertise-client-urls.
# (the host must be an IP address or localhost)
listen-client-urls: 'http://localhost:2379'

# Additional URLs to listen on for client traffic. Every client URL serves both HTTP and gRPC.
# (the host must be an IP address or localhost)
listen-client-http-urls: ''

# Maximum number of snapshot files to keep.
# (files, 0 keeps all)
max-snapshots: 5

# Maximum number of WAL files to keep. Files that a restart needs are never removed.
# (files, 0 keeps all)
max-wals: 5

socket-options:
  # Set SO_REUSEPORT on listeners, so that several processes can bind the same port.
  reuse-port: false

  # Accepted for compatibility with etcd. Every listener always has SO_REUSEADDR set.
  reuse-address: false

# Number of log entries kept in memory after a snapshot, so that slow followers can catch up.
# (entries, 0 means 5000)
experimental-snapshot-catch-up-entries: 5000

# Serve the v2 API. If false, requests for `/v2` return 404.
enable-v2: true

# Do not count an outage against the TTL of a v2 key that its client keeps renewing. With false,
# every key ends at its expiration, as in etcd. Set it alike on all members.
extend-ttls-after-outage: true

# Maximum number of learners in the cluster, checked when this member is asked to add one.
# (members)
max-learners: 1

# Interval between the leader's heartbeats.
# (ms, > 0)
heartbeat-interval: 100

# Time without contact from a leader after which a member starts an election.
# (ms, from 5 heartbeat intervals to 50000)
election-timeout: 1000

# Time without data from a peer after which the connection is reopened. The longer of this and
# --raft-write-timeout applies.
# (at least 5s)
raft-read-timeout: '5s'

# Time without data from a peer after which the connection is reopened. The longer of this and
# --raft-read-timeout applies.
# (at least 5s)
raft-write-timeout: '5s'

# Whether --auto-compaction-retention is a time (`periodic`) or a number of revisions.
# (`periodic` or `revision`)
auto-compaction-mode: 'periodic'

# Amount of v3 history that automatic compaction keeps: a number of hours or a duration in
# `periodic` mode, a number of revisions in `revision` mode.
# (0 disables automatic compaction)
auto-compaction-retention: '0'

# Number of revisions that a compaction removes in one batch, before other requests can run.
# (revisions, 0 means 500; at most 50000)
experimental-compaction-batch-limit: 0

# Pause between two batches of a compaction.
# (0s means 4ms)
experimental-compaction-sleep-interval: '0s'

# Storage quota for v3 keys and their history. Once it is reached, clients can only read and delete.
# (bytes, 0 means 2147483648; a negative value disables the quota)
quota-backend-bytes: 0

# Clear the NOSPACE alarm that this member raised for its quota, once its v3 data has been below 80
# % of --quota-backend-bytes for a minute.
auto-disarm-nospace: true

# Maximum size of the in-memory cache of v3 values. Other values are read from disk.
# (bytes, 0 disables the cache; a negative value means 256 MiB, or an eighth of the container's
# memory limit or of physical memory if that is less)
value-cache-bytes: -1

# Check for data corruption before serving clients, by comparing v3 keys with the other members.
experimental-initial-corrupt-check: false

# Interval between corruption checks, in which the leader compares its v3 keys with the other
# members and raises the CORRUPT alarm if they differ.
# (0s means never)
experimental-corrupt-check-time: '0s'

# Make the leader run a corruption check every --experimental-compact-hash-check-time.
experimental-compact-hash-check-enabled: false

# Interval between the corruption checks that --experimental-compact-hash-check-enabled turns on.
# (more than 0s)
experimental-compact-hash-check-time: '1m'

# Maximum size of a v3 write request. Other v3 requests may be 512 KiB larger.
# (bytes)
max-request-bytes: 1572864

# Maximum number of operations, and of comparisons, in a v3 transaction.
# (operations)
max-txn-ops: 128

# Maximum number of concurrent gRPC streams on one connection, including watch streams.
# (streams, capped at 100000)
max-concurrent-streams: 4294967295

# Minimum time that a gRPC client must wait between keepalive pings.
# (0s means 5m)
grpc-keepalive-min-time: '5s'

# Idle time after which the server sends a keepalive ping to a gRPC client.
# (at least 1s; 0s means 2h)
grpc-keepalive-interval: '2h'

# Time to wait for the response to a keepalive ping before closing a gRPC connection.
# (0s means 20s)
grpc-keepalive-timeout: '20s'

# Enable the gRPC gateway, which serves the v3 API as JSON under `/v3/`.
enable-grpc-gateway: true

# Interval between progress notifications for idle v3 watches that have requested them.
# (at least 100ms; 0s means 10m)
experimental-watch-progress-notify-interval: '10m'

# Log a warning when applying log entries takes longer than this.
experimental-warning-apply-duration: '100ms'

# Log a warning when a unary request of the v3 API takes longer than this.
# (0s means --experimental-warning-apply-duration)
experimental-warning-unary-request-duration: '0s'

# Checkpoint the remaining TTL of leases longer than five minutes, so that a leader change does not
# reset it.
experimental-enable-lease-checkpoint: false

# Accepted for compatibility with etcd: lease checkpoints are always written to disk. Requires
# --experimental-enable-lease-checkpoint.
experimental-enable-lease-checkpoint-persist: false

# Enable or disable optional features, as `Name=true,Name=false`.
# (all are disabled by default)
feature-gates: ''

# --- Clustering ---

# Peer URLs of this member to advertise to the rest of the cluster.
# (the host must not be empty)
initial-advertise-peer-urls: 'http://localhost:2380'

# Initial members of the cluster, as `name=peer-url,...`. Once the member has data, it is only used
# to find peers that have moved. If omitted and --name is set, it is derived from the name and
# --initial-advertise-peer-urls.
# initial-cluster: 'default=http://localhost:2380'

# Whether to bootstrap a new cluster (`new`) or join a running one (`existing`).
initial-cluster-state: 'new'

# Token used to generate the cluster ID and member IDs at bootstrap. Give each cluster a unique
# token, so that members reject traffic from other clusters.
initial-cluster-token: 'etcd-cluster'

# Client URLs of this member to advertise in the member list.
# (the host must not be empty)
advertise-client-urls: 'http://localhost:2379'

# URL of a v2 discovery service at which the initial members register; replaces --initial-cluster.
discovery: ''

# Action if the cluster at --discovery is already full: run as a v2 `proxy`, or `exit`.
discovery-fallback: 'proxy'

# HTTP proxy for requests to the --discovery URL.
discovery-proxy: ''

# DNS domain whose SRV records list the initial members; replaces --initial-cluster.
discovery-srv: ''

# Suffix of the SRV service name for DNS discovery, as in `_etcd-server-ssl-NAME._tcp`.
discovery-srv-name: ''

# Act as a discovery service for other clusters: `/new?size=N` creates a URL for --discovery.
discovery-service: false

# Reject membership changes that would cause a loss of quorum.
strict-reconfig-check: true

# Hold the first election after start-up as soon as a majority of members is connected.
initial-election-tick-advance: true

# Hold a Raft pre-vote before each election. Always enabled; `false` only logs a warning.
pre-vote: true

# Highest feature level that this member announces. The cluster stays at the lowest level that a
# member announces, so the previous release's level postpones an upgrade of the data format and
# keeps a downgrade possible. A cluster's level cannot be lowered.
# (from 1 to 9)
max-feature-level: 9

discovery-config:
  # Name under which the members of a new cluster register at --discovery-endpoints; replaces
  # --initial-cluster.
  token: ''

  client:
    # Client URLs of the v3 cluster that serves as the discovery registry.
    endpoints: []

    # Timeout for connecting to a discovery endpoint.
    # (0s means 20s)
    dial-timeout: '2s'

    # Timeout for one request to the discovery registry.
    # (0s means no timeout)
    request-timeout: '5s'

    # Idle time after which a discovery endpoint is pinged.
    # (at least 10s as in gRPC; 0s means never)
    keepalive-time: '2s'

    # Time to wait for the response to a ping before disconnecting from a discovery endpoint.
    # (0s means 20s)
    keepalive-timeout: '6s'

    secure:
      # Path of the client certificate (PEM) for the discovery registry.
      cert: ''

      # Path of the unencrypted private key (PEM) for --discovery-cert.
      key: ''

      # Path of the CA bundle (PEM) that verifies the discovery registry; the system CAs if empty.
      cacert: ''

      # Connect without TLS to discovery endpoints that have no scheme, unless another discovery TLS
      # flag is set.
      insecure-transport: true

      # Do not verify the certificate of the discovery registry.
      insecure-skip-tls-verify: false

    auth:
      # User for the discovery registry, as `name` or `name:password`.
      username: ''

      # Password of --discovery-user.
      password: ''

# --- Self-healing (specific to etcdpy) ---

# Let a member whose data is lost, damaged or rolled back replace itself under a new member ID,
# rebuild a member that has diverged, and move leadership off a slow disk. Set it on every member.
# --join implies it.
auto-repair: false

# Peer URLs of the cluster's members, or one URL whose DNS name resolves to all of them. A member
# without data joins the cluster that it finds there, or creates it together with the others.
# Replaces --initial-cluster; set the same value on every member.
join: ''

# Number of voting members of a cluster that --join creates or adopts. Further members become
# standbys. Change it later with `etcdctl cluster resize`.
# (from 1 to 9; required with --join)
cluster-size: 0

# File with a secret that members must know to join or to replace themselves. Without it or
# --peer-client-cert-auth, only members on loopback may join.
join-token-file: ''

# What members do if none of them has data but --backup-url has a backup: `wait` for an operator,
# `restore` its newest state, which loses the writes that were not shipped, or start a `new`, empty
# cluster. The first two also wait while --backup-url is unreachable, and need --join or
# --auto-repair.
# (wait, restore or new; empty means wait with --join, and otherwise new)
if-empty: ''

# --- Proxy ---

# Run as a v2 proxy for the members of --initial-cluster instead of as a member. `readonly` forwards
# only GET requests. A data directory that was used before keeps its role regardless of this flag.
# Quote the value in YAML.
proxy: 'off'

# Time for which the v2 proxy avoids a member after failing to reach it.
# (ms)
proxy-failure-wait: 5000

# Interval at which the v2 proxy refreshes the member list and the client URLs.
# (ms, at least 100)
proxy-refresh-interval: 30000

# Timeout for the v2 proxy to connect to a member.
# (ms, 0 means no timeout)
proxy-dial-timeout: 1000

# Timeout for the v2 proxy to send a request to a member.
# (ms, 0 means no timeout)
proxy-write-timeout: 5000

# Timeout for the v2 proxy to receive data from a member. It also ends idle watches.
# (ms, 0 means no timeout)
proxy-read-timeout: 0

# Make the v2 proxy combine watches of the same key by the same user into one watch on a member.
proxy-coalesce: false

# --- Security ---

client-transport-security:
  # Path of the TLS certificate (PEM) for the client URLs, optionally followed by intermediate CAs.
  cert-file: ''

  # Path of the unencrypted private key (PEM) for --cert-file.
  key-file: ''

  # Path of the client certificate that a v2 proxy presents to members instead of --cert-file.
  client-cert-file: ''

  # Path of the unencrypted private key (PEM) for --client-cert-file.
  client-key-file: ''

  # Require a client certificate (mTLS). Its common name can serve as the user name for
  # authentication.
  client-cert-auth: false

  # Path of the CA bundle (PEM) that verifies client certificates. Setting it makes a client
  # certificate mandatory.
  trusted-ca-file: ''

  # Generate a self-signed certificate for the client URLs and store it in the data directory.
  auto-tls: false

# Path of the certificate revocation list (PEM or DER) for client certificates.
client-crl-file: ''

# Comma-separated common names, one of which a client certificate must have.
client-cert-allowed-cn: ''

# Comma-separated host names or IP addresses, for one of which a client certificate must be valid.
client-cert-allowed-hostname: ''

peer-transport-security:
  # Path of the TLS certificate (PEM) for the peer URLs. Also used as the client certificate for
  # outgoing peer connections.
  cert-file: ''

  # Path of the unencrypted private key (PEM) for --peer-cert-file.
  key-file: ''

  # Path of the client certificate for outgoing peer connections, used instead of --peer-cert-file.
  client-cert-file: ''

  # Path of the unencrypted private key (PEM) for --peer-client-cert-file.
  client-key-file: ''

  # Require a client certificate (mTLS) on incoming peer connections.
  client-cert-auth: false

  # Path of the CA bundle (PEM) that verifies peers, on incoming and outgoing connections.
  trusted-ca-file: ''

  # Generate a self-signed certificate for the peer URLs. Peer traffic is then encrypted, but peers
  # are not authenticated.
  auto-tls: false

# Validity period of the certificates that --auto-tls and --peer-auto-tls generate.
# (years, > 0)
self-signed-cert-validity: 1

# Path of the certificate revocation list (PEM or DER) for peer certificates.
peer-crl-file: ''

# Comma-separated common names, one of which a peer certificate must have.
peer-cert-allowed-cn: ''

# Comma-separated host names or IP addresses, for one of which a peer certificate must be valid.
peer-cert-allowed-hostname: ''

# Do not check that the subject alternative names (SANs) of a connecting peer's certificate match
# its address.
experimental-peer-skip-client-san-verification: false

# Allowed TLS 1.2 cipher suites for clients and peers, by their Go names; Python's default suites if
# empty.
cipher-suites: []

# Minimum TLS version for client and peer connections.
# (TLS1.2, TLS1.3)
tls-min-version: 'TLS1.2'

# Maximum TLS version for client and peer connections; the newest supported if empty.
# (TLS1.2, TLS1.3)
tls-max-version: ''

# Origins allowed by cross-origin resource sharing (CORS); `*` allows all.
# (each origin needs a port)
cors: '*'

# Host names accepted in HTTP requests to the client URLs without TLS; `*` accepts all.
host-whitelist: '*'

# Type of v3 authentication token: `simple`, or `jwt` with the options sign-method, priv-key,
# pub-key and ttl, as in `jwt,sign-method=RS256,priv-key=FILE`.
# (if empty, no user can log in)
auth-token: 'simple'

# Time after its last use at which a `simple` authentication token expires.
# (s, 0 means 300)
auth-token-ttl: 300

# Bcrypt cost for hashing new v3 passwords. Each increment doubles the hashing time.
# (4 to 31; any other value means 10)
bcrypt-cost: 10

# --- Continuous backup (specific to etcdpy) ---

# Directory or `s3://bucket/prefix` to which the leader continuously backs up the cluster. Set the
# same value on every member.
# (empty disables continuous backup)
backup-url: ''

# File with the key that encrypts everything shipped to --backup-url. A restore needs the same key.
# (empty means no encryption)
backup-key-file: ''

# Let a member without --backup-key-file continue an encrypted backup without encryption.
backup-allow-unencrypted: false

# How far back in time the continuous backup can be restored. Older objects are removed.
# (0s keeps everything)
backup-retention: '168h'

# --- Audit log (specific to etcdpy) ---

# File that gets one JSON line for each write, membership or auth change, login and rejected request
# that this member serves.
# (empty disables the audit log)
audit-log: ''

# Size at which the audit log is rotated.
# (bytes, 0 disables rotation)
audit-log-max-bytes: 104857600

# Number of rotated audit log files to keep.
# (0 keeps all)
audit-log-max-backups: 10

# Maximum number of rejected requests per second and reason that the audit log records. Further ones
# are only counted.
# (0 means no limit)
audit-log-rejection-rate: 100

# --- Monitoring ---

# Additional URLs to listen on that serve only `/metrics` and the health endpoints.
# (the host must be an IP address or localhost)
listen-metrics-urls: ''

# Serve the web console at `/ui/` on the client URLs. Web pages from other origins can then use
# these URLs only if --cors names them. Not an etcd flag.
enable-console: false

# With --enable-console, let web pages from any origin use the APIs outside `/ui/`, as they can
# without the console. Meant for development. Not an etcd flag.
console-keep-cors: false

# Offer no actions that change keys in the web console. This prevents accidents, and the APIs still
# accept writes. Not an etcd flag.
console-read-only: false

# The etcd version that clients see in Status, `/version` and metrics. Not an etcd flag.
# (3.MINOR.PATCH)
reported-version: '3.7.1'

# --- Logging ---

# Logger to use: `capnslog` (plain text) or `zap` (JSON). Defaults to `zap` if --log-outputs has a
# file, the journal or several outputs.
# (capnslog, zap)
logger: 'capnslog'

# Format of the `zap` logger: `json`, or `console` for tab-separated text. Setting it selects `zap`
# unless --logger is set.
# (json, console)
log-format: 'json'

# Minimum severity of the messages to log.
# (debug, info, warn, error, panic, fatal)
log-level: 'info'

# Log destination: `default` (stderr, or the journal under systemd), `stderr` or `stdout`. The `zap`
# logger also accepts a file path, `systemd/journal` and a list of destinations.
log-outputs: ['default']

# Rotate the log file in --log-outputs when it reaches its maximum size.
enable-log-rotation: false

# Log rotation settings as JSON. `maxsize` is the file size in MB that triggers rotation. `maxage`
# is the number of days to keep rotated files, and `maxbackups` is the number of files to keep (0
# means no limit for both). `localtime` uses local time instead of UTC in file names. `compress`
# compresses rotated files with gzip.
log-rotation-config-json: '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'

# Log levels of individual packages, such as `etcdserver=DEBUG,*=WARNING`; `capnslog` only.
log-package-levels: ''

# Level of detail of `/metrics`. `extensive` adds gRPC latency histograms and metrics for etcdpy
# developers.
# (basic, extensive)
metrics: 'basic'

# --- Limits (specific to etcdpy) ---

# Maximum number of client connections. At the limit, new connections wait until one closes.
# (connections, 0 means the file descriptor limit minus at least 150)
connections-max: 0

# Maximum number of connections to the peer URLs and, separately, to --listen-metrics-urls. Allow
# ten for each other member.
# (connections, 0 means about a 32nd of the file descriptor limit, and at least 24)
peer-connections-max: 0

# Maximum size of an HTTP request line and headers. A larger request is rejected with 431.
# (bytes, 1024 to 1052672)
head-bytes-max: 1052672

# Maximum size of a v2 request body, measured with its value URL-encoded. A larger request is
# rejected.
# (bytes, 1 to 10485760)
body-bytes-max: 10485760

# Timeout for receiving the HTTP request line and headers, counted from the first byte.
# (ms, 0 means no timeout)
head-timeout: 60000

# Maximum pause while receiving an HTTP request body.
# (ms, 0 means no timeout)
body-timeout: 60000

# Time after which a client is disconnected if it reads none of a pending response or watch event.
# (ms, 0 means no timeout)
send-timeout: 600000

# Maximum number of concurrent v2 watches; further ones are rejected.
# (watches, 0 means no limit)
watchers-max: 0

# Maximum number of writes that wait for their result; further writes are rejected.
# (writes, 1 to 100000)
proposals-max: 100000

# Quota for the number of v2 keys and directories. Once it is reached, clients can only read, delete
# and make writes that add no byte.
# (keys, 0 means no quota)
quota-keys: 0

# Quota for the total size of v2 key names and values. Once it is reached, clients can only read,
# delete and make writes that add no byte.
# (bytes, 0 means no quota; a negative value uses --quota-backend-bytes, but means no quota if the
# cluster was created before etcdpy applied that flag to v2 data)
quota-bytes: -1

# Maximum rate of requests that this member accepts from each client. A client is an authenticated
# user, else a certificate name, else an IP address.
# (requests per second, 0 means no limit)
client-rate-limit: 0

# Number of requests that a client with a rate limit may send at once after a pause.
# (requests, 0 means as many as the client's limit allows in one second)
client-rate-burst: 0

# Rate limits for named clients, which replace --client-rate-limit, such as
# `user:alice=100,cert:api=0,10.0.0.7=50`.
# (a limit of 0 exempts the client)
client-rate-limit-overrides: ''

# --- Unsafe ---

# Turn this member into a one-member cluster with its existing data, to recover from a loss of
# quorum. Use it for one start only. Ignored if the member has no data.
force-new-cluster: false

# Acknowledge writes without fsync. A power failure then loses data.
unsafe-no-fsync: false

# --- Deprecated ---

# Same as --log-level=debug.
debug: false
