"""The rate limiter and its flags, on virtual time."""

import asyncio
from collections.abc import Mapping
from typing import cast

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.limits import BUCKETS_MAX, DELAY_S_MAX, DELAYED_MAX, RateLimiter
from etcdpy.server.settings.config import Config
from tests.http.grpc.client import Loop

A = Client("address", b"a")
B = Client("address", b"b")


def make(
    rate: int, burst: int = 0, overrides: Mapping[Client, int] | None = None
) -> tuple[RateLimiter, Loop]:
    loop = Loop()
    as_loop = cast(asyncio.AbstractEventLoop, loop)
    return RateLimiter(rate, burst, overrides or {}, as_loop, loop.time), loop


def admitted(limiter: RateLimiter, client: Client) -> int:
    return sum(limiter.take_token(client) for _ in range(1000))


@pytest.mark.parametrize(("rate", "burst", "size"), [(100, 0, 100), (100, 7, 7), (1, 0, 1)])
def test_a_client_gets_its_burst_and_then_its_rate(rate: int, burst: int, size: int) -> None:
    limiter, loop = make(rate, burst)
    assert (admitted(limiter, A), admitted(limiter, B)) == (size, size)
    loop.pass_time(1 / rate)
    assert admitted(limiter, A) == 1
    loop.pass_time(3600)
    assert admitted(limiter, A) == size


@pytest.mark.parametrize(("rate", "others"), [(0, 1000), (10, 10)])
def test_a_named_client_has_its_own_limit_or_none(rate: int, others: int) -> None:
    limiter, _ = make(rate, 0, {A: 50, B: 0})
    clients = A, B, Client("certificate", b"a")
    assert [admitted(limiter, client) for client in clients] == [50, 1000, others]


@pytest.mark.parametrize("rate", [1, 100])
def test_many_other_clients_do_not_refill_the_bucket_of_a_client_over_its_limit(rate: int) -> None:
    limiter, loop = make(rate)
    admitted(limiter, A)
    limiter.reject_later(A, "v3", lambda: None)
    for number in range(3 * BUCKETS_MAX):
        loop.now_s += 1e-7
        assert limiter.take_token(Client("address", b"%d" % number))
    assert len(limiter._buckets) <= BUCKETS_MAX
    assert not limiter.take_token(A)


def test_a_client_that_retries_at_once_gets_rejections_at_the_rate_of_its_limit() -> None:
    limiter, loop = make(100)
    served = 0

    def send() -> None:
        nonlocal served
        while limiter.take_token(A):
            served += 1
        limiter.reject_later(A, "v3", send)

    for _ in range(20):
        send()
    loop.pass_time(5)
    assert served == pytest.approx(100 + 500, abs=2)
    assert limiter.rejected_count["v3"] == pytest.approx(20 + 500, abs=2)


def test_the_delay_and_the_number_of_delayed_rejections_are_limited() -> None:
    limiter, loop = make(1)
    sent: list[None] = []
    for _ in range(DELAYED_MAX + 3):
        limiter.reject_later(A, "v2", lambda: sent.append(None))
    assert (len(sent), limiter.delayed_count) == (3, DELAYED_MAX)
    assert max(due_s for due_s, _ in loop.later) == loop.now_s + DELAY_S_MAX


def test_overrides_name_users_certificates_and_addresses() -> None:
    text = "user:a=b:c=100, cert:api=0,::ffff:10.0.0.7=50,0:0::1=1,@=2"
    assert Config(client_rate_limit_overrides=text).client_rate_overrides == [
        ("user", b"a=b:c", 100),
        ("certificate", b"api", 0),
        ("address", b"10.0.0.7", 50),
        ("address", b"::1", 1),
        ("address", b"@", 2),
    ]


@pytest.mark.parametrize(
    "text", ["alice=1", "user:=1", "user:a", "user:a=", "user:a=-1", "@=0.5", "=1", "@=1,@=2"]
)
def test_invalid_overrides_are_rejected(text: str) -> None:
    with pytest.raises(ConfigError, match="--client-rate-limit-overrides"):
        Config(client_rate_limit_overrides=text)
