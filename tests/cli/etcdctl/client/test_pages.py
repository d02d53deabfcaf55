"""Large ranges are read in pages at one revision, and listing a directory skips its subtrees."""

from bisect import bisect_left
from itertools import count
from types import SimpleNamespace
from typing import cast

import pytest

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.pages import pages
from etcdpy.cli.etcdctl.commands.browse import listing
from etcdpy.cli.etcdctl.commands.browse.listing import children
from etcdpy.cli.etcdctl.commands.browse.tree import Tree
from etcdpy.pb.messages.kv import KeyValue, RangeResponse, ResponseHeader
from etcdpy.pb.requests import RangeRequest, read_range


class Store:
    """A fake server with sorted keys, whose revision grows with each call.

    It records the requests that it receives.
    """

    def __init__(self, keys: list[bytes], value: bytes = b"v") -> None:
        self.keys = keys
        self.value = value
        self.requests: list[RangeRequest] = []

    def call(self, method: str, data: bytes, kind: type[RangeResponse]) -> RangeResponse:
        request = read_range(data)
        self.requests.append(request)
        first, end = (bisect_left(self.keys, key) for key in (request.key, request.range_end))
        found = self.keys[first:end]
        size = request.limit or len(found)
        return kind(
            header=ResponseHeader(revision=6 + len(self.requests)),
            kvs=[KeyValue(key=key, value=self.value) for key in found[:size]],
            more=len(found) > size,
            count=len(found),
        )


def client_of(store: Store) -> Client:
    return cast("Client", store)


@pytest.mark.parametrize("limit", [0, 1, 500, 501, 1100, 5000])
def test_pages_have_all_keys_of_one_revision(limit: int) -> None:
    store = Store([b"%04d" % number for number in range(1200)])
    request = RangeRequest(b"0", b"9")
    request.limit = limit
    found = [kv.key for page in pages(client_of(store), request) for kv in page.kvs]
    assert found == store.keys[: limit or None]
    assert [one.revision for one in store.requests] == [0, 7, 7][: len(store.requests)]


def test_few_keys_are_one_request() -> None:
    store = Store([b"%d" % number for number in range(9)])
    assert len(list(pages(client_of(store), RangeRequest(b"0", b"9")))) == 1


def test_large_values_are_read_in_small_pages() -> None:
    store = Store([b"%04d" % number for number in range(520)], b"v" * 1024 * 1024)
    sizes = [len(page.kvs) for page in pages(client_of(store), RangeRequest(b"0", b"9"))]
    assert sizes == [500, 3, 3, 3, 3, 3, 3, 2]


@pytest.mark.parametrize(("latency_s", "calls"), [(0.0, 151), (0.05, 10)])
def test_the_cost_of_a_listing_depends_on_its_entries_and_the_latency(
    latency_s: float, calls: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a high latency, reading through a subtree is cheaper than a request that skips it."""
    clock = count(step=latency_s)
    monkeypatch.setattr(listing, "time", SimpleNamespace(monotonic=lambda: next(clock)))
    store = Store([b"/%03d/%03d" % (one, two) for one in range(150) for two in range(300)])
    found = [name for name, _ in children(client_of(store), b"/")]
    assert found == [b"/%03d/" % one for one in range(150)]
    assert calls / 2 < len(store.requests) <= calls


def test_keys_and_directories_are_distinguished(monkeypatch: pytest.MonkeyPatch) -> None:
    for few in (1, 2, 100):
        monkeypatch.setattr(listing, "_PAGE_KEYS_MIN", few)
        store = Store([b"/a", b"/a!", b"/a/", b"/a/b", b"/a/c/d", b"/ab", b"/b//"])
        found = [(b"/a", False), (b"/a!", False), (b"/a/", True), (b"/ab", False), (b"/b/", True)]
        assert list(children(client_of(store), b"/")) == found


def test_one_request_covers_many_small_directories() -> None:
    store = Store([b"/%05d/a" % number for number in range(30_000)])
    assert len(list(children(client_of(store), b"/"))) == 30_000
    assert len(store.requests) < 10


def test_a_tree_is_the_same_however_large_its_pages_are(monkeypatch: pytest.MonkeyPatch) -> None:
    keys = [b"/%d" % one for one in range(4)]
    keys += [b"/%d/%d" % (one, two) for one in range(1, 5) for two in range(3)]
    keys += [b"/2/1/x", b"/2/1/y/", b"/2/1/y/z", b"/9//", b"/9//a"]

    def draw_tree(size: int) -> list[bytes]:
        monkeypatch.setattr("etcdpy.client.core.paging._FIRST_PAGE_KEYS", size)
        monkeypatch.setattr("etcdpy.client.core.paging._PAGE_KEYS_MAX", size)
        client = client_of(Store(sorted(keys)))
        request = RangeRequest(b"/", b"0")
        tree = Tree(client, request, b"/")
        return [line for page in pages(client, request) for line in tree.lines(page)]

    whole = draw_tree(100)
    assert len(whole) == 1 + len(keys) + 8  # the root, and the directories
    assert all(draw_tree(size) == whole for size in range(1, len(keys)))
