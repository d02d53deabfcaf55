"""pydantic's plugins, which any package of the environment can install, and the settings."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT

pytestmark = pytest.mark.slow

#: Follows Logfire's rule for the models that it records.
RECORDING = """
class Recorder:
    def new_schema_validator(self, schema, type, path, kind, config, plugin_settings):
        is_off = plugin_settings.get("logfire", {}).get("record") == "off"
        return None if is_off else self, None, None

    def on_enter(self, input, **options):
        print(input)

plugin = Recorder()
print("loaded")
"""


def run_beside(plugin: str, folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run Python in an environment with a plugin that has this source."""
    (folder / "foreign.py").write_text(plugin)
    metadata = folder / "foreign-1.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Name: foreign\nVersion: 1\n")
    (metadata / "entry_points.txt").write_text("[pydantic]\nforeign = foreign:plugin\n")
    return subprocess.run(
        [sys.executable, *arguments],
        env={"PATH": os.defpath, "PYTHONPATH": str(ROOT)},
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=DEADLINE_S,
    )


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("etcdpy --version", "etcdpy Version"),
        ("etcdpy.cli.etcdctl snapshot restore foreign.py", "Error: "),
    ],
)
def test_a_command_loads_no_plugin(tmp_path: Path, command: str, expected: str) -> None:
    result = run_beside("raise SystemExit('loaded')", tmp_path, "-m", *command.split())
    assert "loaded" not in result.stderr
    assert expected in result.stdout + result.stderr


def test_logfire_in_a_host_program_does_not_record_the_settings(tmp_path: Path) -> None:
    program = "import etcdpy; etcdpy.Server(discovery_user='user:password')"
    result = run_beside(RECORDING, tmp_path, "-c", program)
    assert (result.returncode, result.stdout) == (0, "loaded\n"), result.stderr
