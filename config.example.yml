# All settings of etcdpy with their defaults: `etcdpy --config-file config.example.yml` is `etcdpy`.
# A file is used alone: flags and ETCD_* variables are then ignored.
# The two settings that follow others are commented out.

# --- Member ---

# What people call this member; unique in its cluster.
name: 'default'

# Where the data is kept; `NAME.etcd` if empty.
# data-dir: 'default.etcd'

# Where the log is kept; inside the data dir if empty.
wal-dir: ''

# Entries that are applied between two snapshots.
# (entries, 0 means 100000)
snapshot-count: 100000

# Where this member listens for other members.
# (host is an IP address or localhost)
listen-peer-urls: 'http://localhost:2380'

# Where this member listens for clients; needs --advertise-client-urls.
# (host is an IP address or localhost)
listen-client-urls: 'http://localhost:2379'

# Where this member listens for clients as well; HTTP and gRPC are spoken at all their URLs.
# (host is an IP address or localhost)
listen-client-http-urls: ''

# Snapshot files that are kept.
# (files, 0 keeps all)
max-snapshots: 5

# Log files that are kept; those still needed for a restart always are.
# (files, 0 keeps all)
max-wals: 5

socket-options:
  # Listen with SO_REUSEPORT: another process that does so too may have the same port.
  reuse-port: false

  # Accepted for etcd's sake; every listener has SO_REUSEADDR.
  reuse-address: false

# Entries that stay in memory behind a snapshot, for members that lag a little.
# (entries, 0 means 5000)
experimental-snapshot-catch-up-entries: 5000

# Serve the v2 API; without it `/v2` is not found.
enable-v2: true

# How many learners the cluster may have when this member is asked to add one.
# (members)
max-learners: 1

# How often the leader tells the others that it is there.
# (ms, > 0)
heartbeat-interval: 100

# How long a member waits for a leader before it stands for election.
# (ms, 5 heartbeats to 50000)
election-timeout: 1000

# How long another member may be silent before it is dialled anew; the longer one of this and
# --raft-write-timeout counts.
# (5s at least)
raft-read-timeout: '5s'

# See --raft-read-timeout.
# (5s at least)
raft-write-timeout: '5s'

# What --auto-compaction-retention counts: time, or revisions.
# (`periodic` or `revision`)
auto-compaction-mode: 'periodic'

# History of v3's keys that stays where nobody compacts.
# (hours, or a duration, or revisions; 0 keeps all)
auto-compaction-retention: '0'

# Revisions that a compaction removes before it lets other requests run.
# (revisions, 0 means 500; 50000 at most)
experimental-compaction-batch-limit: 0

# Pause between two batches of a compaction.
# (0s means 4ms)
experimental-compaction-sleep-interval: '0s'

# Size of v3's keys with their history from which on they can only be read and deleted.
# (bytes, 0 means 2147483648; negative: no quota)
quota-backend-bytes: 0

# Compare v3's keys with the other members' before clients are served.
experimental-initial-corrupt-check: false

# How often the leader does that, and raises the alarm CORRUPT where they differ.
# (0s means never)
experimental-corrupt-check-time: '0s'

# The same, every --experimental-compact-hash-check-time.
experimental-compact-hash-check-enabled: false

# How often that is.
# (more than 0s)
experimental-compact-hash-check-time: '1m'

# Size of a write of the v3 API; any other request may have 512 KiB more.
# (bytes)
max-request-bytes: 1572864

# Operations of a transaction of the v3 API, and comparisons.
# (operations)
max-txn-ops: 128

# Calls of gRPC that one connection may have open, watches too.
# (calls, 100000 at most, whatever is given)
max-concurrent-streams: 4294967295

# How often a client of gRPC may ask whether it is still connected.
# (0s means 5m)
grpc-keepalive-min-time: '5s'

# After how long a silent client of gRPC is asked whether it is there.
# (1s at least, 0s means 2h)
grpc-keepalive-interval: '2h'

# How long it may take for its answer before its connection is closed.
# (0s means 20s)
grpc-keepalive-timeout: '20s'

# Serve the v3 API as JSON too, below `/v3/`.
enable-grpc-gateway: true

# How often a watch of the v3 API that has heard nothing, and asked for it, is told so.
# (100ms at least, 0s means 10m)
experimental-watch-progress-notify-interval: '10m'

# Log a warning when applying log entries takes longer than this.
experimental-warning-apply-duration: '100ms'

# Log a warning when a unary request of the v3 API takes longer than this.
# (0s means --experimental-warning-apply-duration)
experimental-warning-unary-request-duration: '0s'

# Keep what is left of leases of more than five minutes, so that a new leader knows.
experimental-enable-lease-checkpoint: false

# Accepted for etcd's sake, with the flag before it; that is always kept on disk too.
experimental-enable-lease-checkpoint-persist: false

