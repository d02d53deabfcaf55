"""Lets release 1.0.0, which still accepts low feature levels, write data for a migration."""

from collections.abc import Iterator
from contextlib import contextmanager

from etcdpy import Client
from etcdpy.base.levels import V3_ALARMS
from etcdpy.mvcc.engine.batch import BATCH_BYTES
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, Member
from tests.harness.releases import RELEASE_1, unpack_release

PINNED = f"--max-feature-level={V3_ALARMS}"
SAVED = "saved snapshot at index"
#: More than one batch, so that the migration writes versions while it reads the snapshot.
_VALUES = {b"key/%d" % number: b"%d" % number * (BATCH_BYTES // 2) for number in range(3)}
_VALUES[b"key/logged"] = b"after the snapshot"


@contextmanager
def at_level_4(*members: Member, options: tuple[str, ...] = ()) -> Iterator[None]:
    """Give the members the old release, the pin and `options` for the block. Then kill them."""
    usual_options = [member.options for member in members]
    for member in members:
        member.sources = unpack_release(RELEASE_1)
        member.options = (*member.options, PINNED, *options)
    yield
    for member, usual in zip(members, usual_options, strict=True):
        member.kill()
        member.sources = ROOT
        member.options = usual


def write_old_directory(member: Member) -> None:
    """Leave a stopped member with v2 and v3 keys, both in a level 4 snapshot and after it."""
    *in_snapshot, logged = _VALUES.items()
    with at_level_4(member, options=("--snapshot-count=20",)):
        member.start().wait_for_log(f" to {V3_ALARMS}\n")
        with Client(member.client_url, timeout=DEADLINE_S) as client:
            for key, value in in_snapshot:
                client.put(key, value)
            for number in range(20):
                member.request("PUT", "/v2/keys/key", {"value": str(number)})
            member.wait_for_log(SAVED)
            client.put(*logged)
        member.request("PUT", "/v2/keys/logged", {"value": "after the snapshot"})


def check_old_data(member: Member) -> None:
    """Check that a running member has all that `write_old_directory` wrote."""
    with Client(member.client_url, timeout=DEADLINE_S) as client:
        assert {pair.key: pair.value for pair in client.get_prefix("key/")} == _VALUES
    nodes = member.request("GET", "/v2/keys/").json()["node"]["nodes"]
    values = {node["key"]: node["value"] for node in nodes}
    assert values == {"/key": "19", "/logged": "after the snapshot"}
