"""Bootstrap through a discovery URL: retries, member order and concurrent changes.

tests/conformance/test_discovery_live.py compares the errors with etcd's.
Source: spec/v2/cluster.md section 4.1.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from etcdpy.base.error_texts import EVENT_INDEX_CLEARED
from etcdpy.server.discovery import v2_discovery
from etcdpy.server.discovery.errors import DiscoveryError, Failure
from etcdpy.server.discovery.v2_discovery import join_cluster, wait_for_cluster
from etcdpy.server.discovery.v2_registry import (
    Node,
    RegistryApiError,
    RegistryError,
    UnavailableError,
)
from tests.harness.virtual_time import run_virtual

URL = "http://registry:2379/v2/keys/t"
OWN_ID = 0xA1
OWN = "m=http://m:1"
OTHER = "o=http://o:1"


class FakeRegistry:
    """One discovery token in memory. Requests raise the errors in `failures`."""

    def __init__(self, size: str = "2") -> None:
        self.size = size
        self.index = 10
        self.nodes: list[Node] = []
        self.failures: list[Exception] = []  # one per request, in order
        self.events: asyncio.Queue[Node | Exception] = asyncio.Queue()
        self.waited_from: list[int] = []

    def register(self, name: str, value: str) -> Node:
        self.index += 1
        node = Node(f"/t/{name}", value, self.index, self.index, (), self.index)
        self.nodes.append(node)
        return node

    def _fail(self) -> None:
        if self.failures:
            raise self.failures.pop(0)

    async def get(self, path: str) -> Node:
        self._fail()
        if path.endswith("/_config/size"):
            return Node(path, self.size, 1, 1)
        config = Node("/t/_config", "", 1, 1)
        return Node(path, "", 1, 1, (config, *reversed(self.nodes)), self.index)

    async def create(self, path: str, value: str) -> Node:
        self._fail()
        return self.register(path.rpartition("/")[2], value)

    async def wait(self, path: str, index: int, *, is_recursive: bool) -> Node:
        self._fail()
        if not is_recursive:
            return self.nodes[-1]
        self.waited_from.append(index)
        event = await self.events.get()
        if isinstance(event, Exception):
            raise event
        return event


@pytest.fixture
def registry(monkeypatch: pytest.MonkeyPatch) -> FakeRegistry:
    one = FakeRegistry()

    @asynccontextmanager
    async def open_it(*_: object) -> AsyncIterator[FakeRegistry]:
        yield one

    monkeypatch.setattr(v2_discovery, "open_registry", open_it)
    return one


def join() -> str:
    """Join on virtual time, and return the result."""
    results: list[str] = []

    async def main() -> None:
        results.append(await join_cluster(URL, "", OWN_ID, OWN))

    run_virtual(main)
    return results[0]


def failure_of(action: Callable[[], object]) -> DiscoveryError:
    with pytest.raises(DiscoveryError) as rejected:
        action()
    return rejected.value


def test_members_are_listed_in_order_of_registration(registry: FakeRegistry) -> None:
    registry.register("f0", OTHER)
    assert join() == f"{OTHER},{OWN}"


def test_later_members_are_awaited_from_the_next_index(registry: FakeRegistry) -> None:
    registry.size = "3"
    registry.events.put_nowait(Node("/t/b", OTHER, 20, 20))
    registry.events.put_nowait(Node("/t/c", "p=http://p:1", 23, 25))
    assert join() == f"{OWN},{OTHER},p=http://p:1"
    assert registry.waited_from == [12, 21]


def test_members_beyond_the_cluster_size_are_excluded(registry: FakeRegistry) -> None:
    registry.register("a1", OWN)  # registered before a restart
    registry.register("f0", OTHER)
    registry.register("f1", "late=http://late:1")
    results: list[str] = []

    async def main() -> None:
        results.append(await wait_for_cluster(URL, ""))

    run_virtual(main)
    assert results == [f"{OWN},{OTHER}"]
    assert failure_of(lambda: asyncio.run(join_cluster(URL, "", 0xB, OWN))).failure is Failure.FULL


def test_retry_delays_double_up_to_a_limit_and_never_reset(
    registry: FakeRegistry, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    rejected = UnavailableError("dial tcp: no")
    registry.failures = [rejected] * 10
    registry.register("f0", OTHER)
    join()
    tries = [m for m in caplog.messages if "retrying" in m]
    assert [line.rpartition(" ")[2] for line in tries] == [
        *("2s", "4s", "8s", "16s", "32s", "1m4s", "2m8s", "4m16s", "4m16s", "4m16s")
    ]
    assert tries[0] == (
        "cluster status check: error connecting to http://registry:2379, retrying in 2s"
    )
    assert caplog.messages.count("error #0: dial tcp: no") == 10


def test_a_failed_watch_is_retried(
    registry: FakeRegistry, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    registry.events.put_nowait(UnavailableError("gone"))
    registry.events.put_nowait(Node("/t/b", OTHER, 20, 20))
    assert join() == f"{OWN},{OTHER}"
    assert (
        "waiting for other nodes: error connecting to http://registry:2379, retrying in 2s"
    ) in caplog.messages


def test_a_cleared_index_is_not_fatal(registry: FakeRegistry) -> None:
    """A busy registry may have cleared the index by then, in which case etcd gives up."""
    registry.events.put_nowait(RegistryApiError(EVENT_INDEX_CLEARED, "cleared", "", 0))
    registry.events.put_nowait(Node("/t/b", OTHER, 20, 20))
    assert join() == f"{OWN},{OTHER}"


@pytest.mark.parametrize(
    ("failures", "message"),
    [
        ([RegistryApiError(100, "Key not found", "/t", 3)], "100: Key not found (/t) [3]"),
        ([RegistryError("context deadline exceeded")], "context deadline exceeded"),
    ],
)
def test_a_permanent_error_is_not_retried(
    registry: FakeRegistry, failures: list[Exception], message: str
) -> None:
    registry.failures = failures
    rejection = failure_of(join)
    assert rejection.failure is Failure.OTHER
    assert str(rejection) == f"failed to join discovery cluster ({message})"


@pytest.mark.parametrize(
    "size", ["", "0", "-1", "+1", "1_0", "1.5", "0x1", "²", str(2**64), "9" * 21]
)
def test_a_size_is_a_decimal_number_of_members(registry: FakeRegistry, size: str) -> None:
    """etcd crashes with a size of 0."""
    registry.size = size
    assert failure_of(join).failure is Failure.BAD_SIZE


def test_a_size_must_fit_into_64_bits(registry: FakeRegistry) -> None:
    registry.size = str(2**64 - 1)
    registry.events.put_nowait(RegistryError("others were waited for"))
    assert str(failure_of(join)).endswith("(others were waited for)")


def test_a_size_may_have_any_number_of_leading_zeros(registry: FakeRegistry) -> None:
    registry.size = "2".zfill(5000)
    registry.register("f0", OTHER)
    assert join() == f"{OTHER},{OWN}"


@pytest.mark.parametrize(
    ("value", "failure"),
    [("", Failure.DUPLICATE_NAME), ("x", Failure.INVALID_URL), (OWN, Failure.DUPLICATE_NAME)],
)
def test_the_registrations_of_other_members_are_validated(
    registry: FakeRegistry, value: str, failure: Failure
) -> None:
    registry.register("f0", value)
    assert failure_of(join).failure is failure


@pytest.mark.parametrize("proxy", ["::", "http://"])
def test_a_discovery_proxy_url_needs_a_host(registry: FakeRegistry, proxy: str) -> None:
    rejection = failure_of(lambda: asyncio.run(join_cluster(URL, proxy, OWN_ID, OWN)))
    assert "invalid proxy address" in str(rejection)
