"""Patroni bootstraps, replicates, switches over and fails over PostgreSQL on the store.

The results are the same for every setup of the store, and losing one of the store's members does
not affect the database.
"""

import base64
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.acceptance.conftest import Took
from tests.acceptance.patroni import FOLDER, TIMES_S, Pair
from tests.acceptance.patroni_steps import bootstrap, fail_over, follow, insert, switch_over
from tests.acceptance.postgres import Writer
from tests.acceptance.stores import PASSWORD, STORES, USER, three, with_auth
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.harness.unready import Unready, restart_unready

pytestmark = pytest.mark.acceptance

#: How often Patroni must renew its leader key before the store counts as recovered.
RENEWALS = 5
#: A pause of the store that outlasts the leader key's TTL.
PAUSE_S = TIMES_S["ttl"] + 5


@contextmanager
def measured(took: Took, what: str) -> Iterator[None]:
    begin = time.monotonic()
    yield
    took(what, time.monotonic() - begin)


@pytest.mark.parametrize("way", STORES)
def test_a_database_survives_switchover_and_failover(
    way: str, kind: Kind, tmp_path: Path, took: Took
) -> None:
    with STORES[way](kind, tmp_path) as store, Pair(tmp_path, store.etcd) as pair:
        with measured(took, f"{way}: bootstrap"):
            bootstrap(pair)
        with measured(took, f"{way}: replica"):
            follow(pair, [1])
        with measured(took, f"{way}: switchover"):
            switch_over(pair)
        follow(pair, [1, 2])
        with measured(took, f"{way}: failover"):
            fail_over(pair, 3)
        with measured(took, f"{way}: the killed one is a replica"):
            follow(pair, [1, 2, 3])


def test_the_primary_stays_when_the_leader_of_three_is_killed(
    kind: Kind, tmp_path: Path, took: Took
) -> None:
    with three(kind, tmp_path) as store, Pair(tmp_path, store.etcd) as pair:
        cluster = store.cluster
        assert cluster is not None
        bootstrap(pair)
        follow(pair, [1])
        with Writer(pair.primary.database) as writer:
            cluster.leader().kill()
            with measured(took, "leader killed: the next leads"):
                cluster.leader()
            wait_renewed(cluster, pair)
        took("leader killed: slowest write meanwhile", writer.slowest_s)
        assert writer.problems == []
        assert writer.written > 0
        assert "demot" not in pair.primary.log_text().lower()
        with measured(took, "leader killed: failover on the other two"):
            fail_over(pair, 2)


@pytest.mark.parametrize(
    ("state", "times_s"),
    [
        # Patroni gives each of three members a third of this, which outlasts the request timeout.
        pytest.param(Unready.STARTING, {"ttl": 70, "retry_timeout": 30}, id="starting"),
        pytest.param(Unready.JOINING, {}, id="joining"),
        pytest.param(Unready.SUSPENDED, {"ttl": 70, "retry_timeout": 30}, id="suspended"),
        pytest.param(Unready.FULL, {"ttl": 70, "retry_timeout": 30}, id="full"),
    ],
)
def test_the_primary_stays_when_its_member_restarts_and_cannot_serve(
    kind: Kind, tmp_path: Path, state: Unready, times_s: dict[str, int]
) -> None:
    with ExitStack() as stack:
        store = stack.enter_context(three(kind, tmp_path, links=True))
        pair = stack.enter_context(Pair(tmp_path, store.etcd, times_s))
        cluster = store.cluster
        primary = pair.primary
        assert cluster is not None

        def wait_for_cycle() -> None:
            def count() -> int:
                return len(re.findall("the leader with the lock|[Dd]emot", primary.log_text()))

            before = count()
            primary.wait(lambda: count() > before, DEADLINE_S, "the end of a cycle")

        def used_url() -> str:
            return re.findall(r"Selected new etcd server (\S+)", primary.log_text())[-1]

        bootstrap(pair)
        wait_for_cycle()
        with primary.frozen():  # or it could move on while the member's port is closed
            member = next(one for one in cluster.members if one.client_url == used_url())
            restart_unready(cluster, member, state, stack)
        with Writer(primary.database) as writer:
            wait_for_cycle()
            wait_for_cycle()
        assert "demot" not in primary.log_text().lower(), primary.log_tail()
        assert writer.problems == []
        assert primary.has_role("primary")
        assert used_url() != member.client_url


