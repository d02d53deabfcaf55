"""A copy that differs from its source is noticed, whatever the difference."""

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from etcdpy import Client, Put
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.access import Access
from etcdpy.cli.importing.follow.comparison import PAGE_BYTES, PAGE_KEYS, Comparison
from etcdpy.cli.importing.follow.events import Changes
from etcdpy.cli.importing.follow.follower import Follower
from etcdpy.cli.importing.follow.mirror import Mirror
from etcdpy.cli.importing.follow.source import Source
from etcdpy.mvcc.store import Store
from etcdpy.server.engine.loading import new_engine
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.engine.directory import VersionDirectory
from tests.harness.process import Kind, Member

KEY_COUNT = PAGE_KEYS + 100
LAST = b"/%05d" % (KEY_COUNT - 1)


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A source with more than a page of keys, and of bytes. Revision 2 is only in its history."""
    kind = Kind.ETCD if Kind.ETCD.is_present() else Kind.ETCDPY
    with Member(kind, tmp_path_factory.mktemp("source")) as member:
        with Client(member.start().client_url) as client:
            client.put("/00000", "replaced")
            for begin in range(0, KEY_COUNT, 100):
                client.txn(success=[Put(f"/{at:05}", "v") for at in range(begin, begin + 100)])
            for at in range(5):
                client.put(f"/large/{at}", bytes(PAGE_BYTES // 4))
        yield member.client_url


@pytest.fixture
def follower(url: str, tmp_path: Path) -> Iterator[Follower]:
    with (
        closing(VersionDirectory(OsFiles(), str(tmp_path))) as directory,
        closing(Source(Access((url,)))) as source,
    ):
        yield Follower(source, Mirror(Store(engine=new_engine(directory)), directory))


def _changing(field: str, value: object) -> Callable[[Changes], None]:
    def change(changes: Changes) -> None:
        if changes[-1].kv.key == LAST:
            setattr(changes[-1].kv, field, value)

    return change


def _dropping(changes: Changes) -> None:
    if changes[-1].kv.key == LAST:
        changes.pop()


def test_an_equal_copy_passes_every_comparison(follower: Follower) -> None:
    comparison = Comparison(follower, 0)
    pages = list[int]()
    follower.catch_up()
    comparison.compare_all(pages.append)
    comparison.compare_count()
    assert pages == [PAGE_KEYS, 104, 1]
    assert comparison.compare_hash() == follower.store.revision


@pytest.mark.soak
@pytest.mark.parametrize(
    ("damage", "text"),
    [
        (_changing("value", b"other"), "has another value"),
        (_changing("version", 7), "has another version"),
        (_changing("create_revision", 2), "has another create_revision"),
        (_changing("lease", 9), "has another lease"),
        (_changing("key", LAST[:-1] + b"8a"), "is only in the copy"),
        (_dropping, "is only in the source"),
    ],
    ids=["value", "version", "create_revision", "lease", "extra key", "missing key"],
)
def test_a_different_key_is_named(
    follower: Follower, damage: Callable[[Changes], None], text: str
) -> None:
    follower.observer = damage
    with pytest.raises(SourceError, match=f'key "{LAST[:-1].decode()}.+" {text}'):
        Comparison(follower, 0).compare_all(lambda _: None)


def test_a_key_that_changes_after_the_first_comparison_is_compared(follower: Follower) -> None:
    follower.changed, follower.observer = set(), _changing("value", b"other")
    follower.catch_up()
    with pytest.raises(SourceError, match="has another value"):
        Comparison(follower, 0).compare_changed()


def test_a_missed_key_shows_in_the_count(follower: Follower) -> None:
    follower.observer = _dropping
    with pytest.raises(SourceError, match=f"has {KEY_COUNT + 5} keys, the copy {KEY_COUNT + 4}"):
        Comparison(follower, 0).compare_count()


def test_a_different_history_shows_in_the_hash(follower: Follower) -> None:
    def change(changes: Changes) -> None:
        if changes[0].kv.mod_revision == 2:
            changes[0].kv.value = b"other"

    follower.observer = change
    with pytest.raises(SourceError, match="HashKV is"):
        Comparison(follower, 0).compare_hash()


def test_a_key_without_its_lease_ends_the_import(follower: Follower) -> None:
    follower.observer = _changing("lease", 9)
    follower.catch_up()
    with pytest.raises(SourceError, match=f'lacks lease 0+9 of key "{LAST.decode()}"'):
        follower.mirror.set_leases({8: 60})
