"""A pytest plugin for `make unit`: skips each test or fixture that starts a process."""

import sys

import pytest

_EVENTS = {"os.fork", "os.forkpty", "os.posix_spawn", "os.system", "subprocess.Popen"}


@pytest.hookimpl(trylast=True)
def pytest_collection_finish() -> None:
    """Install the hook only now, because pytest-xdist and some imports start processes too."""
    sys.addaudithook(_skip_on_process)


def _skip_on_process(event: str, _arguments: tuple[object, ...]) -> None:
    if event in _EVENTS:
        pytest.skip("it starts a process, so it runs in make test")
