"""The documents and scripts that pip installs, and that the package shows at its top."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.harness.process import ROOT
from tests.harness.wheel import install_alone, wheel

__all__ = ["wheel"]


@pytest.fixture(scope="module")
def installed(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the folder `etcdpy` of a pip installation."""
    place = install_alone(wheel, tmp_path_factory.mktemp("tree") / "python")
    (folder,) = place.glob("lib/python*/site-packages/etcdpy")
    return folder


@pytest.fixture(scope="module")
def packaged(installed: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the package's top folder, after the build's `add_documents` has run on the wheel."""
    tree = installed.parents[4]
    work = tmp_path_factory.mktemp("work")
    (work / "source").symlink_to(ROOT)
    source = (ROOT / "tools/package/build.sh").read_text()
    script = f"""
        {source[source.index("add_documents()") : source.index("finish_tree()")]}
        install_locked() {{ :; }}
        records() {{ :; }}
        work=$1 tree=$2 site=$3 locks=$1/source/tools/package/locks python=true
        add_documents
    """
    subprocess.run(["bash", "-ec", script, "bash", work, tree, installed.parent], check=True)
    return tree


@pytest.fixture(params=["installed", "packaged"])
def top(request: pytest.FixtureRequest) -> Path:
    return request.getfixturevalue(request.param)


def list_links(page: Path) -> list[str]:
    return re.findall(r"\]\((?!https?:)([^#)\s]+)", page.read_text())


def test_every_relative_link_resolves(top: Path) -> None:
    pages = [*top.glob("*.md"), *(top / "docs").rglob("*.md")]
    targets = {page.parent / link for page in pages for link in list_links(page)}
    assert top / "docs/runbooks/../guides/observe.md" in targets
    assert [target for target in targets if not target.exists()] == []
    # A browser resolves `..` without following symbolic links.
    assert [target for target in targets if not os.path.exists(os.path.normpath(target))] == []


def test_the_security_policy_keeps_its_links_to_the_manual(top: Path) -> None:
    expected = [link for link in list_links(ROOT / "SECURITY.md") if not link.startswith("tests/")]
    assert list_links(top / "SECURITY.md") == expected


def test_the_curl_scripts_are_complete_and_executable(top: Path) -> None:
    for script in (ROOT / "examples/curl").iterdir():
        copy = top / "examples/curl" / script.name
        assert copy.read_bytes() == script.read_bytes()
        assert os.access(copy, os.X_OK) == os.access(script, os.X_OK)
        assert f"../../examples/curl/{script.name}" in list_links(top / "docs/guides/scripts.md")
