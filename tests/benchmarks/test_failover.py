"""The failover benchmark counts the writes in flight, and its table names its own run."""

import socket
from dataclasses import replace

import pytest

from benchmarks import failover, failover_table, interim, report
from benchmarks.failover import Outcome, Write, Writer
from benchmarks.kept import Run
from benchmarks.samples import Row
from tests.benchmarks.sample_run import PURE, run_of
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = pytest.mark.soak

EARLIER = "2025-01-01T00:00:00Z"
LATER = "2999-01-01T00:00:00Z"


def failover_run(*further_servers: str, build: str = PURE) -> Run:
    failed = {"etcdpy": [0.0, 0.0, 1.0], "etcd": [8.0, 15.0, 9.0]}
    longest = {"etcdpy": [120.0, 100.0, 7000.0], "etcd": [7001.0, 7002.0, 7003.0]}
    for server in further_servers:
        failed[server] = [0.0, 0.0, 0.0]
        longest[server] = [80.0, 90.0, 70.0]
    rows = []
    for case in failover.CASES:
        rows.append(Row(case.name, failover.FAILED_UNIT, failed))
        rows.append(Row(case.name, failover.LONGEST_UNIT, longest))
    return run_of(*rows, build=build)


def test_a_write_that_began_before_the_failure_counts_even_if_it_fails():
    in_flight = Write(9.0, 16.0, is_acknowledged=False)
    later = Write(16.0, 17.0, is_acknowledged=True)
    assert failover.summarize([in_flight, later], failure_s=10.0) == Outcome(1, 7.0)


def test_a_write_that_ended_before_the_failure_does_not_count():
    earlier = Write(1.0, 9.0, is_acknowledged=False)
    in_flight = Write(9.0, 11.0, is_acknowledged=True)
    assert failover.summarize([earlier, in_flight], failure_s=10.0) == Outcome(0, 2.0)


@pytest.mark.parametrize(
    ("latest", "has_recovered"),
    [
        (Write(9.0, 11.0, is_acknowledged=True), False),
        (Write(11.0, 18.0, is_acknowledged=False), False),
        (Write(11.0, 12.0, is_acknowledged=True), True),
    ],
)
def test_a_client_has_recovered_only_when_a_new_write_succeeds(latest, has_recovered):
    writer = Writer(0, "key")
    writer.writes.append(latest)
    assert writer.has_written_since(10.0) == has_recovered


@pytest.mark.parametrize("failure", [b"HTTP/1.1 500 Error\r\nContent-Length: 0\r\n\r\n", b""])
def test_an_error_or_a_closed_connection_is_a_failed_write_and_the_client_continues(failure):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(DEADLINE_S)
        with Writer(listener.getsockname()[1], "key") as writer, listener:
            for response in (failure, b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n"):
                connection, _ = listener.accept()
                with connection:
                    connection.recv(4096)
                    connection.sendall(response)
            wait_until(lambda: len(writer.writes) >= 2, DEADLINE_S, "two writes")
    assert [write.is_acknowledged for write in writer.writes[:2]] == [False, True]


def test_the_table_shows_a_failure_that_the_median_hides():
    assert failover_table.table(failover_run()).splitlines()[:4] == [
        "| The leader | Measure | Pure Python | etcd |",
        "|---|---|---|---|",
        "| Is killed with `kill -9` | Failed writes | 0 (0–1) | 9 (8–15) |",
        "| Is killed with `kill -9` | Longest write, ms | 120 (100–7,000) | 7,002 (7,001–7,003) |",
    ]


def test_the_table_names_its_commit_and_says_if_the_package_is_missing():
    without_package = failover_table.table(failover_run())
    assert "median of 3 rounds" in without_package
    assert "commit abc of etcdpy and etcd 3.4.23" in without_package
    assert "The package was not measured" in without_package
    with_package = failover_table.table(failover_run("compiled"))
    assert "| Package | Pure Python | etcd |" in with_package
    assert "not measured" not in with_package


def test_another_compiled_build_is_neither_the_package_nor_pure_python():
    assert "| Measure | Compiled | etcd |" in failover_table.table(failover_run(build="compiled"))
    run = failover_run("compiled")
    unpackaged = replace(run, machine={**run.machine, "package": {}})
    assert "| Measure | Compiled | Pure Python |" in failover_table.table(unpackaged)


@pytest.mark.parametrize(("started", "is_shown"), [(EARLIER, False), (LATER, True)])
def test_an_interim_run_is_shown_and_kept_only_until_a_later_one(started, is_shown, tmp_path):
    runs = {"failover": failover_run("compiled")}
    run = replace(failover_run(), started=started)
    path = run.keep(interim.path_of("failover", tmp_path))
    assert interim.latest_run("failover", runs, tmp_path) == (run if is_shown else runs["failover"])
    runs["failover"].keep(tmp_path / "results/failover.json")
    report.publish(tmp_path / "results", tmp_path)
    assert path.exists() == is_shown


@pytest.mark.parametrize("case", failover.CASES, ids=lambda case: case.name)
def test_each_case_loses_the_leader_and_leaves_a_whole_cluster(case, tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        leader = cluster.start().leader()
        former_pid = leader.pid
        samples = list(failover.measure(case, {"etcdpy": cluster}, rounds=1))
        assert leader.pid != former_pid
        assert cluster.running == cluster.members
    assert [sample.unit for sample in samples] == [failover.FAILED_UNIT, failover.LONGEST_UNIT]


def test_the_power_cut_restarts_every_member_and_leaves_a_whole_cluster(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        former_pids = {member.pid for member in cluster.start().members}
        (sample,) = failover.measure_power_cut({"etcdpy": cluster}, rounds=1)
        assert cluster.running == cluster.members
        assert former_pids.isdisjoint(member.pid for member in cluster.members)
    assert sample.unit == failover.FIRST_WRITE_UNIT
