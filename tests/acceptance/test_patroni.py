"""Patroni bootstraps, replicates, switches over and fails over PostgreSQL on the store.

The results are the same for every setup of the store, and losing one of the store's members does
not affect the database.
"""

import base64
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.acceptance.conftest import Took
from tests.acceptance.patroni import FAILOVER_DEADLINE_S, FOLDER, Pair
from tests.acceptance.patroni_steps import bootstrap, fail_over, follow, switch_over
from tests.acceptance.postgres import Writer
from tests.acceptance.stores import PASSWORD, STORES, USER, three, with_auth
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, wait_until

pytestmark = [pytest.mark.acceptance, pytest.mark.timeout(400)]

#: How often Patroni must renew its leader key before the store counts as recovered.
RENEWALS = 5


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


def wait_renewed(cluster: Cluster, pair: Pair) -> None:
    """Wait for several renewals of the leader key, during which the primary must not change."""
    seen: set[int] = set()

    def is_renewed() -> bool:
        assert pair.primary.has_role("primary"), pair.primary.log_tail()
        node = cluster.request_any("GET", f"/v2/keys{FOLDER}/leader").json()["node"]
        assert node["value"] == pair.primary.name
        seen.add(node["modifiedIndex"])
        return len(seen) > RENEWALS

    wait_until(is_renewed, FAILOVER_DEADLINE_S, "the key is renewed")


def test_the_limited_user_may_do_what_patroni_needs_and_no_more(kind: Kind, tmp_path: Path) -> None:
    with with_auth(kind, tmp_path) as store, store.members[0].connect() as connection:
        ours = {"Authorization": basic(USER, PASSWORD)}
        assert connection.request("PUT", f"/v2/keys{FOLDER}/x", "value=1", ours).status == 201
        assert connection.request("PUT", "/v2/keys/elsewhere", "value=1", ours).status == 401
        assert connection.request("GET", f"/v2/keys{FOLDER}/x").status == 401


def basic(user: str, password: str) -> str:
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