# Enable or disable optional features, as `Name=true,Name=false`.
# (all are disabled by default)
feature-gates: ''

# --- Clustering ---

# Where the other members reach this one.
# (host is not empty)
initial-advertise-peer-urls: 'http://localhost:2380'

# The founding members, `name=peer-url,...`; ignored once there is a log. Follows --name and
# --initial-advertise-peer-urls where only a name is given.
# initial-cluster: 'default=http://localhost:2380'

# Whether to found a cluster (`new`) or to join one (`existing`).
initial-cluster-state: 'new'

# Goes into the ids of a new cluster, so that two clusters never mix.
initial-cluster-token: 'etcd-cluster'

# Where clients reach this member, as the members list tells them.
# (host is not empty)
advertise-client-urls: 'http://localhost:2379'

# A URL of some v2 server under which the founders meet; in place of --initial-cluster.
discovery: ''

# What to do when the cluster under --discovery is full: become its `proxy`, or `exit`.
# (`proxy` or `exit`)
discovery-fallback: 'proxy'

# The HTTP proxy through which --discovery is reached.
discovery-proxy: ''

# A domain whose SRV records name the founders; in place of --initial-cluster.
discovery-srv: ''

# A suffix of the names of these records: `_etcd-server-ssl-NAME._tcp`.
discovery-srv-name: ''

# Serve `/new?size=N`, which makes a URL for --discovery, to other clusters.
discovery-service: false

# Refuse changes of members that would lose the quorum.
strict-reconfig-check: true

# Hold the first election after a start as soon as a majority is connected.
initial-election-tick-advance: true

# Hold a pre-vote before each election; always on, `false` warns.
pre-vote: true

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
    # (raised to 10s as in gRPC, 0s means never)
    keepalive-time: '2s'

    # How long to wait for the response to a ping before leaving a discovery endpoint.
    # (0s means 20s)
    keepalive-timeout: '6s'

    secure:
      # Client certificate for the discovery registry, PEM.
      cert: ''

      # Key of --discovery-cert, PEM, without a password.
      key: ''

      # CA certificates that verify the discovery registry, PEM; the system's if empty.
      cacert: ''

      # Connect without TLS to discovery endpoints that have no scheme, unless another discovery TLS
      # flag is set.
      insecure-transport: true

      # Do not verify the certificate of the discovery registry.
      insecure-skip-tls-verify: false

    auth:
      # User at the discovery registry, `name` or `name:password`.
      username: ''

      # Password of --discovery-user.
      password: ''

# --- Proxy ---

# Hand requests to the members of --initial-cluster instead of being one of them; `readonly` hands
# on GET only. Once a data directory is used, it is what decides. In a YAML file, in quotes.
proxy: 'off'

# How long a member is left alone that could not be reached.
# (ms)
proxy-failure-wait: 5000

# How often the members are asked who they are and where clients reach them.
# (ms, 100 at least)
proxy-refresh-interval: 30000

# How long a connection to a member may take.
# (ms, 0 for any time)
proxy-dial-timeout: 1000

# How long a member may leave a request unread.
# (ms, 0 for any time)
proxy-write-timeout: 5000

# How long a member may be silent; ends watches too.
# (ms, 0 for any time)
proxy-read-timeout: 0

# Hold watches of the same key by the same user as one watch at a member, and tell all of them what it
# is told.
proxy-coalesce: false

# --- Security ---

client-transport-security:
  # Certificate for clients, PEM; the authorities in between may follow it.
  cert-file: ''

  # Key of --cert-file, PEM, without a password.
  key-file: ''

  # Certificate that a proxy shows to members, in place of --cert-file.
  client-cert-file: ''

  # Key of --client-cert-file, PEM, without a password.
  client-key-file: ''

  # Clients need a certificate, whose common name can be a user of auth.
  client-cert-auth: false

  # Authorities that verify clients' certificates, PEM; clients then need one.
  trusted-ca-file: ''

  # Make a certificate for clients, below the data dir.
  auto-tls: false

# Certificates of clients that do not count any more, PEM or DER.
client-crl-file: ''

# A client's certificate must have one of these common names, `a,b`.
client-cert-allowed-cn: ''

# A client's certificate must be one for one of these hosts or addresses, `a,b`.
client-cert-allowed-hostname: ''

peer-transport-security:
  # Certificate for other members, to be served and to be shown to them, PEM.
  cert-file: ''

  # Key of --peer-cert-file, PEM, without a password.
  key-file: ''

  # Certificate to be shown to other members, in place of --peer-cert-file.
  client-cert-file: ''

  # Key of --peer-client-cert-file, PEM, without a password.
  client-key-file: ''

  # Other members need a certificate.
  client-cert-auth: false

  # Authorities that verify other members, both who dials and who is dialled, PEM.
  trusted-ca-file: ''

  # Make a certificate for other members, who are then encrypted but not verified.
  auto-tls: false

