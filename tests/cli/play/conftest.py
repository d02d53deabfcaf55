"""The fixtures of the tests of `etcdpy play`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.play.playing import Play, playing
from tests.server.console.browser import chromium, page, pages  # noqa: F401


@pytest.fixture
def play(tmp_path: Path) -> Iterator[Play]:
    """A new playground, which must stop cleanly whatever the test has done to its members."""
    with playing(tmp_path / "data", "--no-browser") as running:
        yield running
        assert running.stop() == (0, "")
        assert list(running.directory.iterdir()) == []
