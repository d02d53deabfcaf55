import gc
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy import Server
from tests.harness.ports import BLOCK_PORTS, BLOCKS_PER_PROCESS, free_port
from tests.server.embedded.helpers import take_census


@pytest.fixture(scope="package", autouse=True)
def _shared_descriptors_are_open() -> None:
    """libuv keeps a pipe from the first loop on, and `free_port` a lock for each block of ports."""
    for _ in range(BLOCK_PORTS * BLOCKS_PER_PROCESS):
        free_port()
    with Server(unsafe_no_fsync=True):
        gc.collect()


@pytest.fixture(autouse=True)
def _nothing_is_left(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[None]:
    """Every test also checks that no thread, descriptor or temporary file outlives its servers."""
    temporary: Path = tmp_path_factory.mktemp("temporary")
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    before = take_census()
    yield
    after = take_census()
    assert after.threads <= before.threads
    assert after.descriptors_count <= before.descriptors_count
    assert not list(temporary.iterdir())
