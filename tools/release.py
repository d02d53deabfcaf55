"""Builds the files of a release into dist/: `make release VERSION=x.y.z`.

The sdist is built from an export of HEAD, and every wheel from that sdist. A file that is missing
from the commit or from the sdist therefore fails the build. The files of `make package` are built
from HEAD too. dist/ changes only after all builds have succeeded. Nothing is tagged or published.

This module uses only the standard library, because it runs without a virtual environment.
"""

import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from datetime import date
from pathlib import Path

CHECKSUMS = "SHA256SUMS"
_VERSION_FILE = "etcdpy/base/versions.py"
_SUPPORT_SCRIPT = "tools/package/support.py"
_CONDA_LOCK = "tools/package/locks/conda.txt"


class ReleaseError(Exception):
    """The release cannot be built. The message says why."""


def check(version: str, today: date) -> None:
    """Check that HEAD can be released as `version` on the given day. Raises: ReleaseError."""
    if not version:
        raise ReleaseError("give the version: make release VERSION=x.y.z")
    if changes := _git("status", "--porcelain", "--untracked-files=normal"):
        raise ReleaseError(f"commit or remove these changes first:\n{changes}")
    found = re.search(r'^__version__ = "(.+)"$', _git("show", f"HEAD:{_VERSION_FILE}"), re.M)
    if found is None:
        raise ReleaseError(f"{_VERSION_FILE} does not set __version__")
    if found[1] != version:
        raise ReleaseError(f"VERSION is {version}, but {_VERSION_FILE} has {found[1]}")
    if not re.search(rf"^## {re.escape(version)}( |$)", _git("show", "HEAD:CHANGELOG.md"), re.M):
        raise ReleaseError(f'CHANGELOG.md has no section "## {version}"')
    command = [sys.executable, _SUPPORT_SCRIPT, _CONDA_LOCK, today.isoformat()]
    support = subprocess.run(command, capture_output=True, text=True, check=False)
    if support.returncode:
        raise ReleaseError(support.stderr.strip())


def build(work: Path) -> list[Path]:
    """Build all files in the empty directory `work`. Raises: ReleaseError."""
    environment = {
        **{k: v for k, v in os.environ.items() if k not in ("ETCDPY_COMPILE", "PYTHONPATH")},
        "SOURCE_DATE_EPOCH": _git("log", "-1", "--format=%ct"),
    }
    packages = build_packages(environment, work / "packages")  # first: it may lack a program
    export = work / "export"
    pure = work / "pure"
    python = work / "venv/bin/python"
    _git("archive", f"--output={work / 'head.tar'}", "--prefix=export/", "HEAD")
    _run(environment, work, "tar", "-xf", "head.tar")
    _run(environment, work, sys.executable, "-m", "venv", "venv")
    _run(environment, work, python, "-m", "pip", "install", "--quiet", "build>=1.2")
    # By default, `build` makes the sdist and then a wheel from it.
    _run(environment, work, python, "-m", "build", "--outdir", pure, export)
    (sdist,) = pure.glob("*.tar.gz")
    _run(environment, work, "tar", "-xzf", sdist)
    unpacked = work / sdist.name.removesuffix(".tar.gz")
    _run(environment, unpacked, "make", "wheel")
    files = [*packages, *pure.iterdir(), *(unpacked / "dist").iterdir()]
    return sorted(files, key=lambda path: path.name)


def build_packages(environment: Mapping[str, str], folder: Path) -> list[Path]:
    """Build the files of `make package`, if possible or if FORMATS is set. Raises: ReleaseError."""
    missing = [name for name in ("micromamba", "dpkg-deb", "rpmbuild") if not shutil.which(name)]
    if (platform.system(), platform.machine()) != ("Linux", "x86_64"):
        missing = ["x86-64 Linux"]
    if missing and not environment.get("FORMATS"):
        print(f"release: left out the packages, which need {', '.join(missing)}", file=sys.stderr)
        return []
    _run(environment, Path.cwd(), "tools/package/build.sh", folder)
    return list(folder.iterdir())


def install(files: list[Path], dist: Path, version: str, began_s: float) -> None:
    """Replace the files of `version` in `dist`, and write their checksums last."""
    dist.mkdir(exist_ok=True)
    # `make wheel` and `make package` leave files of the same version, but maybe of other sources.
    for old in (dist / CHECKSUMS, *dist.glob(f"*-{version}-*")):
        old.unlink(missing_ok=True)
    lines = []
    for path in files:
        copy = Path(shutil.copy(path, dist))
        # `make run` uses a wheel only if no source file was edited after its build began.
        os.utime(copy, (began_s, began_s))
        lines.append(f"{hashlib.sha256(copy.read_bytes()).hexdigest()}  {copy.name}\n")
    (dist / CHECKSUMS).write_text("".join(lines))


def _git(*words: str) -> str:
    done = subprocess.run(["git", *words], capture_output=True, text=True, check=False)
    if done.returncode:
        raise ReleaseError(f"git {words[0]} failed: {done.stderr.strip()}")
    return done.stdout.rstrip()


def _run(environment: Mapping[str, str], directory: Path, *words: str | Path) -> None:
    if code := subprocess.call(words, cwd=directory, env=environment):
        raise ReleaseError(f"{' '.join(map(str, words))} exited with code {code}")


def main(version: str = "") -> int:
    """Build a release of the checkout in the working directory, and return the exit code."""
    began_s = time.time()
    dist = Path("dist")
    try:
        check(version, date.today())
        with tempfile.TemporaryDirectory(prefix="etcdpy-release-") as work:
            install(build(Path(work)), dist, version, began_s)
    except (ReleaseError, OSError) as error:
        print(f"release: {error}", file=sys.stderr)
        return 1
    print(f"{dist / CHECKSUMS}:\n{(dist / CHECKSUMS).read_text()}", end="")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
