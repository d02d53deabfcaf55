import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.testing import Etcd
from tests.server.audit.audited import Audited


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Etcd]:
    with Etcd(audit_log=tmp_path / "audit.log", discovery_service=True) as started:
        yield started


@pytest.fixture
def idle_url() -> Iterator[str]:
    """A peer URL for an added member, whose port is reserved but does not listen."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def audited(server: Etcd, tmp_path: Path) -> Audited:
    return Audited(server.client_url, tmp_path / "audit.log")
