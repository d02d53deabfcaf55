"""The commands work without the facilities that only Linux has."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness import macos
from tests.harness.deadlines import DEADLINE_S
from tests.harness.prelude import PreludeMember
from tests.harness.process import ROOT, Kind

pytestmark = pytest.mark.slow


def test_a_member_serves_etcdctl_and_keeps_its_data(tmp_path: Path) -> None:
    variables = macos.environment(tmp_path / "site")

    def etcdctl(*arguments: str) -> str:
        command = [
            sys.executable,
            "-m",
            "etcdpy.cli.etcdctl",
            "--endpoints",
            member.client_url,
            *arguments,
        ]
        return subprocess.check_output(
            command, cwd=ROOT, env=variables, text=True, timeout=DEADLINE_S
        )

    with PreludeMember(Kind.ETCDPY, tmp_path / "member") as member:
        member.prelude = (
            f"import runpy; runpy.run_path({macos.__file__!r}, run_name='sitecustomize')"
        )
        member.start()
        assert etcdctl("put", "/a", "1") == "OK\n"
        member.kill()
        member.start()
        assert etcdctl("get", "/a") == "/a\n1\n"
        etcdctl("snapshot", "save", str(tmp_path / "backup.db"))
        metrics = member.request("GET", "/metrics").body
        assert b"process_resident_memory_bytes " not in metrics  # it comes from /proc
        assert member.request("GET", "/debug/vars").status == 200
        assert member.stop() == -signal.SIGTERM
        assert "Traceback" not in member.log_text()
        assert "cannot raise the open file limit" not in member.log_text()
