"""The guide's move of a v2 cluster works as written, from Debian's etcd to etcdpy, back, and again.

Three members with TLS and v2 users serve Patroni, a python-etcd lock with a waiter, a producer
and a watcher. None of these clients is stopped or reconfigured on the way to etcdpy.
"""

import json
import re
import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from threading import Event
from typing import Any

import pytest
import yaml

from tests.acceptance.conftest import took_on
from tests.acceptance.patroni import FOLDER, TIMES_S, Pair
from tests.acceptance.patroni_steps import bootstrap, follow, insert
from tests.acceptance.three_machines import DEADLINE_S, Machines
from tests.harness.originals import preferring
from tests.harness.process import Kind, wait_until
from tests.style.blocks import get_block
from tests.style.files import ROOT

etcd = pytest.importorskip("etcd")

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.skipif(
        not (Kind.ETCD.is_present() and shutil.which("jq") and shutil.which("curl")),
        reason="needs etcd, jq and curl: apt-get install etcd-server jq curl",
    ),
    # python-etcd uses deprecated parts of urllib3, and leaves its connections open.
    pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore::FutureWarning"),
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
]

GUIDE = "docs/guides/migrate.md"
#: Has the clients' settings and the way back.
REFERENCE = "docs/reference/import.md"
PROGRAMS = "docs/guides/v2-programs.md"
PASSWORDS = {"root": "root's secret", "app": "secret", "patroni": "secret"}
#: etcd spends a bcrypt hash on each request, so the clients are slow on purpose.
INTERVAL_S = 0.5
CURL = 'curl -fsS --cacert both-ca.pem -u "root:$(cat etcd-password)" https://10.0.1.10:2379/v2'
FILL = r"""
export ETCDCTL_API=2 ETCDCTL_ENDPOINTS=https://10.0.1.10:2379 ETCDCTL_CACERT=etcd-ca.pem
v2() { path=$1; shift; curl -fsS --cacert etcd-ca.pem "$ETCDCTL_ENDPOINTS/v2/$path" "$@"; }
v2 'keys/config/[1-60]' -XPUT -d value=é
v2 keys/config/empty -XPUT -d dir=true
v2 keys/_private/token -XPUT -d value=hidden
v2 'keys/queue?value=job[1-5]' -XPOST
role() {
    kv="{\"read\":[$2],\"write\":[$2]}"
    v2 auth/roles/$1 -XPUT -d "{\"role\":\"$1\",\"permissions\":{\"kv\":$kv}}"
}
role guest ''
role app '"/queue*","/events*","/_locks*"'
role patroni '"/service*"'
for name in root app patroni; do
    user='{user: $name, password: .[$name], roles: [$name]}'
    v2 auth/users/$name -XPUT -d "$(jq --arg name $name "$user" passwords.json)"
done
v2 auth/enable -XPUT
"""


class Team:
    """The guide's reader, with the machines and the clients' settings."""

    def __init__(self, machines: Machines) -> None:
        self.machines = machines

    def follow(self, fragment: str, page: str = GUIDE) -> str:
        """Run the page's block that contains `fragment`."""
        return self.machines.run(get_block(page, fragment).text)

    def settings(self, language: str) -> str:
        """Return the first block in that language that connects a v2 program to the cluster."""
        blocks = re.findall(rf"```{language}\n(.*?)```", (ROOT / PROGRAMS).read_text(), re.S)
        text = next(block for block in blocks if "both-ca.pem" in block)
        ca_file = str(self.machines.directory / "both-ca.pem")
        return self.machines.localize(text).replace("both-ca.pem", ca_file)

    def new_client(self) -> Any:
        names: dict[str, Any] = {}
        exec(self.settings("python"), names)
        return names["client"]

    def get(self, path: str) -> Any:
        """Return a response to root, without the seconds that TTLs have left."""
        return json.loads(self.machines.run(f"{CURL}'/{path}'"), object_hook=_without("ttl"))

    def state(self, *names: str) -> dict[str, Any]:
        trees = {name: self.get(f"keys/{name}?recursive=true&sorted=true") for name in names}
        return trees | {name: self.get(f"auth/{name}") for name in ("users", "roles", "enable")}

    def check_logins(self) -> None:
        status = (
            "curl -s -o /dev/null -w '%{http_code}' --cacert both-ca.pem https://10.0.1.11:2379"
        )
        for request, expected in {
            "queue -u app:secret": "200",
            "queue -u app:wrong": "401",
            "config -u app:secret": "401",
            "queue": "401",
        }.items():
            assert self.machines.run(f"{status}/v2/keys/{request}") == expected, request


def _without(*names: str) -> Callable[[dict[str, Any]], dict[str, Any]]:
    return lambda fields: {name: fields[name] for name in fields if name not in names}


def without_indexes(state: dict[str, Any]) -> Any:
    return json.loads(json.dumps(state), object_hook=_without("createdIndex", "modifiedIndex"))


