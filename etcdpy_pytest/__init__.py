"""The pytest plugin of etcdpy: the fixtures `etcd`, `etcd_cluster` and `etcd_session`.

pytest loads this module in every run once etcdpy is installed, so it lives outside the `etcdpy`
package and must not import it until a test uses a fixture. See docs/guides/pytest.md.
"""

from __future__ import annotations

import sys
from importlib.machinery import PathFinder
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from importlib.machinery import ModuleSpec
    from types import ModuleType

    from etcdpy.testing import Etcd, EtcdCluster

_MARKER = (
    "etcd(**options): keyword arguments for the etcd and etcd_cluster fixtures: tls, client_certs,"
    " users, process, any server setting and, for etcd_cluster, size"
)
#: The fixtures of pyfakefs, under which a member cannot run in this process.
_PATCHING_FIXTURES = frozenset({"fs", "fs_class", "fs_module", "fs_session"})


class _PlainImporter:
    """Imports etcdpy's modules from their ordinary bytecode, ahead of pytest's import hook.

    pytest rewrites the assertions of every package in a distribution that has a plugin. It would
    parse and compile the whole server: once, or in every run if it cannot write its cache.
    """

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        is_ours = name.partition(".")[0] == "etcdpy"
        return PathFinder.find_spec(name, path, target) if is_ours else None


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Exempt etcdpy from assertion rewriting before a conftest.py can import it."""
    importer = _PlainImporter()
    sys.meta_path.insert(0, importer)

    def remove() -> None:
        if importer in sys.meta_path:
            sys.meta_path.remove(importer)

    early_config.add_cleanup(remove)


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line("markers", _MARKER)


@pytest.fixture
def etcd(request: pytest.FixtureRequest) -> Iterator[Etcd]:
    """An empty etcd server, as an etcdpy.testing.Etcd. Configure it with @pytest.mark.etcd."""
    from etcdpy.testing import Etcd

    options = _options_of(request)
    options.pop("size", None)  # a module's marker may serve both fixtures
    with Etcd(**options) as server:
        yield server


@pytest.fixture
def etcd_cluster(request: pytest.FixtureRequest) -> Iterator[EtcdCluster]:
    """An empty three-member etcd cluster, as an etcdpy.testing.EtcdCluster."""
    from etcdpy.testing import EtcdCluster

    with EtcdCluster(**_options_of(request)) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def etcd_session() -> Iterator[Etcd]:
    """One etcd server for all tests, as an etcdpy.testing.Etcd. It keeps its data between them."""
    from etcdpy.testing import Etcd

    with Etcd(process=True) as server:  # it must outlast whatever any test patches
        yield server


def _options_of(request: pytest.FixtureRequest) -> dict[str, Any]:
    """Merge the markers of the module, the class and the test. The closest one wins."""
    options: dict[str, Any] = {}
    if _PATCHING_FIXTURES.intersection(request.fixturenames):  # which may be set up after ours
        options["process"] = True
    for node in request.node.listchain():
        for marker in node.own_markers:
            if marker.name != "etcd":
                continue
            if marker.args:
                raise TypeError("pytest.mark.etcd takes only keyword arguments, such as tls=True")
            options.update(marker.kwargs)
    return options
