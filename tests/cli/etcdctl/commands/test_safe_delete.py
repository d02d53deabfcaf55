"""A deletion with a backup either saves the keys where the user expects them, or keeps them."""

import gc
from pathlib import Path

import pytest

from tests.cli.etcdctl.in_process import run
from tests.harness.process import Kind, Member

#: Commands do not close their connections, and here they run in the test process.
pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


def test_a_backup_to_stdout_is_rejected_and_nothing_is_deleted(tmp_path: Path) -> None:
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