@pytest.mark.parametrize("kind", [Kind.ETCDPY], ids=str)  # etcd expires the key
def test_the_leader_key_outlasts_a_pause_of_the_store_unless_the_primary_is_dead(
    kind: Kind, tmp_path: Path, took: Took
) -> None:
    with three(kind, tmp_path) as store, Pair(tmp_path, store.etcd) as pair:
        cluster = store.cluster
        assert cluster is not None
        bootstrap(pair)
        follow(pair, [1])
        wait_renewed(cluster, pair)
        created_index = leader_key(cluster)["createdIndex"]

        cluster.pause(PAUSE_S)
        # Patroni makes its database read-only while it cannot reach the store.
        with measured(took, "store paused: the same primary accepts writes"):
            pair.primary.wait_until_accepts(insert(2), DEADLINE_S)
            pair.primary.wait_role("primary", DEADLINE_S)
        wait_renewed(cluster, pair)
        assert leader_key(cluster)["createdIndex"] == created_index
        follow(pair, [1, 2])

        pair.primary.kill()
        pair.swap()
        cluster.pause(PAUSE_S)
        assert leader_key(cluster)["createdIndex"] == created_index
        recovered_s = time.monotonic()
        pair.primary.wait(
            lambda: leader_key(cluster).get("value") == pair.primary.name,
            DEADLINE_S,
            "the replica has the leader key",
        )
        replaced_s = time.monotonic() - recovered_s
        took("paused, primary dead: the replica has the key", replaced_s)
        pair.primary.wait_until_accepts(insert(3), DEADLINE_S)
        took("paused, primary dead: the replica accepts writes", time.monotonic() - recovered_s)
        # This includes Patroni's own work. tests/tree/test_outages.py checks the key's exact end.
        assert replaced_s < PAUSE_S + TIMES_S["loop_wait"]


@pytest.mark.parametrize("kind", [Kind.ETCDPY], ids=str)  # etcd expires the key
def test_the_primary_keeps_the_leader_key_while_its_member_is_an_hour_behind(
    kind: Kind, tmp_path: Path
) -> None:
    with Cluster(kind, tmp_path / "cluster", 3, clocks=True) as cluster:
        # A follower, so that the member that starts the TTL is not the one that ends it.
        member = cluster.start().followers()[0]
        # Without `use_proxies`, Patroni would discover the other members and might use one of them.
        with Pair(tmp_path, {"url": member.client_url, "use_proxies": True}) as pair:
            bootstrap(pair)
            wait_renewed(cluster, pair)
            created_index = leader_key(cluster)["createdIndex"]

            member.move_clock(-3600)
            member.wait_for_log("the clock of this machine was set back")
            wait_renewed(cluster, pair)
            assert leader_key(cluster).get("createdIndex") == created_index
            assert "demot" not in pair.primary.log_text().lower(), pair.primary.log_tail()


def leader_key(cluster: Cluster) -> dict[str, Any]:
    """Return the leader key's node, which is empty if it is missing, once there is a quorum."""
    response = cluster.request_any("GET", f"/v2/keys{FOLDER}/leader?quorum=true", also=(404,))
    return dict(response.json().get("node", {}))


def wait_renewed(cluster: Cluster, pair: Pair) -> None:
    """Wait for several renewals of the leader key, during which the primary must not change."""
    seen: set[int] = set()

    def is_renewed() -> bool:
        assert pair.primary.has_role("primary"), pair.primary.log_tail()
        node = cluster.request_any("GET", f"/v2/keys{FOLDER}/leader").json()["node"]
        assert node["value"] == pair.primary.name
        seen.add(node["modifiedIndex"])
        return len(seen) > RENEWALS

    wait_until(is_renewed, DEADLINE_S, "the key is renewed")


def test_the_limited_user_may_do_what_patroni_needs_and_no_more(kind: Kind, tmp_path: Path) -> None:
    with with_auth(kind, tmp_path) as store, store.members[0].connect() as connection:
        ours = {"Authorization": basic(USER, PASSWORD)}
        assert connection.request("PUT", f"/v2/keys{FOLDER}/x", "value=1", ours).status == 201
        assert connection.request("PUT", "/v2/keys/elsewhere", "value=1", ours).status == 401
        assert connection.request("GET", f"/v2/keys{FOLDER}/x").status == 401


def basic(user: str, password: str) -> str:
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
