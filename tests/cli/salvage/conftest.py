import pytest

from tests.cli.salvage import workload


@pytest.fixture(scope="session")
def original(tmp_path_factory: pytest.TempPathFactory) -> workload.Original:
    return workload.create(tmp_path_factory.mktemp("salvage"), seed=1, count=220)
