"""Copies HEAD, and gives the copy the modules, the Python and the libraries of a package.

    python -m tools.copy_for_tests TARBALL FOLDER

The tests import etcdpy from their checkout, so `FOLDER/.venv/bin/python -m pytest` in that folder
tests the package.
"""

import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[1]


def copy_sources(copy: Path, package: Path) -> None:
    """Fill `copy` with HEAD, and replace its etcdpy with that of the unpacked `package`."""
    _run("git", "archive", f"--output={copy / 'head.tar'}", "HEAD")
    _run("tar", "-C", copy, "--exclude=etcdpy/*.py", "-xf", copy / "head.tar")
    (copy / "head.tar").unlink()
    (site,) = package.glob("python/lib/*/site-packages")
    ignored = shutil.ignore_patterns("docs")
    shutil.copytree(site / "etcdpy", copy / "etcdpy", ignore=ignored, dirs_exist_ok=True)
    shutil.copy(next(site.glob("etcdpy__mypyc*")), copy)


def make_environment(folder: Path, package: Path) -> None:
    """Create a virtual environment that adds the test tools to the bundled Python and libraries."""
    (bundled,) = package.glob("python/bin/python*")
    _run(bundled, "-IB", "-m", "venv", "--without-pip", "--system-site-packages", folder)
    python = folder / "bin/python"
    locked = re.sub(" --hash.*", "", (package / "share/locks/runtime.txt").read_text())
    (folder / "locked").write_text(locked)
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    # The package has no pip, and some tests need one.
    tools = ("pip", *extras["dev"], *extras["acceptance"])
    pip = (sys.executable, "-m", "pip", "--python", python)
    _run(*pip, "install", "--quiet", "--no-compile", "-c", folder / "locked", *tools)
    for name, entry in project["scripts"].items():
        module, function = entry.split(":")
        script = f"#!{python}\nfrom {module} import {function}\nraise SystemExit({function}())\n"
        (folder / "bin" / name).write_text(script)
        (folder / "bin" / name).chmod(0o755)


def _run(*words: str | Path) -> None:
    subprocess.run(words, cwd=ROOT, check=True)


def main(tarball: str, folder: str) -> None:
    """Replace `folder` with a copy that has the package in `tarball`."""
    copy = Path(folder).absolute()
    shutil.rmtree(copy, ignore_errors=True)
    copy.mkdir(parents=True)
    # The copy shares the downloaded programs and the unpacked releases.
    (copy / "build").symlink_to(ROOT / "build")
    package = copy / ".package"
    package.mkdir()
    _run("tar", "-C", package, "--strip-components=1", "-xf", Path(tarball).absolute())
    copy_sources(copy, package)
    make_environment(copy / ".venv", package)


if __name__ == "__main__":
    main(*sys.argv[1:])
