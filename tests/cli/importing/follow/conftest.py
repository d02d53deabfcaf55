"""Sources of each release, and the member that they are imported into."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import reference
from tests.harness.process import Kind, Member

#: The reference release is in `make test` only for the tests that ask for it.
ETCD_3_5 = pytest.param(Kind.ETCD, id="3.5", marks=pytest.mark.live)
ETCD_3_4 = pytest.param(
    Kind.ETCD, id="3.4", marks=[pytest.mark.live, pytest.mark.etcd_3_4, pytest.mark.soak]
)
ETCDPY = pytest.param(Kind.ETCDPY, id="etcdpy", marks=pytest.mark.soak)


@pytest.fixture(params=[ETCD_3_5, ETCD_3_4])
def source_kind(request: pytest.FixtureRequest) -> Kind:
    kind: Kind = request.param
    if request.node.get_closest_marker("etcd_3_4") and not reference.version().startswith("3.4."):
        pytest.skip("etcd 3.4 is not on PATH")
    return kind


@pytest.fixture
def source(source_kind: Kind, tmp_path: Path) -> Iterator[Member]:
    with Member(source_kind, tmp_path / "source") as member:
        yield member.start()


@pytest.fixture
def target(tmp_path: Path) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path / "target") as member:
        yield member
