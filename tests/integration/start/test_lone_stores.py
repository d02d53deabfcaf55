"""Single members whose flags list each other never serve as separate clusters."""

import shutil
import threading
from contextlib import ExitStack, contextmanager
from itertools import product

import pytest

from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.dns import NameServer
from tests.harness.healing import (
    KEYS,
    HealingCluster,
    keys_of,
    restore,
    save_snapshot,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.harness.ports import free_port
from tests.harness.process import Kind
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = pytest.mark.slow

QUICK = {
    "etcdpy.server.member.other_clusters.SINGLE_INTERVAL_S": 0.1,
    "etcdpy.server.start.rivals.GRACE_S": 0,
}
LISTINGS = ("new", "existing", "join", "name")
#: The pasts of two stores. Equal names stand for copies of one disk.
PAIRS = (
    ("keys", "empty"),
    ("empty", "other empty"),
    ("keys", "keys"),
    ("expired lock", "empty"),
    ("restored", "shrunk"),
    ("forced", "previous release"),
)
#: The pasts of stores without keys, and the request that makes each.
ACCOUNTS = {
    "v2 user": ("PUT", "/v2/auth/users/app", b'{"user": "app", "password": "secret"}'),
    "v2 role": ("PUT", "/v2/auth/roles/app", b'{"role": "app"}'),
    "v3 user": ("POST", "/v3/auth/user/add", b'{"name": "app", "password": "secret"}'),
    "v3 role": ("POST", "/v3/auth/role/add", b'{"name": "app"}'),
}
ORDERS = ("together", "first one first", "second one first")


def list_cases():
    """Return all combinations. CI runs two for each pair of pasts, with other flags and orders."""
    cases = []
    for listing, pair, order in product(LISTINGS, PAIRS, ORDERS):
        number = PAIRS.index(pair)
        chosen = {
            (LISTINGS[number % 4], "together"),
            (LISTINGS[(number + 2) % 4], ORDERS[1 + number // 2 % 2]),
        }
        marks = () if (listing, order) in chosen else pytest.mark.soak
        name = f"{listing}-{' and '.join(pair)}-{order}"
        cases.append(pytest.param(listing, pair, order, marks=marks, id=name))
    return cases


def put(member):
    response = member.try_request("PUT", "/v2/keys/lock", {"value": member.name})
    return response is not None and response.status < 300


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    """Return a data directory by its past. All have the same cluster ID and member ID."""
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("stores"), 1) as cluster:
        (member,) = cluster.members
        member.peers = [f"{member.name}={member.peer_url}"]

        def find(past):
            path = cluster.directory / past
            if not path.exists():
                live_through(cluster, past)
                member.data_dir.rename(path)
            return path

        yield find


def live_through(cluster, past):
    (member,) = cluster.members
    sources = member.sources
    if past == "previous release":
        member.sources = unpack_release(PREVIOUS)
    member.start()
    if past == "expired lock":
        assert put(member)
        assert member.request("DELETE", "/v2/keys/lock").status == 200
    elif past in ACCOUNTS:
        assert member.request(*ACCOUNTS[past]).status < 300
    elif "empty" not in past:
        write_keys(member)
    if past == "restored":
        restore(member, save_snapshot(member, cluster.directory / "snapshot"))
    elif past == "forced":
        member.stop()
        member.options += ("--force-new-cluster",)
        member.start()
    elif past == "shrunk":
        cluster.identify()
        cluster.restart([second := cluster.add()])
        cluster.remove(second, through=[member])
        second.kill()
    if member.is_running:
        member.stop()
    member.sources = sources
    member.options = cluster.options


class Machine(ClusterMember):
    """A member with its own address, so that all can have the peer port of one DNS name."""

    @property
    def host(self):
        return f"127.0.0.{1 + int(self.name[1:])}"

    @property
    def peer_url(self):
        return f"http://{self.host}:{self.peer_port}"


@contextmanager
def listing_each_other(directory, listing, data_dirs):
    """Yield a stopped member for a copy of each data directory."""
    port = free_port()
    with ExitStack() as stack:
        members = []
        for number, data_dir in enumerate(data_dirs, 1):
            name = f"m{number}"
            member = stack.enter_context(Machine(Kind.ETCDPY, directory / name, name=name))
            shutil.copytree(data_dir, member.data_dir)
            member.peer_port = port
            member.shortcuts |= QUICK
            members.append(member)
        if listing == "name":
            names = stack.enter_context(NameServer(directory))
            names.private("true")  # skips the test without the right to mount
            names.add("etcd.test", "A", *(member.host for member in members))
        for member in members:
            if listing == "name":
                member.resolv_conf = names.resolv_conf
                member.options += (f"--join=http://etcd.test:{port}", "--cluster-size=3")
            elif listing == "join":
                member.options += (f"--join={','.join(one.peer_url for one in members)}",)
                member.options += ("--cluster-size=3",)
            else:
                member.peers = [f"{one.name}={one.peer_url}" for one in members]
                member.state = listing
        yield members


@contextmanager
def writing(members):
    """Write to each member without a pause. Yield whether each write has succeeded, by name."""
    outcomes = {member.name: [] for member in members}
    is_over = threading.Event()

    def keep_writing(member):
        while not is_over.wait(0.005):
            outcomes[member.name].append(put(member))

    threads = [threading.Thread(target=keep_writing, args=(member,)) for member in members]
    for thread in threads:
        thread.start()
    try:
        yield outcomes
    finally:
        is_over.set()
        for thread in threads:
            thread.join()


@pytest.mark.parametrize(("listing", "pasts", "order"), list_cases())
def test_only_the_one_store_with_keys_serves(tmp_path, stores, listing, pasts, order):
    with listing_each_other(tmp_path, listing, map(stores, pasts)) as members:
        holders = [one for one, past in zip(members, pasts, strict=True) if "empty" not in past]
        finding = ("neither has had data", "only that cluster has had", "both have had")
        stopped = [one for one in members if holders != [one]]
        if order == "together":
            for member in members:
                member.shortcuts["etcdpy.server.start.rivals.GRACE_S"] = DEADLINE_S
                member.launch()
            with writing(members) as outcomes:
                for member in stopped:
                    wait_for_reason(member, finding[len(holders)])
            assert sum(any(succeeded) for succeeded in outcomes.values()) <= 1
        else:
            early, late = members if order == "first one first" else reversed(members)
            early.start()
            late.launch()
            for member in stopped:
                wait_for_reason(member, finding[len(holders)])
        assert not any(map(put, stopped))
        if len(holders) == 1:
            holders[0].wait_ready()
            assert put(holders[0])


def test_an_empty_store_does_not_take_over_and_joins_once_it_is_moved_aside(tmp_path, stores):
    with listing_each_other(tmp_path, "join", map(stores, ("keys", "empty"))) as (holder, empty):
        holder.start()
        empty.launch()
        wait_for_reason(empty, "only that cluster has had data")
        for member in (holder, empty):
            member.stop()
        empty.launch()
        wait_for_reason(empty, "it has found another cluster with data")
        assert keys_of(holder.start()) == KEYS

        empty.stop()
        empty.data_dir.rename(tmp_path / "aside")
        assert keys_of(empty.start()) == KEYS


@pytest.mark.parametrize("past", ACCOUNTS)
def test_a_store_with_only_a_root_password_does_not_stop_one_with_accounts(tmp_path, stores, past):
    password_file = tmp_path / "password"
    password_file.write_text("correct horse battery")
    password_file.chmod(0o600)
    with listing_each_other(tmp_path, "new", map(stores, (past, "empty"))) as (holder, empty):
        empty.options += (f"--root-password-file={password_file}",)
        empty.start()
        holder.launch()
        wait_for_reason(empty, "only that cluster has had")
        holder.wait_ready()
        assert put(holder)


def test_a_member_stops_beside_a_lone_store_with_the_previous_release(tmp_path, stores):
    data_dirs = map(stores, ("keys", "previous release"))
    with listing_each_other(tmp_path, "join", data_dirs) as (member, neighbour):
        member.start()
        neighbour.sources = unpack_release(PREVIOUS)
        neighbour.start()
        wait_for_reason(member, f"{neighbour.peer_url} in its flags belongs to another cluster")


def test_a_member_that_is_listed_at_another_of_its_addresses_serves(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1, links=True) as cluster:
        (member,) = cluster.start().members
        write_keys(member)
        member.stop()
        # The link is a proxy, which leads to the member's own port.
        member.peers = [*member.peers, f"direct={member.peer_url}"]
        assert keys_of(member.start()) == KEYS


@pytest.mark.parametrize(
    ("state", "options"), [("new", ()), ("existing", ("--auto-repair",))], ids=["new", "existing"]
)
def test_a_single_member_with_the_final_list_grows_to_three_without_a_failed_write(
    tmp_path, state, options
):
    with Cluster(Kind.ETCDPY, tmp_path, 1, *options) as cluster:
        (first,) = cluster.start().members
        write_keys(first)
        first.stop()
        others = [cluster.prepare(), cluster.prepare()]
        first.peers = [f"{one.name}={one.peer_url}" for one in (first, *others)]
        first.state = state
        first.shortcuts |= QUICK
        first.start()
        first.wait_for_log("--initial-cluster has no effect")
        with writing([first]) as outcomes:
            for member in others:
                add_through_learner(cluster, member)
        assert set(outcomes[first.name]) == {True}
        assert [keys_of(member) for member in cluster.members] == 3 * [KEYS]


def add_through_learner(cluster, member):
    first = cluster.members[:1]
    learner = {"peerURLs": [member.peer_url], "isLearner": True}
    added = cluster.request_any("POST", "/v3/cluster/member/add", learner, through=first)
    cluster.configure_join(member, through=first)
    cluster.restart([member])
    promotion = {"ID": added.json()["member"]["ID"]}
    cluster.request_any("POST", "/v3/cluster/member/promote", promotion, through=first)


def test_an_added_member_does_not_serve_the_store_of_its_first_try(tmp_path, stores):
    with Cluster(Kind.ETCDPY, tmp_path, 1) as cluster:
        (first,) = cluster.start().members
        write_keys(first)
        second = cluster.add()
        shutil.copytree(stores("empty"), second.data_dir)
        second.launch()
        wait_for_reason(second, f"{first.peer_url} in its flags belongs to another cluster")
        wipe(second)
        cluster.restart()
        assert keys_of(second) == KEYS


def test_a_copy_from_before_the_cluster_grew_does_not_serve(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1) as cluster:
        (first,) = cluster.start().members
        assert put(first)
        first.stop()
        shutil.copytree(first.data_dir, tmp_path / "copy")
        first.start()
        cluster.restart([second := cluster.add()])
        first.kill()
        shutil.rmtree(first.data_dir)
        (tmp_path / "copy").rename(first.data_dir)
        first.peers = [f"{one.name}={one.peer_url}" for one in (first, second)]
        first.launch()
        wait_for_reason(first, f"{second.peer_url} in its flags belongs to another cluster")
        assert not put(first)


def test_a_single_member_starts_beside_an_empty_one_that_waits_to_found_a_cluster(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2) as cluster:
        first, second = cluster.members
        first.peers = [f"{first.name}={first.peer_url}"]
        write_keys(first.start())
        first.stop()
        for member in cluster.members:
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
        second.launch()
        wait_for_reason(second, "too few other")
        assert keys_of(first.start()) == KEYS


@pytest.mark.parametrize("is_previous", [False, True], ids=["this release", "previous release"])
def test_a_cluster_that_shrinks_to_one_keeps_serving_beside_the_removed_member(
    tmp_path, is_previous
):
    with Cluster(Kind.ETCDPY, tmp_path, 3, "--strict-reconfig-check=false") as cluster:
        first, second, absent = cluster.members
        first.shortcuts |= QUICK | {"etcdpy.server.member.other_clusters.INTERVAL_S": 0.1}
        if is_previous:
            second.sources = absent.sources = unpack_release(PREVIOUS)
        cluster.start()
        write_keys(first)
        absent.stop()
        cluster.remove(absent, through=[first])
        cluster.remove(second, through=[first])
        absent.launch()
        assert [member.wait_exit() for member in (second, absent)] == [0, 0]
        assert put(first)


def restore_first_member(cluster):
    """Return the members. Only the first runs, and the others still have their old data."""
    first = cluster.start().members[0]
    snapshot = save_snapshot(first, cluster.directory / "snapshot")
    for member in cluster.members:
        member.kill()
    first.peers = [f"{first.name}={first.peer_url}"]
    restore(first, snapshot)
    first.peers = []
    first.shortcuts |= QUICK
    first.start()
    return cluster.members


def test_a_restored_member_stops_when_the_old_cluster_has_a_quorum_again(tmp_path):
    with HealingCluster(tmp_path, 3, size=3) as cluster:
        restored, *old_members = restore_first_member(cluster)
        for member in old_members:
            member.launch()
        wait_for_reason(restored, "both have had")


@pytest.mark.parametrize("is_previous", [False, True], ids=["this release", "previous release"])
def test_a_restored_member_keeps_serving_when_one_old_machine_is_powered_on(tmp_path, is_previous):
    with HealingCluster(tmp_path, 3, size=3) as cluster:
        restored, old, _ = restore_first_member(cluster)
        sources = old.sources
        if is_previous:
            old.sources = unpack_release(PREVIOUS)
        old.launch()
        restored.wait_for_log("belongs to another cluster")
        assert put(restored)

        wipe(old)
        old.sources = sources
        assert keys_of(old.start()) == KEYS
