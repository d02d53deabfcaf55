"""The v2 store that is rebuilt from the files of a real etcd equals the one that it serves."""

import json
import random
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from etcdpy.cli.importing import etcd_v2
from etcdpy.cli.importing.etcd_v2 import apply_conf_change, apply_v2_request, load_v2_store
from etcdpy.pb.fields import read_fields
from etcdpy.pb.wire import length_delimited, number_field
from etcdpy.server.access.v2.store import AuthStore
from etcdpy.server.credentials.passwords import _matches
from etcdpy.server.v2.events import render_event
from etcdpy.tree import stored_membership
from etcdpy.tree.node import walk_paths
from etcdpy.tree.tree import Tree
from tests.harness.cluster import request_json, wait_until_reconfigurable
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import preferring
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until
from tests.harness.reference import version
from tests.tree.reads import render_listing

LISTINGS = ("/", "/_hidden")
PATHS = ("a", "b", "d", "d/a", "d/e", "d/e/f", "_hidden/a", "d/_b", "%C3%A9%22%3C")


class Source(NamedTuple):
    """What an etcd served last, and the contents of its files."""

    listings: list[Any]
    index: int
    snapshots: dict[int, bytes]
    entries: list[dict[int, Any]]


def write_randomly(member: Member, rng: random.Random, count: int) -> None:
    with member.connect() as connection:
        index = 0
        for _ in range(count):
            options = {
                "value": rng.choice(["", "x", "y", "%22%5C%0A%E2%80%A8"]),
                "dir": "true",
                "recursive": "true",
                "ttl": "1000",
                "refresh": "true",
                "prevExist": rng.choice(["true", "false"]),
                "prevValue": "x",
                "prevIndex": str(max(1, index - rng.randrange(3))),
            }
            chosen = rng.sample(sorted(options), rng.randrange(4))
            query = "&".join(f"{name}={options[name]}" for name in chosen)
            method = rng.choice(["PUT"] * 5 + ["DELETE", "DELETE", "POST"])
            response = connection.request(method, f"/v2/keys/{rng.choice(PATHS)}?{query}")
            index = int(response.headers.get("x-etcd-index", index))


def change_members(member: Member) -> None:
    def call(name: str, **body: Any) -> Any:
        wait_until_reconfigurable(member)
        return request_json(member.client_url, "POST", f"/v3/cluster/member/{name}", body).json()

    def urls() -> list[str]:
        return [f"http://127.0.0.1:{free_port()}"]

    learner = call("add", peerURLs=urls(), isLearner=True)["member"]["ID"]
    assert "too many learner" in str(call("add", peerURLs=urls(), isLearner=True))
    assert "code" in call("update", ID=learner, peerURLs=[member.peer_url])
    assert "code" not in call("remove", ID=learner)
    (local,) = call("list")["members"]
    assert "code" not in call("update", ID=local["ID"], peerURLs=[member.peer_url, *urls()])


def read_log(data_dir: Path) -> list[dict[int, Any]]:
    (path,) = (data_dir / "member/wal").glob("*.wal")
    entries = []
    with path.open("rb") as file:
        while size := int.from_bytes(file.read(8)[:7], "little"):
            record = read_fields(file.read(size))
            file.read(-size % 8)
            if record[1] == 2:
                entries.append(read_fields(record[3]))
    return entries


def read_snapshots(data_dir: Path) -> dict[int, bytes]:
    paths = sorted((data_dir / "member/snap").glob("*.snap"))
    snapshots = [read_fields(read_fields(path.read_bytes())[2]) for path in paths]
    return {read_fields(one[2])[2]: one[1] for one in snapshots}


