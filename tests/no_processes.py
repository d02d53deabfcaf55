"""A pytest plugin for `make unit`: skips each test or fixture that starts a process."""

import sys
from collections.abc import Iterator
from unittest import mock

import pytest

_EVENTS = {"os.fork", "os.forkpty", "os.posix_spawn", "os.system", "subprocess.Popen"}


@pytest.fixture(scope="session", autouse=True)
def no_processes() -> Iterator[None]:
    """Skip members before they open their sockets, and any other process as it starts."""
    sys.addaudithook(lambda event, _: _skip() if event in _EVENTS else None)
    with mock.patch("tests.harness.process.Member.__init__", _skip):
        yield


def _skip(*_arguments: object, **_options: object) -> None:
    pytest.skip("it starts a process, so it runs in make test")
