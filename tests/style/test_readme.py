"""The README's commands work when they are pasted all at once."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.process import Kind, Member
from tests.style.console_blocks import examples
from tests.style.files import ROOT


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
def test_no_command_needs_a_pause_and_the_next_watch_sees_the_key_expire(tmp_path: Path) -> None:
    commands = [example.command for example in examples(ROOT / "README.md")]
    (watch,) = (command for command in commands if "wait=true" in command)
    script = "".join(commands) + watch.replace("waitIndex=8", "waitIndex=9")
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start()
        script = script.replace("http://127.0.0.1:2379", member.client_url)
        script = script.replace("ttl=60", "ttl=1").replace("curl", "curl -m 60")
        output = subprocess.check_output(["bash", "-ec", script], text=True, cwd=tmp_path)
    *_, written, expired = output.splitlines()
    assert written.startswith('{"action":"set","node":{"key":"/web/a","value":"up"')
    assert expired.startswith('{"action":"expire","node":{"key":"/web/a",')