@pytest.fixture(scope="module", params=["3.4", "3.5"])
def source(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Source:
    options = "--snapshot-count=150", "--strict-reconfig-check=false", "--unsafe-no-fsync"
    with preferring(request.param):
        if not version().startswith(request.param):
            pytest.skip(f"etcd {request.param} is not on PATH")
        member = Member(Kind.ETCD, tmp_path_factory.mktemp("etcd"), *options)
        member.start()
    with member:
        user = {"user": "root", "password": "secret"}
        assert request_json(member.client_url, "PUT", "/v2/auth/users/root", user).status == 201
        for query in ("brief?ttl=0", "_hidden/kept", "binary?value=%FF", "t?dir=true&ttl=500"):
            assert member.request("PUT", f"/v2/keys/{query}").status == 201
        member.request("PUT", "/v2/keys/t?dir=true&ttl=900&prevExist=true")  # 3.5 rejects this
        wait_until(
            lambda: member.request("GET", "/v2/keys/brief").status == 404, DEADLINE_S, "expiry"
        )
        change_members(member)
        write_randomly(member, random.Random(1), 700)
        member.request("GET", "/v2/keys/a?quorum=true")
        responses = [
            member.request("GET", f"/v2/keys{path}?recursive=true&sorted=true") for path in LISTINGS
        ]
        assert member.request("PUT", "/v2/auth/enable").status == 200
        index = member.request("GET", "/v2/keys/").index
        member.stop()
    listings = [without_ttls(response.body) for response in responses]
    return Source(listings, index, read_snapshots(member.data_dir), read_log(member.data_dir))


def without_ttls(body: bytes) -> Any:
    return json.loads(body, object_hook=lambda node: {**node, "ttl": None})


def replay(tree: Tree, entries: list[dict[int, Any]]) -> Tree:
    for entry in entries:
        if entry[1] == 1:
            apply_conf_change(tree, entry[4])
        elif entry.get(4):
            apply_v2_request(tree, entry[4])
    return tree


def contents(tree: Tree) -> Iterator[object]:
    yield tree.index, tree.usage.keys, len(tree.expiry)
    yield stored_membership.list_members(tree), stored_membership.removed_ids(tree)
    for path, node in sorted(walk_paths(tree.root, b"/"), key=lambda pair: pair[0]):
        value = None if path.startswith(b"/0") else node.value.decode("utf-8", "replace")
        yield path, value, node.created_index, node.modified_index, node.expiration_ns
    for event in tree.history:
        if event.node.key.startswith(b"/1"):
            yield without_ttls(render_event(event))


@pytest.mark.slow
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_the_rebuilt_store_is_what_etcd_served(source: Source, has_snapshot: bool) -> None:
    start = max(source.snapshots) if has_snapshot else 0
    tree = load_v2_store(source.snapshots[start]) if has_snapshot else etcd_v2.new_v2_store()
    replay(tree, source.entries[start:])
    assert tree.index == source.index
    for path, listing in zip(LISTINGS, source.listings, strict=True):
        inside = f"/1{path}".rstrip("/").encode()
        assert without_ttls(render_listing(tree, inside)) == listing
    users = AuthStore(tree)
    assert users.is_enabled()
    assert _matches(b"secret", users.get_user("root").password)


@pytest.mark.live
def test_each_snapshot_equals_the_log_before_it(source: Source) -> None:
    assert len(source.snapshots) > 1
    for index, data in source.snapshots.items():
        replayed = replay(Tree(), source.entries[:index])
        assert list(contents(load_v2_store(data))) == list(contents(replayed))


def mutate(data: bytes, rng: random.Random) -> bytes:
    at = rng.randrange(len(data))
    inserted = rng.choice([b"", b"0", b'"', b"}", b"-", rng.randbytes(1)])
    return data[:at] + inserted + data[at + rng.choice([0, 1, 1, 7, len(data)]) :]


@pytest.mark.slow
def test_damage_raises_only_value_errors(source: Source) -> None:
    rng = random.Random(2)
    data = source.snapshots[min(source.snapshots)]
    places = []
    for _ in range(60):
        try:
            load_v2_store(mutate(data, rng))
        except ValueError as error:
            places.append(str(error))
    assert places
    assert all(text.startswith("the v2 store is damaged at byte ") for text in places)
    tree = Tree()
    for entry in source.entries[:40] * 40:
        with suppress(ValueError):
            replay(tree, [{**entry, 4: entry.get(4) and mutate(entry[4], rng)}])
    stored_membership.list_members(tree)


def node(path: str, children: str = "null", value: str = "", at: str = "") -> str:
    return (
        f'"{path.rpartition("/")[2]}":{{"Path":"{path}","CreatedIndex":1,"ModifiedIndex":1,'
        f'"ExpireTime":"{at or "0001-01-01T00:00:00Z"}","Value":"{value}","Children":{children}}}'
    )


def saved(*keys: str) -> bytes:
    root = node("/", f"{{{node('/0', '{}')},{node('/1', '{' + ','.join(keys) + '}')}}}")
    rest = {
        "WatcherHub": {"EventHistory": {"Queue": {"Events": [None]}}},
        "CurrentIndex": 9,
        "Stats": Tree().stats.as_json(0),
    }
    return f'{{"Root{root[1:]},{json.dumps(rest)[1:]}'.encode()


def test_an_expiration_keeps_its_nanoseconds_and_time_zone() -> None:
    tree = load_v2_store(saved(node("/1/a", at="2001-09-09T03:46:40.00000012+02:00")))
    assert tree.expiry.next_ns == 10**18 + 120


def test_a_path_may_be_deeper_than_the_recursion_limit() -> None:
    head, tail = node("/d", "{|}").split("|")
    assert load_v2_store(saved(head * 10_000 + node("/f") + tail * 10_000)).usage.keys == 10_001


def test_the_last_of_the_names_that_became_equal_is_kept(caplog: pytest.LogCaptureFixture) -> None:
    name = "/1/\\ufffd"
    tree = load_v2_store(saved(node(name, f"{{{node(name + '/a')}}}"), node(name, value="last")))
    assert [one.value for _, one in walk_paths(tree.root, b"/")] == [b"", b"", b"last"]
    assert "only the last is imported" in caplog.text


def test_the_requests_of_3_6_peers_advance_the_index() -> None:
    tree = Tree()
    stored_membership.add_member(tree, stored_membership.Member(7, ("http://a:1",)), 0)
    etcd_v2.apply_cluster_version_set(tree, length_delimited(b"\n", b"3.5.0"))
    attributes = length_delimited(b"\n", b"m") + length_delimited(b"\x12", b"http://a:2")
    for member_id in (7, 8):
        request = number_field(b"\x08", member_id) + length_delimited(b"\x12", attributes)
        etcd_v2.apply_member_attr_set(tree, request)
    assert (tree.index, stored_membership.cluster_version(tree)) == (3, "3.5.0")
    assert stored_membership.list_members(tree) == [
        stored_membership.Member(7, ("http://a:1",), "m", ("http://a:2",))
    ]
