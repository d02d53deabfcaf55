"""Replays every recorded v2 scenario over real sockets, against etcdpy and against etcd.

There are three servers: `faces` is etcdpy's HTTP server over a bare tree in this process, `etcdpy`
is the whole program, and `etcd` is the real one. If etcd differs from a recording, the harness is
at fault.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.conformance import differences, transcript
from tests.conformance.comparing import compare, of_this_etcd
from tests.conformance.record import start_fresh
from tests.conformance.replay import Player
from tests.harness.process import Kind, Member
from tests.http.server import ServerThread

pytestmark = pytest.mark.etcd_3_4

SCENARIOS = transcript.load()
#: Scenarios that need a new member. The others also run in `test_cluster_golden`.
FRESH_ONLY = {"auth_guest_denied", "index_accounting", "response_framing"}
SOME = {*[*SCENARIOS][::5], *FRESH_ONLY}
#: The scenarios that each server replays by default. Soak runs replay all of them.
SHORT = {
    "faces": set(SCENARIOS),
    "etcdpy": SOME,
    "etcd": SOME,
}


def case(scenario: str, server: str) -> Any:
    marks = [pytest.mark.live] if server == "etcd" else []
    if scenario not in SHORT[server]:
        marks.append(pytest.mark.soak)
    return pytest.param(scenario, server, marks=marks)


CASES = [case(scenario, server) for scenario in SCENARIOS for server in SHORT]


@contextmanager
def running(server: str, directory: Path) -> Iterator[Player]:
    """Run a new server, and yield a player that is connected to it."""
    if server == "faces":
        with ServerThread() as thread:
            yield Player(thread.port, sleep=thread.pass_time)
            assert thread.errors == []
        return
    with Member(Kind(server), directory, name="default") as member:
        yield Player(start_fresh(member).client_port)


@pytest.mark.slow
@pytest.mark.parametrize(("scenario", "server"), CASES)
def test_scenario(scenario: str, server: str, tmp_path: Path) -> None:
    steps = SCENARIOS[scenario]
    if server != "etcd":
        first_entries = differences.FIRST_ENTRIES if server == "etcdpy" else 0
        steps = differences.expected(steps, first_entries, is_member=server == "etcdpy")
    else:
        steps = of_this_etcd(steps)
    with running(server, tmp_path) as player:
        compare(steps, player.play(steps))


def test_the_listed_differences_still_exist() -> None:
    changed = [name for name, s in SCENARIOS.items() if differences.expected(s) != s]
    assert sorted(changed) == [
        "auth_guest_denied",
        "bad_forms",
        "cas_prev_value",
        "content_types",
        "delete_rules",
        "directories",
        "empty_values",
        "expiry_of_a_directory",
        "file_and_dir_replacement",
        "head_requests",
        "index_accounting",
        "key_redirects",
        "methods",
        "param_query_and_body",
        "param_unknown_and_case",
        "plain_not_found",
        "post_collision",
        "post_in_order",
        "refresh_semantics",
        "ttl_overflow",
        "ttl_set_and_clear",
        "update_prev_exist_true",
        "wait_refused",
        "watch_actions",
        "watch_directory_delete_history",
        "watch_directory_delete_stream",
        "watch_file_delete_stream_duplicates",
        "watch_history_ring",
        "watch_stream_from_history_is_dead",
    ]


def test_the_short_selection_covers_every_kind_of_request() -> None:
    def kinds(scenarios: Iterable[str]) -> set[str]:
        steps = [step for name in scenarios for step in SCENARIOS[name]]
        return {step.get("op") or step["request"]["method"] for step in steps}

    assert kinds(transcript.EACH_KIND) == kinds(SCENARIOS) - {"repeat"}


def test_the_recordings_are_complete() -> None:
    steps = [step for steps in SCENARIOS.values() for step in steps]
    assert len(SCENARIOS) == 66
    assert sum("request" in step for step in steps) == 942
    for name, lines in SCENARIOS.items():
        assert [line["step"] for line in lines] == list(range(1, len(lines) + 1)), name
        assert all("response" in line for line in lines if "request" in line), name
