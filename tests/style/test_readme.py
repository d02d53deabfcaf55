"""The README is short, and its commands work when they are pasted all at once."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.process import Kind, Member
from tests.style.console_blocks import examples
from tests.style.files import ROOT

_PAGE = ROOT / "README.md"


def test_the_readme_has_at_most_700_words() -> None:
    assert len(_PAGE.read_text().split()) <= 700


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
def test_the_watch_sees_the_write_even_if_it_starts_last(tmp_path: Path) -> None:
    commands = [example.command for example in examples(_PAGE)]
    (watch,) = (command for command in commands if "wait=true" in command)
    commands.remove(watch)
    script = f"{{ {''.join(commands)} }} >/dev/null\n{watch.replace('curl', 'curl -m 30')}wait\n"
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start()
        script = script.replace("http://127.0.0.1:2379", member.client_url)
        output = subprocess.check_output(["bash", "-ec", script], text=True)
    assert output.startswith('{"action":"set","node":{"key":"/web/a","value":"up"')