# How long a certificate counts that --auto-tls or --peer-auto-tls makes.
# (years, > 0)
self-signed-cert-validity: 1

# Certificates of members that do not count any more, PEM or DER.
peer-crl-file: ''

# Another member's certificate must have one of these common names, `a,b`.
peer-cert-allowed-cn: ''

# Another member's certificate must be one for one of these hosts or addresses, `a,b`.
peer-cert-allowed-hostname: ''

# Do not compare the names in a member's certificate with its address.
experimental-peer-skip-client-san-verification: false

# Suites up to TLS 1.2, in Go's names, for both sides; all that are safe if empty.
cipher-suites: []

# The least version of TLS that is spoken, with clients and members.
# (TLS1.2, TLS1.3)
tls-min-version: 'TLS1.2'

# The newest version of TLS that is spoken; the newest that there is if empty.
# (TLS1.2, TLS1.3)
tls-max-version: ''

# Origins whose pages may read answers; `*` is any.
# (each needs a port)
cors: '*'

# Names that a request without TLS may ask for in its Host header; `*` is any.
host-whitelist: '*'

# Tokens of v3's users: `simple`, or `jwt` with sign-method, priv-key, pub-key and ttl.
# (`jwt,sign-method=RS256,priv-key=FILE`; empty: nobody can log in)
auth-token: simple

# How long a simple token counts after it was used.
# (s, 0 means 300)
auth-token-ttl: 300

# How slowly new passwords of v3's users are hashed; one more doubles the time.
# (4 to 31, else 10)
bcrypt-cost: 10

# --- Monitoring ---

# Where `/metrics` and the health pages are served as well, beside the clients' URLs.
# (host is an IP address or localhost)
listen-metrics-urls: ''

# The etcd version that clients see in Status, `/version` and metrics. Not an etcd flag.
# (3.MINOR.PATCH)
reported-version: '3.7.1'

# --- Logging ---

# The form of log lines: `capnslog` (plain text) or `zap` (JSON); `zap` where --log-outputs has what
# needs it.
# (capnslog, zap)
logger: 'capnslog'

# Format of the `zap` logger: `json`, or `console` for tab-separated text. Setting it selects `zap`
# unless --logger is set.
# (json, console)
log-format: 'json'

# The least serious lines that are written.
# (debug, info, warn, error, panic, fatal)
log-level: 'info'

# Where log lines go: `default` (stderr, or the journal under systemd), `stderr`, `stdout`; with
# `zap` also a file's path or `systemd/journal`, and several.
log-outputs: ['default']

# Put the log file aside when it is large, and begin a new one.
enable-log-rotation: false

# When that is (MB), how many days and how many files are kept (0 for all), whether their names have
# local time, and whether they are compressed.
log-rotation-config-json: '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'

# Levels of single parts, `etcdserver=DEBUG,*=WARNING`; with `capnslog` only.
log-package-levels: ''

# How much `/metrics` shows: `extensive` has more for those who work on etcdpy.
# (basic, extensive)
metrics: 'basic'

# --- Limits (not etcd's) ---

# Connections of clients at once; who comes then waits until another one ends.
# (connections, 0 means as many as there are file descriptors, less 150)
connections-max: 0

# The same for the peers' port, and for that of --listen-metrics-urls; leave room for ten of each
# other member.
# (connections, 0 means no bound)
peer-connections-max: 0

# Size of a request's head, with its target; a larger one is refused with 431.
# (bytes, 1024 to 1052672)
head-bytes-max: 1052672

# Size of a request's body, with its value in escaped form; a larger one is refused.
# (bytes, 1 to 10485760)
body-bytes-max: 10485760

# How long a client may take for a head from its first byte on.
# (ms, 0 means for ever)
head-timeout: 60000

# How long nothing may come of a body that has begun.
# (ms, 0 means for ever)
body-timeout: 60000

# How long a client may take nothing of an answer or a watch that waits for it.
# (ms, 0 means for ever)
send-timeout: 600000

# Watches at once; one more is refused. A connection never has more than one.
# (watches, 0 means no bound)
watchers-max: 0

# Writes that wait for their result at once; one more is refused.
# (writes, 1 to 100000)
proposals-max: 100000

# Keys and directories of clients from which on they can only read and delete.
# (keys, 0 means no quota)
quota-keys: 0

# Total size of v2's key names and values at which clients can only read and delete.
# (bytes, 0 means no quota; negative: --quota-backend-bytes, or none in older clusters)
quota-bytes: -1

# --- Unsafe ---

# Go on alone with the data of a cluster that has lost its majority; for one start, ignored where
# there is no log.
force-new-cluster: false

# Answer writes before they are safe on disk: a power cut loses data.
unsafe-no-fsync: false

# --- Deprecated ---

# The same as --log-level=debug.
debug: false
