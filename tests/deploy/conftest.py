"""Fixtures for the tests of the deployment files."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.network import Network, private_network


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with private_network(tmp_path) as made:
        yield made