class Clients:
    """python-etcd's clients, each with its own thread."""

    def __init__(self, team: Team) -> None:
        self.is_producing = True
        self.stop = Event()
        self.acknowledged: list[str] = []
        self.raised: list[str] = []  # the values whose write raised EtcdClusterIdChanged
        self.events: list[tuple[str, int]] = []
        self.watcher_exceptions = 0
        self._producer = team.new_client()
        self._watcher = team.new_client()
        self._index = self._producer.write("/events", None, dir=True).modifiedIndex
        self.holder = etcd.Lock(team.new_client(), "job")
        self.waiter = etcd.Lock(team.new_client(), "job")
        assert self.holder.acquire()
        self._pace(self.waiter.client)

    def _pace(self, client: Any) -> None:
        """Slow down a waiting lock, which retries a failed watch at once and forever."""
        watch = client.watch

        def paced(*arguments: Any, **options: Any) -> Any:
            assert not self.stop.wait(INTERVAL_S)
            return watch(*arguments, **options)

        client.watch = paced

    def produce(self) -> None:
        number = 0
        while self.is_producing and not self.stop.wait(INTERVAL_S):
            number += 1
            try:
                self._producer.write("/events", str(number), append=True)
            except etcd.EtcdClusterIdChanged:
                self.raised.append(str(number))
            except etcd.EtcdException:
                continue
            else:
                self.acknowledged.append(str(number))

    def watch(self) -> None:
        while not self.stop.is_set():
            try:
                event = self._watcher.watch("/events", self._index + 1, 5, recursive=True)
            except etcd.EtcdClusterIdChanged:
                self.watcher_exceptions += 1
            except etcd.EtcdEventIndexCleared:
                raise
            except etcd.EtcdException:
                self.stop.wait(INTERVAL_S)
            else:
                self._index = event.modifiedIndex
                self.events.append((event.value, event.modifiedIndex))

    def wait_for_writes(self, count: int) -> None:
        goal = len(self.acknowledged) + count
        wait_until(lambda: len(self.acknowledged) >= goal, DEADLINE_S, f"{goal} writes")


@pytest.fixture
def team(tmp_path: Path) -> Iterator[Team]:
    machines = Machines(tmp_path)
    (tmp_path / "etcd-password").write_text(PASSWORDS["root"])
    (tmp_path / "passwords.json").write_text(json.dumps(PASSWORDS))
    try:
        with preferring("3.4"):
            machines.start_etcd(2379)
            machines.run(FILL)
            yield Team(machines)
    finally:
        machines.close()


@contextmanager
def running(team: Team) -> Iterator[tuple[Clients, list[Future[Any]]]]:
    clients = Clients(team)
    with ThreadPoolExecutor() as threads:
        try:
            jobs: list[Callable[[], Any]] = [clients.produce, clients.watch, clients.waiter.acquire]
            yield clients, [threads.submit(job) for job in jobs]
        finally:
            clients.stop.set()
            if not clients.waiter.is_taken:
                team.machines.close()  # the test has failed, and the waiter's watch must end


def wait_for_leader_key(team: Team, pair: Pair) -> None:
    """Wait until the primary has written its leader key to the present cluster."""
    latest = datetime.now(UTC).timestamp() + TIMES_S["ttl"]

    def is_renewed() -> bool:
        nodes = team.get(f"keys{FOLDER}")["node"]["nodes"]
        for node in (one for one in nodes if one["key"] == f"{FOLDER}/leader"):
            assert node["value"] == pair.primary.name
            return datetime.fromisoformat(node["expiration"]).timestamp() > latest
        return False

    pair.primary.wait(is_renewed, DEADLINE_S, "the leader key is renewed")


def stop_one_member(team: Team) -> None:
    """Follow steps 2 to 4."""
    checks = team.follow("flock")
    assert (checks.count("ready\n"), '"patroni"' in checks) == (3, True), checks
    team.follow("pause --wait")
    output = team.follow("quorum=true")
    assert ("Would copy" in output, '"/config"' in output) == (True, True), output


def switch(team: Team, pair: Pair) -> float:
    """Follow steps 5, 6 and 8, and return for how many seconds no member served."""
    began_s = time.monotonic()
    team.follow("import /var/lib/etcd/default")
    pause_s = time.monotonic() - began_s
    team.follow("cluster status")
    status = lambda: team.machines.run(". prod/root.sh; etcdctl cluster status || :")  # noqa: E731
    wait_until(lambda: "size 3, 3 voting" in status(), DEADLINE_S, "three voters")
    wait_for_leader_key(team, pair)
    team.follow("resume --wait")
    return pause_s


