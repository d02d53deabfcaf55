"""Fixtures of the peer tests."""

import pytest

from tests.cluster.peers.raw_peer import RawConnection


@pytest.fixture(params=[True, False], ids=["websocket", "bare"])
def both_upgrades(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a test with the raw peer's streams in WebSockets, and again with bare frames."""
    monkeypatch.setattr(RawConnection, "is_websocket", request.param)
