"""The plugin in a user's project: what it imports, and the tests that the manual shows."""

import subprocess
from pathlib import Path

import pytest

from tests.acceptance.environment import python_with
from tests.harness.wheel import wheel  # noqa: F401 - a fixture
from tests.testing.runs import library_block, python_blocks, run_pytest, user_environment

pytestmark = pytest.mark.slow

UNUSED = """
import sys

def test_nothing_is_imported():
    assert [name for name in sys.modules if name.startswith("etcdpy")] == ["etcdpy_pytest"]
"""
CONFTEST = """
import pytest
from test_1 import test_nothing_is_imported as pytest_sessionstart

pytest.register_assert_rewrite("etcdpy")  # as pytest does for an installed plugin's packages
"""
NOT_REWRITTEN = """
import sys

import pytest

def test_no_module_is_rewritten(etcd):
    ours = [module for name, module in sys.modules.items() if name.split(".")[0] == "etcdpy"]
    assert [one.__name__ for one in ours if "@pytest_ar" in vars(one)] == []

@pytest.mark.etcd(True)
def test_the_marker_takes_only_keywords(request):
    with pytest.raises(TypeError, match="only keyword arguments"):
        request.getfixturevalue("etcd")
"""
ASYNC = """
import pytest

@pytest.fixture
def anyio_backend():
    return "asyncio"

@pytest.mark.{marker}
@pytest.mark.etcd(tls=True, users={{}})
async def test_async(etcd, etcd_cluster):
    for one in (etcd, etcd_cluster):
        async with one.connect_async() as client:
            await client.put("/a", "1", lease=await client.lease(60))
            one.advance(60)
            assert await client.get("/a") is None
"""


def write_suite(directory: Path) -> None:
    """Write the manual's tests, and checks of the plugin that run before them."""
    (directory / "test_1.py").write_text(UNUSED)
    (directory / "test_2.py").write_text(NOT_REWRITTEN)
    (directory / "test_3.py").write_text("\n\n".join(python_blocks("pytest.md")))


def test_it_loads_without_etcdpy_and_passes_the_tests_of_the_manual(tmp_path: Path) -> None:
    write_suite(tmp_path)
    (tmp_path / "conftest.py").write_text(CONFTEST)
    assert "15 passed" in run_pytest(tmp_path, "test_2.py", "test_3.py")


@pytest.mark.soak
def test_the_installed_plugin_works_with_other_plugins_and_clients(
    wheel: Path,  # noqa: F811
    tmp_path: Path,
) -> None:
    plugins = ("pytest", "pytest-xdist", "pytest-asyncio", "anyio")
    clients = ("etcd3==0.12.0", "tenacity<7", "aetcd==1.0.0")
    python = python_with(tmp_path / "venv", str(wheel), *plugins, *clients)
    project = tmp_path / "project"
    project.mkdir()
    write_suite(project)
    # pytest-asyncio warns if this is not set.
    (project / "pytest.ini").write_text("[pytest]\nasyncio_default_fixture_loop_scope = function")
    assert "3 passed" in run_pytest(project, "test_1.py", "test_2.py", python=python)
    for marker in ("asyncio", "anyio"):
        (project / f"test_{marker}.py").write_text(ASYNC.format(marker=marker))
    assert "17 passed" in run_pytest(project, "-n", "2", "--ignore=test_1.py", python=python)

    # pytest warns about a plugin's package that was imported before it started.
    code = "import etcdpy, pytest; raise SystemExit(pytest.main(['-W', 'error', 'test_2.py']))"
    for text in (code, library_block("etcd3"), library_block("aetcd")):
        subprocess.run([python, "-I", "-c", text], cwd=project, env=user_environment(), check=True)
