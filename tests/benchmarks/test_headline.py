"""The Kubernetes load: its plan, its tables, and a run on a cluster."""

from pathlib import Path

import pytest

from benchmarks import report
from benchmarks.contenders import Contender
from benchmarks.plan import parse
from benchmarks.samples import Row
from benchmarks.selections import KUBERNETES, README
from benchmarks.summary import compare_all, summary
from benchmarks.v3 import kubernetes
from benchmarks.v3.caller import call
from benchmarks.v3.mutual_tls import Certificates
from etcdpy.pb.requests import PutRequest
from tests.benchmarks.sample_run import PURE, row, run_of
from tests.harness import go
from tests.harness.process import Kind, ServerError

pytestmark = pytest.mark.soak

BUSY = kubernetes.case_name("busy", 3)
ROWS = [
    Row(BUSY, "cpu us each", {"etcdpy": [190, 200, 900], "compiled": [100], "etcd": [400]}),
    Row(BUSY, "req/s", {"etcdpy": [900], "compiled": [3000], "etcd": [1000]}),
]


def test_a_factor_above_1_is_better_than_etcd_for_costs_and_rates() -> None:
    assert summary(KUBERNETES, {"kubernetes": run_of(*ROWS)}).splitlines() == [
        "| Workload | Measure | Package | Pure Python | etcd |",
        "|---|---|---|---|---|",
        "| Busy, 3 members | Operations a second | 3,000 (**3.0×**) | 900 (**0.9×**) | 1,000 |",
        "| Busy, 3 members | CPU time per operation "
        "| 100 µs (**4.0×**) | 200 µs (**2.0×**) | 400 µs |",
    ]


def test_there_is_no_factor_after_errors_or_without_etcd() -> None:
    assert "900 (**0.90×**)" in compare_all(ROWS, PURE)
    assert "×" not in compare_all([*ROWS, Row(BUSY, "errors", {"etcd": [1]})], PURE)
    alone = compare_all([Row(BUSY, "req/s", {"etcdpy": [900]})], "compiled")
    assert alone.splitlines()[::2] == ["| Operations a second | compiled |", f"| {BUSY} | 900 |"]


def test_the_table_has_every_kubernetes_case() -> None:
    cases = {kubernetes.case_name(mode, n) for mode in kubernetes.RATES for n in kubernetes.SIZES}
    assert {case for case, _ in KUBERNETES} == cases


@pytest.mark.parametrize("name", ["kubernetes", "readme"])
def test_the_report_fills_the_headline_blocks(name: str) -> None:
    page = f"<!-- figures: {name} -->\n<!-- end -->"
    assert "Not measured." in report.fill(page, {})
    filled = report.fill(page, {"kubernetes": run_of(*ROWS, build=PURE)})
    assert " | 3,000 (**3.0×**) | 900 (**0.9×**) | 1,000 |" in filled


def test_the_readme_shows_each_of_its_rows() -> None:
    run = run_of(*(row(case, unit, 2, 1) for case, unit in README))
    _, _, *lines = report.BLOCKS["readme"]({"curl": run}).splitlines()
    assert [line.split("|")[1].strip() for line in lines] == [*README.values()]


@pytest.mark.interpreted
def test_a_compiled_build_is_an_additional_contender(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    words = ["--server", "etcdpy", "--compiled", str(tmp_path)]
    for part, problem in (
        ("--storage=all", "needs --only"),
        ("--only=kubernetes", "has no compiled build"),
    ):
        with pytest.raises(SystemExit):
            parse([*words, part])
        assert problem in capsys.readouterr().err
    (tmp_path / "etcdpy").mkdir()
    (tmp_path / "etcdpy" / "module.so").touch()
    assert parse([*words, "--only", "kubernetes"]).contenders == [
        Contender("etcdpy", Kind.ETCDPY),
        Contender("compiled", Kind.ETCDPY, tmp_path.resolve()),
    ]


@pytest.mark.skipif(not go.has_client(), reason=go.MISSING)
def test_the_kubernetes_load_passes_and_detects_an_unexpected_write(tmp_path: Path) -> None:
    kubernetes.build()
    contender = Contender("etcdpy", Kind.ETCDPY)
    with kubernetes.LoadedCluster(contender, 3, Certificates(tmp_path)) as cluster:
        cluster.start()
        load, members_us = cluster.run(2.5, kubernetes.RATES["paced"])
        assert (load.requests, len(members_us)) == (1250, 3)
        call(cluster.members[0], "Put", PutRequest(b"/registry/pods/other", b"0001"))
        with pytest.raises(ServerError, match="load failed"):
            cluster.run(1, kubernetes.RATES["busy"])
