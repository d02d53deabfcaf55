"""Reads are compared at the same guarantee, and each target gets its ratio."""

import shutil

import pytest

from benchmarks import read_modes, read_table
from benchmarks.contenders import COMPILED, RELEASE, Contender
from benchmarks.plan import parse
from benchmarks.read_modes import Case, Mode, Place
from benchmarks.samples import Row, rows
from tests.benchmarks.sample_run import run_of
from tests.harness.process import Kind

pytestmark = pytest.mark.soak

LINEARIZABLE = Case(Mode.LINEARIZABLE, Place.LEADER, 64).name
STALE = Case(Mode.STALE, Place.LEADER, 64).name
CURL = Case(Mode.PLAIN, Place.FOLLOWER, 0).name
ROWS = [
    Row(LINEARIZABLE, "req/s", {"etcdpy": [35], COMPILED: [40, 50, 90], "etcd": [10]}),
    Row(STALE, "req/s", {"etcdpy": [66], RELEASE: [60], "etcd": [40]}),
    Row(CURL, "ms", {"etcdpy": [11], "etcd": [10]}),
]


@pytest.mark.parametrize(
    ("contender", "linearizable"),
    [
        (Contender("etcdpy", Kind.ETCDPY), "get"),
        (Contender(COMPILED, Kind.ETCDPY), "get"),
        (Contender(RELEASE, Kind.ETCDPY), "quorum"),
        (Contender("etcd", Kind.ETCD), "quorum"),
    ],
)
def test_each_server_gets_the_request_with_the_guarantee(contender, linearizable):
    sent = {mode: read_modes.requests_for(mode, contender).mode for mode in Mode}
    assert sent == {Mode.LINEARIZABLE: linearizable, Mode.STALE: "stale", Mode.PLAIN: "get"}


def test_each_target_that_was_measured_has_its_ratio():
    _, _, *lines = read_table.targets(ROWS).splitlines()
    assert len(lines) == len(read_table.TARGETS)
    assert [line for line in lines if "–" not in line] == [
        f"| {LINEARIZABLE} | Pure Python | etcd | 3.50 | at least 3 |",
        f"| {LINEARIZABLE} | Package | etcd | 5.00 | at least 4 |",
        f"| {LINEARIZABLE} | Package | etcd, Stale GET | 1.25 | at least 1 |",
        f"| {STALE} | Pure Python | release | 1.10 | at least 1 |",
        f"| {CURL} | Pure Python | etcd | 1.10 | at most 1.15 |",
    ]


def test_the_published_table_has_both_modes_and_names_its_run():
    table = read_table.table(run_of(*ROWS))
    assert f"| {LINEARIZABLE} | Operations a second | 50 (**5.0×**) | 35 (**3.5×**) | 10 |" in table
    assert f"| {STALE} | Operations a second | – | 66 (**1.6×**) | 40 |" in table
    assert "from commit abc" in table


@pytest.mark.skipif(not shutil.which("wrk"), reason="needs wrk")
def test_each_kind_of_case_is_measured_on_each_server_and_its_data_is_removed(tmp_path):
    cases = ("--case=follower of three, 1 client", "--case=single member, 64", f"--case={CURL}")
    plan = parse(["--only=reads", "--quick", f"--directory={tmp_path}", *cases])
    assert [tuple(row.values) for row in rows(read_modes.measure(plan))] == [plan.kinds] * 7
    assert list(tmp_path.iterdir()) == []
