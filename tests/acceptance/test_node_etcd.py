"""The npm package node-etcd gets the same result for each call from etcdpy and the real etcd."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.acceptance.environment import plain_environment
from tests.acceptance.libraries.catalog import NODE
from tests.conformance.corrections import NOT_FOUND, NOT_FOUND_WITH_HINT
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.acceptance

SCRIPT = Path(__file__).with_name("node_etcd.js")


def outcome(command: Sequence[str], kind: Kind, directory: Path) -> list[str]:
    """Run the script on a new member, and return one line for each call."""
    with Member(kind, directory / kind) as member:
        member.start()
        done = subprocess.run(
            [*command, member.client_url],
            capture_output=True,
            text=True,
            check=False,
            timeout=DEADLINE_S,
            env=plain_environment(),
        )
    assert done.returncode == 0, f"{kind}: {done.stdout[-2000:]}\n{done.stderr}"
    return [line.replace(member.client_url, "URL") for line in done.stdout.splitlines()]


@pytest.mark.skipif(not Kind.ETCD.is_present(), reason="needs etcd: apt-get install etcd-server")
def test_every_call_has_the_same_result(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    command = NODE(tmp_path_factory.getbasetemp(), SCRIPT)
    ours, theirs = (outcome(command, kind, tmp_path) for kind in Kind)
    assert ours[-1] == "end"
    # The one intended difference: a 404 for an unknown path names the right ones.
    plain = json.dumps(NOT_FOUND)
    hinted = json.dumps(NOT_FOUND_WITH_HINT)
    assert ours == [line.replace(plain, hinted) for line in theirs]
