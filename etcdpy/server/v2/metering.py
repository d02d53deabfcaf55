"""Counts the requests of the v2 API for their clients, and applies the rate limits.

A request is counted when its response is sent, because only then has its password been checked.
Its size is that of its target and of the body that has arrived, whatever length it declares.
"""

from functools import partial
from typing import Final

from etcdpy.base.error_texts import RATE_LIMITED, TOO_MANY_REQUESTS
from etcdpy.base.errors import EtcdError
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages.wire import RETRY_AFTER
from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.limits import RateLimiter
from etcdpy.http.usage.prefixes import V2, Prefix, prefix_of
from etcdpy.http.usage.usage import LARGE_BYTES, Usage, WatchUsage
from etcdpy.server.v2.plans import RAW_PREFIX, KeysRenderer, is_for_keys, key_of

#: The start of the paths that are counted and limited.
API_PREFIX: Final = b"/v2/"
_READS: Final = ("GET", "HEAD")
#: A missing key and a failed comparison are ordinary results, as they are in v3.
_NOT_ERRORS: Final = (404, 412)


class Metering:
    """The accounting and the rate limit of one server's v2 requests."""

    __slots__ = ("_limiter", "_rejection", "_usage", "deletions")

    def __init__(self, usage: Usage, limiter: RateLimiter | None, renderer: KeysRenderer) -> None:
        self._usage = usage
        self.deletions = usage.deletions
        self._limiter = limiter
        rejection = renderer.respond_error(EtcdError(TOO_MANY_REQUESTS, RATE_LIMITED.encode()))
        self._rejection = rejection._replace(headers=rejection.headers + RETRY_AFTER)

    def count(self, exchange: Exchange, bytes_out: int, took_ns: int) -> None:
        """Count a request; a watch takes 0 ns. This is on the path of every request."""
        head = exchange.head
        account = exchange.connection.origin.account
        if head.fields.authorization:
            user_account = exchange.connection.origin.v2_users.find(head.fields.authorization)
            if user_account is not None:
                account = user_account
        size_bytes = bytes_out
        if head.method not in _READS:
            account.writes += 1
            size_bytes += len(exchange.data)
        count = account.requests + 1
        account.requests = count
        if count >= account.due or size_bytes >= LARGE_BYTES:
            weight = self._usage.weigh(account, size_bytes)
            if weight:
                body_bytes = exchange.body.received_bytes if exchange.body else len(exchange.data)
                self._usage.add_sample(
                    account,
                    _find_prefix(exchange),
                    weight,
                    is_write=head.method not in _READS,
                    bytes_in=len(head.target) + body_bytes,
                    bytes_out=bytes_out,
                    took_ns=took_ns,
                )

    def count_response(self, exchange: Exchange, status: int, bytes_out: int) -> None:
        """Count a request that may have failed."""
        self.count(exchange, bytes_out, exchange.took_ns())
        if status >= 400 and status not in _NOT_ERRORS:
            self._usage.current.errors += 1

    def count_part(self, exchange: Exchange, size_bytes: int) -> None:
        """Count a part of a large listing."""
        self._usage.add_sent(_client_of(exchange), _find_prefix(exchange), size_bytes)

    def open_watch(self, exchange: Exchange) -> WatchUsage:
        """Count a request's watcher until the result is closed."""
        prefix = _find_prefix(exchange)
        assert prefix is not None
        return self._usage.open_watch(_client_of(exchange), prefix)

    def count_and_limit(self, exchange: Exchange) -> bool:
        """Return whether to serve a request. Otherwise it will be rejected."""
        limiter = self._limiter
        if limiter is None:
            return True
        client = _client_of(exchange)
        if limiter.take_token(client):
            return True
        is_write = exchange.head.method not in _READS
        self._usage.add_limited(client, _find_prefix(exchange), is_write=is_write)
        exchange.data = b""
        limiter.reject_later(client, V2, partial(self._reject, exchange))
        return False

    def _reject(self, exchange: Exchange) -> None:
        exchange.respond(self._rejection)


def _client_of(exchange: Exchange) -> Client:
    return exchange.connection.origin.v2_client(exchange.head.fields.authorization)


def _find_prefix(exchange: Exchange) -> Prefix | None:
    """Return the prefix of a request for a key. A recursive request is for a directory."""
    path = exchange.path
    if not is_for_keys(path):
        return None
    key = key_of(path).rstrip(b"/")
    is_raw_directory = path.endswith(b"/") and path.startswith(RAW_PREFIX)
    if not key or is_raw_directory or b"recursive=true" in exchange.query:
        return prefix_of(V2, key + b"/", True)
    return prefix_of(V2, key)
