"""The audit log leaves out a write that only renews a v2 key's TTL, and nothing else."""

import pytest

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.server.v2.audit import renewals
from etcdpy.tree.event import Event, NodeView
from tests.server.audit.audited import Audited

WITH_TTL = "value=a&ttl=60"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "write", "results"),
    [
        (WITH_TTL, "ttl=60&refresh=true", []),
        (WITH_TTL, "ttl=60&refresh=true&prevExist=true", []),
        (WITH_TTL, "ttl=60&refresh=true&prevValue=a", []),
        (WITH_TTL, "ttl=60&value=a", []),
        (WITH_TTL, "ttl=60&value=a&prevValue=a", []),
        ("dir=true&ttl=60", "dir=true&ttl=60&prevExist=true", []),
        (WITH_TTL, "ttl=60&refresh=true&prevValue=b", ["rejected"]),
        (WITH_TTL, "ttl=60&value=b", ["ok"]),
        (WITH_TTL, "ttl=30&refresh=true", ["ok"]),
        (WITH_TTL, "ttl=65&refresh=true", []),
        (WITH_TTL, "ttl=90&refresh=true", ["ok"]),
        (WITH_TTL, "ttl=90&value=a", ["ok"]),
        ("value=a&ttl=600", "ttl=315360000&refresh=true", ["ok"]),
        ("dir=true&ttl=60", "dir=true&ttl=90&prevExist=true", ["ok"]),
        (WITH_TTL, "value=a", ["ok"]),
        ("value=a", "ttl=60&refresh=true", ["ok"]),
        ("value=&ttl=60", "dir=true&ttl=60", ["ok"]),
    ],
)
def test_only_a_renewal_is_left_out(
    audited: Audited, before: str, write: str, results: list[str]
) -> None:
    audited.send("PUT", "/v2/keys/k", before)
    assert len(audited.take()) == 1
    status, _ = audited.send("PUT", "/v2/keys/k", write)
    assert (status == 200) == (results != ["rejected"])
    assert [line["result"] for line in audited.take()] == results


def test_the_deletion_of_a_directory_with_a_ttl_is_no_renewal(audited: Audited) -> None:
    audited.send("PUT", "/v2/keys/d", "dir=true&ttl=60")
    audited.send("DELETE", "/v2/keys/d?dir=true")
    assert [line["operation"] for line in audited.take()] == ["Set", "Delete"]


def test_small_extensions_do_not_add_up(audited: Audited) -> None:
    audited.send("PUT", "/v2/keys/k", "value=a&ttl=100")
    audited.take()
    counts = []
    for ttl_s in (108, 116, 116):
        audited.send("PUT", "/v2/keys/k", f"ttl={ttl_s}&refresh=true")
        counts.append(len(audited.take()))
    assert counts == [0, 1, 0]


def refresh(index: int, left_s: int, key: bytes = b"/1/k") -> Event:
    """Return the event of a refresh to ten minutes, of a key that had `left_s`."""
    before = NodeView(key, b"a", False, left_s * NS_PER_S, left_s, index - 1, 1)
    after = NodeView(key, b"a", False, 600 * NS_PER_S, 600, index, 1)
    return Event("update", after, before, index)


@pytest.mark.parametrize(
    ("index", "left_s", "is_renewal"),
    [(3, 1, True), (9, 300, True), (9, 10, False)],
    ids=["at the last moment", "after one at another member", "shortened at another member"],
)
def test_only_the_first_renewal_at_a_member_is_recorded(
    index: int, left_s: int, is_renewal: bool
) -> None:
    seen = renewals.Renewals()
    assert not seen.observe(refresh(2, 300))
    assert seen.observe(refresh(index, left_s)) == is_renewal


def test_a_client_behind_a_load_balancer_may_always_renew_late() -> None:
    members = [renewals.Renewals() for _ in range(3)]
    found = [members[index % 3].observe(refresh(index, 60)) for index in range(2, 32)]
    assert found == [False] * 3 + [True] * 27


def test_the_key_that_was_written_longest_ago_is_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(renewals, "KEYS_MAX", 2)
    seen = renewals.Renewals()
    keys = (b"a", b"b", b"a", b"c", b"a", b"b")
    found = [seen.observe(refresh(2, 300, key)) for key in keys]
    assert found == [False, False, True, False, True, False]