def move_to_etcdpy(team: Team, pair: Pair) -> float:
    """Follow the steps beside running clients, and return for how many seconds no member served."""
    names = ("config", "_private", "queue", "_locks", f"{FOLDER[1:]}/initialize")
    with running(team) as (clients, (producing, watching, waiting)):
        has_waiter = lambda: len(team.get("keys/_locks/job")["node"]["nodes"]) == 2  # noqa: E731
        wait_until(has_waiter, DEADLINE_S, "the lock's waiter")
        clients.wait_for_writes(3)
        before = team.state(*names)
        stop_one_member(team)
        clients.wait_for_writes(2)
        pause_s = switch(team, pair)
        assert team.state(*names) == before
        team.check_logins()

        clients.wait_for_writes(3)
        clients.is_producing = False
        producing.result(DEADLINE_S)
        nodes = team.get("keys/events?sorted=true&quorum=true")["node"]["nodes"]
        stored = [(node["value"], node["modifiedIndex"]) for node in nodes]
        assert len(clients.raised) == 1
        assert {*clients.acknowledged, *clients.raised} <= {value for value, _ in stored}
        is_done = lambda: watching.done() or len(clients.events) >= len(stored)  # noqa: E731
        wait_until(is_done, DEADLINE_S, "the watcher's events")
        assert not watching.done(), watching.exception()
        assert (clients.events, clients.watcher_exceptions) == (stored, 1)

        newcomer = etcd.Lock(team.new_client(), "job")
        assert not newcomer.acquire(blocking=False)
        newcomer.release()
        with pytest.raises(etcd.EtcdClusterIdChanged):
            clients.holder.client.read(clients.holder.lock_key)
        assert clients.holder.is_acquired
        assert not waiting.done()
        clients.holder.release()
        assert waiting.result(DEADLINE_S)
    clients.waiter.release()
    return pause_s


def move_back(team: Team, pair: Pair) -> None:
    names = ("config", "_private", "queue", "events", f"{FOLDER[1:]}/initialize")
    team.new_client().write("/queue", "job6", append=True)
    before = team.state(*names)
    team.follow("pause --wait")
    team.follow("etcdctl export", REFERENCE)
    # The pause must also protect a move that takes longer than the leader key lasts.
    time.sleep(TIMES_S["ttl"])
    team.follow("mv /var/lib/etcd/default", REFERENCE)
    team.machines.start_etcd(12379)
    team.follow("_index", REFERENCE)
    team.follow("etcdctl import", REFERENCE)
    team.machines.start_etcd(2379)
    wait_for_leader_key(team, pair)
    team.follow("resume --wait")
    assert without_indexes(team.state(*names)) == without_indexes(before)
    team.check_logins()
    team.new_client().write("/queue", "job7", append=True)
    jobs = team.get("keys/queue?sorted=true&quorum=true")["node"]["nodes"]
    assert [job["value"] for job in jobs] == [f"job{number}" for number in range(1, 8)]
    first, second = (etcd.Lock(team.new_client(), "job") for _ in range(2))
    assert (first.acquire(blocking=False), second.acquire(blocking=False)) == (True, False)


def move_again(team: Team, pair: Pair) -> None:
    names = ("config", "_private", "queue", "events", f"{FOLDER[1:]}/initialize")
    before = team.state(*names)
    assert team.follow("flock").count("STOP: etcdpy has old data") == 3
    team.follow("set -e; systemctl is-active")
    team.follow("--no-start")
    stop_one_member(team)
    switch(team, pair)
    assert team.state(*names) == before
    # A member of the first attempt's cluster would lack this job, which only etcd was given.
    for host in ("10.0.1.11", "10.0.1.12"):
        curl = CURL.replace("10.0.1.10", host)
        assert "job7" in team.machines.run(f"{curl}'/keys/queue?quorum=true'")


def check_no_failover(pair: Pair, started: object, values: list[int]) -> None:
    pair.primary.wait_role("primary", DEADLINE_S)
    pair.primary.database.execute(insert(values[-1]))
    follow(pair, values)
    assert postmaster_of(pair) == started
    assert not list((pair.replica.directory / "data/pg_wal").glob("*.history"))


def postmaster_of(pair: Pair) -> list[str]:
    """Return the primary's process ID and start time. A demotion would restart it."""
    return (pair.primary.directory / "data/postmaster.pid").read_text().splitlines()[:3]


def test_a_team_moves_to_etcdpy_back_and_again(
    team: Team, tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    team.follow("--no-start")
    section = yaml.safe_load(team.settings("yaml"))["etcd"]
    with Pair(tmp_path, section, TIMES_S | {"loop_wait": 3}) as pair:
        shutil.copy(pair.primary.directory / "patroni.yml", tmp_path)
        bootstrap(pair)
        follow(pair, [1])
        started = postmaster_of(pair)
        pause_s = move_to_etcdpy(team, pair)
        took_on(Kind.ETCDPY, record_property)("v2 migration: pause", pause_s)
        check_no_failover(pair, started, [1, 2])
        assert "Etcd Cluster ID changed" in pair.primary.log_text()
        move_back(team, pair)
        check_no_failover(pair, started, [1, 2, 3])
        move_again(team, pair)
        check_no_failover(pair, started, [1, 2, 3, 4])
