"""What is deleted is saved where it is looked for, or stays."""

import gc
from pathlib import Path

import pytest

from tests.cli.etcdctl.here import run
from tests.harness.process import Kind, Member

#: Commands leave their connections to the end of the process, which is the tests' here.
pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


def test_a_backup_is_no_file_called_like_stdout(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path / "member").start() as member:
        settings = {"ETCDCTL_ENDPOINTS": member.client_url}
        place = tmp_path / "empty"
        place.mkdir()
        run(["put", "/a", "1"], settings, b"", str(place))
        code, _, err = run(["del", "/a", "--backup", "-"], settings, b"", str(place))
        assert (code, err.startswith(b"Error: --backup needs a file")) == (128, True)
        assert run(["get", "/a"], settings, b"", str(place))[1] == b"/a\n1\n"
        assert not list(place.iterdir())
    gc.collect()
