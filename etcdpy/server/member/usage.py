"""Connects a member's usage accounting and rate limits to the servers that clients use."""

from functools import partial

from etcdpy.base.loops import running_loop
from etcdpy.http.usage.clients import USER, Client, make_client
from etcdpy.http.usage.limits import RateLimiter
from etcdpy.http.usage.prefixes import V2, V3
from etcdpy.http.usage.usage import Usage
from etcdpy.server.access.v2.authorizer import Authorizer
from etcdpy.server.member.servers import Servers
from etcdpy.server.replica.replica import Replica
from etcdpy.server.settings.config import Config
from etcdpy.server.v3.deletions import record_expiry
from etcdpy.server.v3.member_backend import V3Backend
from etcdpy.server.v3.metering import peek_user, policies_of


def make_limiter(config: Config) -> RateLimiter | None:
    """Return the rate limiter, or None if no client has a limit."""
    overrides: dict[Client, int] = {}
    for override in config.client_rate_overrides:
        # A user name stands for two clients, because v2 and v3 have separate users.
        apis = (V2, V3) if override.kind == USER else ("",)
        for api in apis:
            client = make_client(override.kind, override.name, api)
            overrides[client] = override.rate
    if not config.client_rate_limit and not any(overrides.values()):
        return None
    return RateLimiter(
        config.client_rate_limit, config.client_rate_burst, overrides, running_loop()
    )


def attach_usage(
    usage: Usage,
    limiter: RateLimiter | None,
    servers: Servers,
    replica: Replica,
    *,
    v2: Authorizer,
    v3: V3Backend,
) -> None:
    """Count and limit the requests of clients.

    Benchmarks replace this function to measure a member without accounting.
    """
    usage.deletions = v3.deletions
    replica.on_lease_expired.append(partial(record_expiry, v3))
    usage.v2_users.lookup = v2.peek_user
    usage.v3_users.lookup = partial(peek_user, v3)
    servers.clients.set_usage(usage, limiter)
    assert servers.clients.grpc is not None
    policies = policies_of(servers.local.methods)
    for server in (servers.clients.grpc, servers.local):  # the gateway calls `servers.local`
        server.set_usage(usage, limiter, policies)
