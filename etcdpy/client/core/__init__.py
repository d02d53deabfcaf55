"""The client core for the v3 API, which is not a public API.

The Python clients, etcdctl, the gRPC proxy and v3 discovery are all built on it.

The policy modules make every decision. They do no I/O and take the time as an argument:

    balancer     which endpoint to use, and in which order to dial when there is none
    loopback     whether to follow a member list to `localhost`
    retry        whether a failed call or stream is tried again, and after which pause
    credentials  the auth token, and when to log in again
    watches      the revision at which each watch resumes
    leases       when a lease is renewed, and when it counts as expired

Two transports apply these policies. `blocking` (with `sockets`, `streams` and `cancellation`) needs
no event loop and loads in a few milliseconds; `pool` makes it thread-safe. `aio` runs on asyncio;
`aio_session` adds credentials to it, and `aio_streams` watches. Keepalive pings belong to an HTTP/2
connection, so their policy is in `http.grpc.keepalive`, which both transports use.

A request that may have changed something is never sent twice.
"""
