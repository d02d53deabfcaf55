"""The shell completion scripts cover the commands of both programs, and bash can parse its own."""

import subprocess
import tempfile

import pytest

from etcdpy.cli.etcdctl import etcdctl, etcdutl
from tests.cli.etcdctl.in_process import run


@pytest.mark.parametrize(
    ("main", "shell", "word"),
    [
        (etcdctl.main, "powershell", "make-mirror"),
        *[(etcdctl.main, shell, "completion words") for shell in ("bash", "zsh", "fish")],
        *[(etcdutl.main, shell, "backup-dir") for shell in ("bash", "zsh", "fish", "powershell")],
    ],
)
def test_a_script_lists_the_commands_or_queries_the_program(
    main: object, shell: str, word: str
) -> None:
    code, script, _ = run(["completion", shell], {}, b"", tempfile.gettempdir(), main=main)
    assert code == 0
    assert word in script.decode()
    if shell == "bash":
        subprocess.run(["bash", "-n"], input=script, check=True)
