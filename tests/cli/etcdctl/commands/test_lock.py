"""A waiter whose lease has ended neither acquires the lock nor wins the election.

Source: spec/v3/lessons.md, 27.
"""

import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl, started
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = LEAVES_SOCKETS


@pytest.fixture(scope="module")
def ctl(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcdctl]:
    yield from started(Kind.ETCDPY, tmp_path_factory)


@pytest.mark.parametrize("is_released", [True, False])
@pytest.mark.parametrize(
    ("line", "recipe"),
    [("lock --ttl=600 door echo inside", "mutex"), ("elect door me", "election")],
)
def test_a_waiter_whose_lease_is_gone_does_not_acquire(
    line: str, recipe: str, is_released: bool, ctl: Etcdctl
) -> None:
    ctl("put", "door/holder", "")
    args = [sys.executable, "-m", "etcdpy.cli.etcdctl", "--endpoints", ctl.member.client_url]
    pipe = subprocess.PIPE
    with subprocess.Popen([*args, *line.split()], stdout=pipe, stderr=pipe, text=True) as waiter:
        try:
            wait_until(lambda: ctl("count", "door/") == "2\n", DEADLINE_S, "it waits")
            ctl("lease", "revoke", ctl("lease", "list").split()[-1])
            if is_released:
                ctl("del", "door/holder")
            output = waiter.communicate(timeout=DEADLINE_S)
        finally:
            waiter.kill()
    assert (waiter.returncode, *output) == (1, "", f"Error: {recipe}: session is expired\n")


def test_the_command_of_a_lock_reads_standard_input(ctl: Etcdctl) -> None:
    args = [sys.executable, "-m", "etcdpy.cli.etcdctl", "--endpoints", ctl.member.client_url]
    assert subprocess.check_output([*args, "lock", "job", "cat"], input=b"text") == b"text"
