"""`make compare` draws every kind of case, and reports a regression only if it repeats."""

import itertools
from dataclasses import replace
from statistics import mean

import pytest

from benchmarks.compare import cases, verdicts
from benchmarks.compare.__main__ import summarize
from benchmarks.compare.verdicts import ROUNDS_MAX, ROUNDS_MIN, Run

pytestmark = pytest.mark.soak

USUAL = Run(1.0, 100)
FAILED = Run(1.0, 100, 3, "too many requests")
BROKEN = Run(15.0, 0, 1, "m0 exited", is_stopped=True)


def taking(seconds):
    return replace(USUAL, seconds=seconds)


def runner(*runs):
    """Return a version that has these runs, and then repeats the last."""
    remaining = itertools.chain(runs, itertools.repeat(runs[-1]))
    return lambda _limit_s: next(remaining)


def test_a_seed_and_a_number_determine_a_case():
    first, again, other = ([cases.draw(seed, n) for n in range(20)] for seed in (1, 1, 2))
    assert first == again != other


def test_the_cases_of_a_run_cover_every_dimension_and_describe_themselves():
    drawn = [cases.draw(0, n) for n in range(1000)]
    sizes = {(request, size) for request, its in cases.SIZES.items() for size in its}
    assert {(case.request, case.size) for case in drawn} == sizes
    for name, values in {
        "way": cases.WAYS,
        "clients": cases.CLIENTS,
        "link": cases.PROXY_LINKS,
        "pace": cases.PACES,
        "beside": cases.BESIDE,
        "crowd": (0, *cases.CROWDS),
        "loss_percent": (0, *cases.LOSS_PERCENTS),
        "bytes_per_s": (0, *cases.BYTES_PER_S),
        "queue_ms": (0, *cases.QUEUES_MS),
        "stop_s": cases.STOPS_S,
        "is_leader": (False, True),
        "identities": (1, 2, cases.IDENTITIES_MAX),
    }.items():
        assert {getattr(case, name) for case in drawn} == set(values)
    assert len({case.setup for case in drawn}) == 4
    assert len(set(map(str, drawn))) == len(set(drawn))


def test_long_cases_are_rare():
    drawn = [cases.draw(0, n) for n in range(5000)]
    assert 0.1 < mean(bool(case.bytes_per_s or case.stop_s) for case in drawn) < 0.2


def test_a_deadline_leaves_time_for_the_link_and_the_stop():
    for case in (cases.draw(0, n) for n in range(5000)):
        needed_s = case.stop_s
        if case.link == "congested" and case.request == "put":
            calls = case.clients * (case.calls if case.pace == "bursts" else 1)
            needed_s += calls * case.size / case.bytes_per_s
        assert case.deadline_s >= cases.DEADLINE_S + needed_s, case


def test_a_run_may_be_given_more_time():
    limits_s = []

    def version(limit_s):
        limits_s.append(limit_s)
        return taking(80)

    verdicts.compare(version, [version], lambda: None, 120)
    assert limits_s == [120, 120]


@pytest.mark.parametrize(
    ("candidate", "release", "verdict", "rounds"),
    [
        ([taking(1.25)], [USUAL], "", 1),
        ([taking(0.2)], [taking(0.1)], "", 1),
        ([taking(3), USUAL], [USUAL], "", 3),
        ([taking(1.3)], [USUAL], "SLOWER", ROUNDS_MAX),
        ([taking(3)], [USUAL], "SLOWER", ROUNDS_MIN),
        ([FAILED], [USUAL], "NEW ERROR", ROUNDS_MIN),
        ([FAILED, USUAL], [USUAL], "", 3),
        ([FAILED], [FAILED], "", ROUNDS_MIN),
        ([taking(3)], [FAILED], "", ROUNDS_MIN),
        ([FAILED], [replace(FAILED, first_error="timed out")], "NEW ERROR", ROUNDS_MIN),
        ([FAILED], [FAILED, USUAL], "NEW ERROR", ROUNDS_MIN),
        ([taking(3)], [FAILED, USUAL], "SLOWER", ROUNDS_MIN),
        ([BROKEN], [USUAL], "NEW ERROR", ROUNDS_MIN),
        ([BROKEN], [BROKEN], "DID NOT RUN", ROUNDS_MIN),
    ],
)
def test_a_suspect_case_is_repeated_before_it_is_judged(candidate, release, verdict, rounds):
    (found,) = verdicts.compare(runner(*candidate), [runner(*release)], lambda: None)
    assert (found.verdict, len(found.candidate), len(found.release)) == (verdict, rounds, rounds)


def test_each_release_is_judged_separately_and_the_summary_names_the_case(capsys):
    found = verdicts.compare(runner(taking(3)), [runner(taking(3)), runner(USUAL)], lambda: None)
    assert [(one.verdict, len(one.release)) for one in found] == [("", 1), ("SLOWER", ROUNDS_MIN)]
    assert summarize(7, ["new", "old"], {5: {"new": found[0], "old": found[1]}}) == 1
    output = capsys.readouterr().out
    assert f"--seed 7 --case 5: {cases.draw(7, 5)}" in output
    assert "against old: SLOWER, time 3.00x (3.00 s / 1.00 s), memory 1.00x" in output
    assert output.endswith("1 cases, 1 failed\n")
