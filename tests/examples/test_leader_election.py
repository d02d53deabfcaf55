"""The script of "Elect a leader" runs its program on one candidate at a time.

The TTL of the election's key and curl's time limits are raised, so that a busy machine causes no
change of leader. `tests/style/test_examples.py` runs the page's single requests.
"""

import os
import re
import signal

import pytest

from tests.examples.reader import ELECTION_GUIDE, MARKS, Reader, machine, reader
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.style.blocks import get_block

__all__ = ["machine", "reader"]  # fixtures

pytestmark = [pytest.mark.slow, *MARKS]

KEY = "/elections/scheduler"
NAMES = ("a", "b", "c")
#: Stands in for the reader's program. Its parent is the first process of the job's process group.
SCHEDULER = """#!/bin/sh
echo $PPID > $NAME.job
echo $NAME >> leaders
until [ -e $NAME.exit ] || [ -e done ]; do sleep 0.05; done
exit 7
"""


class Election:
    """Candidates that each run the page's script, as if on a machine with their name."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        lock = reader.scripts / "lock.sh"
        lock.write_text(lock.read_text().replace("ttl=30&", "ttl=3600&"))
        reader.define('curl() { echo "$*" >> "$NAME.requests"; command curl "$@" -m 600; }')
        (reader.directory / "bin").symlink_to(reader.scripts)
        programs = {
            "candidate": get_block(ELECTION_GUIDE, KEY).text.replace("/opt/etcdpy-curl/", "bin/"),
            "scheduler": SCHEDULER,
            "uname": "#!/bin/sh\necho $NAME\n",
        }
        for name, text in programs.items():
            (reader.scripts / name).write_text(text)
            (reader.scripts / name).chmod(0o755)
        self.candidates = {
            name: reader.cron(f"echo $$ > {name}.pid; NAME={name} PATH=bin:$PATH exec candidate")
            for name in NAMES
        }

    def leaders(self) -> list[str]:
        """Return the candidates that have started the program, in order."""
        return (self._reader.read("leaders") or "").split()

    def wait_for_leader(self, count: int) -> str:
        """Return leader number `count`, once it is registered and all others have lost to it."""
        wait_until(lambda: len(self.leaders()) >= count, DEADLINE_S, "a leader")
        leaders = self.leaders()
        assert len(leaders) == count
        index = self._reader.get(KEY)["node"]["createdIndex"]
        losers = set(NAMES) - set(leaders)
        wait_until(
            lambda: all(self._waits_after(name) >= index for name in losers),
            DEADLINE_S,
            "the other candidates to wait",
        )
        leader = leaders[-1]
        wait_until(
            lambda: f"{leader}={leader}:8080\n" in self._reader.curl("$raw/services/scheduler/"),
            DEADLINE_S,
            "the leader's address",
        )
        assert self.leaders() == leaders
        return leader

    def kill(self, name: str) -> None:
        """Kill all processes of the leader, as a loss of power does."""
        self.candidates[name].kill()
        os.killpg(int(self._reader.read(f"{name}.job")), signal.SIGKILL)

    def _waits_after(self, name: str) -> int:
        requests = self._reader.read(f"{name}.requests") or ""
        return max(map(int, re.findall(r"after=(\d+)", requests)), default=0)


@pytest.fixture
def election(reader: Reader) -> Election:
    return Election(reader)


def test_a_killed_leader_has_exactly_one_successor(reader: Reader, election: Election) -> None:
    first = election.wait_for_leader(1)
    owner = reader.get(KEY)["node"]["value"]
    election.kill(first)
    assert reader.get(KEY)["node"]["value"] == owner
    assert election.leaders() == [first]

    def has_expired() -> bool:
        node = reader.get(KEY).get("node", {})
        # Shorten the TTL instead of waiting for it. A renewal that was under way can undo that.
        if node.get("value") == owner and node["ttl"] > 1:
            reader.curl(f'"$raw{KEY}?ttl=1&refresh=true&prevValue={owner}" -XPUT')
        return node.get("value") != owner

    wait_until(has_expired, DEADLINE_S, "the key to expire")
    second = election.wait_for_leader(2)
    assert second != first
    assert election.leaders() == [first, second]


def test_a_leader_steps_down_when_its_program_exits_or_it_is_stopped(
    reader: Reader, election: Election
) -> None:
    first = election.wait_for_leader(1)
    (reader.directory / f"{first}.exit").touch()
    second = election.wait_for_leader(2)
    election.candidates[first].finish(status=7)
    os.kill(int(reader.read(f"{second}.pid")), signal.SIGTERM)
    third = election.wait_for_leader(3)
    assert {first, second, third} == set(NAMES)
