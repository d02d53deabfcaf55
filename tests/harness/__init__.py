"""Helpers that the test suites and the benchmarks share.

A helper that only one folder uses belongs in that folder, but never in a `test_*.py` module.

Server processes:
- `process`: `Member`, one etcdpy or etcd process; also `wait_until`. Start here.
- `plugin`: the fixtures `member`, `launch` and `kind`.
- `cluster`: `Cluster`, several members, with membership changes.
- `timers`: the timers of clusters, which survive a stall.
- `secure`: members and clusters with TLS.
- `auth_members`: members and clusters with mutual TLS and v2 authentication.
- `discovery`: members that find their peers by discovery URL or DNS.
- `healing`: clusters that repair themselves, and faults for them.
- `prelude`: members that run Python statements before they start.
- `garbage_census`: members that report their reference cycles.
- `census_member`: starts such a member, and reads its counts.
- `proxy`: the v2 proxy and the gRPC proxy.
- `secure_v2_proxy`: a v2 proxy with TLS.
- `secure_grpc_proxy`: a gRPC proxy with TLS.

Servers in the test's own process:
- `local_member`: a member on real files and sockets.
- `containers`: the sizes of all containers that such a member holds.
- `start_up`: a member's bootstrap, without the member.
- `loop_thread`: any server, on an event loop in another thread.
- `fake_peer`: a peer port whose responses the test chooses.

Clients and commands:
- `client`: an HTTP/1 connection without retries.
- `raw_http`: HTTP/1 requests and responses as raw bytes.
- `http2`: an HTTP/2 client over TLS.
- `blocking_client`: a blocking gRPC client.
- `auth_requests`: etcdctl commands and HTTP requests with credentials.
- `patient_etcdctl`: long timeouts for etcdctl.
- `etcdutl`: runs `etcdutl`.
- `restore_commands`: runs the commands of a point-in-time restore.
- `top`: runs `etcdctl top` on sample reports.
- `memory_connection`: joins the gRPC client to an HTTP/2 server connection, without a socket.
- `metrics`: reads `/metrics`.
- `learners`: adds and promotes learners.
- `compaction`: writes until a lagging member needs a snapshot.
- `shipping`: waits for continuous backup.
- `v2_commands`: applies a command to a v2 tree.

Faults:
- `links`: cuts, delays and heals the links between members.
- `distant_link`: a relay that makes a server seem far away.
- `unready`: restarts a member into a state in which it cannot serve.
- `link_proxy`: the process behind `links`.
- `acceptor_stream`: lets `link_proxy` cut one direction of a two-way stream.
- `loop_disk`: a file system that can fill up, stall and lose power.
- `dead_share`: runs a command beside a network share that fails or hangs.
- `clock`: a wall clock that can be moved.
- `forged_log`: changes a value in the log, with valid checksums.
- `unknown_peer`: Raft messages that no correct member sends.
- `interrupts`: Ctrl-C during a blocking call.
- `skips`: the option `--strict-skips`.
- `stalls`: the option `--stall-members`.
- `stall_process`: the process behind `stalls`.
- `soak`: the duration and the seeds of fault campaigns.

Test data and file formats:
- `certificates`: a certificate authority.
- `token_keys`: key pairs for JWT tokens.
- `kubernetes_objects`: values as Kubernetes stores them.
- `snapshot_files`: a sample history in a snapshot file.
- `saved_v2`: reads the v2 data in a snapshot file.
- `boltfile`: reads bbolt files independently of etcdpy.
- `bolt_writer`: builds bbolt files in memory.
- `monitoring_files`: reads the alert rules.

The real etcd, earlier releases and other programs:
- `originals`: finds the real etcd programs on the PATH.
- `reference`: detects their release, and normalizes their output.
- `requirements`: skips the tests whose programs are missing.
- `releases`: unpacks earlier releases of etcdpy.
- `old_directories`: lets the previous release write data at a low feature level.
- `go`: builds programs with etcd's Go client.
- `seaweedfs`: an S3 server.
- `dns`: a DNS server.
- `nginx`: the configuration of a reverse proxy.

Platforms and builds:
- `macos`: emulates macOS.
- `optional_names`: emulates a minimal build of Python.
- `green_threads`: enables each green-thread library.
- `resolver`: replaces name resolution.
- `seccomp`: runs a command under a system call filter.
- `pid_one`: runs a command as PID 1.
- `wheel`: builds and installs the wheel.
- `compiled_modules`: lists what mypyc compiles.

Running tests quickly and in isolation:
- `deadlines`: how long a test waits before it reports a hang.
- `virtual_time`: an event loop whose timers fire at once.
- `background`: a thread that runs during a `with` block.
- `batching`: runs many small cases in few tests.
- `ports`: allocates ports that no other test uses.
- `child`: makes a process die with its parent.
- `templates`: starts members by forking, to save their imports.
- `template_process`: the process behind `templates`.
- `commands`: `ETCDCTL` and `ETCDPY`, which run these commands by forking too.
- `command_launcher`: the process that stands in for such a command.
- `command_template`: the process that forks it.
- `cheap_hashes`: makes password hashes fast.
- `held_passwords`: holds the password checks of a member in this process.
"""
