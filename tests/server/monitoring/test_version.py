"""GET /version."""

import pytest

from etcdpy.server.monitoring.handlers import get_version
from tests.http.backend import TreeBackend
from tests.http.direct_calls import call_handler


def test_both_versions_without_a_newline() -> None:
    response = call_handler(get_version, TreeBackend())
    assert response.headers == b"Content-Type: application/json\r\n"
    assert response.body == b'{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}'


def test_an_undecided_cluster_version_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(TreeBackend, "cluster_version", None)
    response = call_handler(get_version, TreeBackend())
    assert response.body == b'{"etcdserver":"3.7.1","etcdcluster":"not_decided","storage":"3.7.0"}'
