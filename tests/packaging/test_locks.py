"""`make locks ONLY=...` with the real pip, a folder of wheels, and a mock of micromamba."""

import hashlib
import json
import os
import platform
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.process import ROOT

pytestmark = [
    pytest.mark.soak,
    pytest.mark.skipif(
        not shutil.which("make") or (sys.platform, platform.machine()) != ("linux", "x86_64"),
        reason="needs make on x86-64 Linux",
    ),
]

_PYPROJECT = '[project]\ndependencies = ["cipher", "wrapper"]\noptional-dependencies.s3 = []\n'
_LOCKS = {
    "runtime.txt": "cipher==1.9 --hash=sha256:00\ntzdata==1.0\nwrapper==1.0\n",
    "build.txt": "mypy==1.0\n",
    "conda.txt": "openssl=3.5.9=h9_1[sha256=00]\n",
    "licences.txt": "cipher=1.8=h1_0[sha256=00]\n",
}
#: Creates an environment with this Python, and with the records in the folder of the same name.
_MICROMAMBA = f"""#!/bin/sh
while [ "$1" != -p ]; do shift; done
mkdir -p "$2/bin"
cp -r "channel/${{2##*/}}" "$2/conda-meta"
printf '#!/bin/sh\\nexec "{sys.executable}" "$@"\\n' >"$2/bin/python"
chmod +x "$2/bin/python"
"""


def offer_wheel(project: Path, name: str, version: str, requirement: str = "") -> None:
    metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    if requirement:
        metadata += f"Requires-Dist: {requirement}\n"
    stem = f"{name}-{version}"
    path = project / "wheels" / f"{stem}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr(f"{stem}.dist-info/METADATA", metadata)
        archive.writestr(f"{stem}.dist-info/WHEEL", "Wheel-Version: 1.0\n")
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    with (project / "wheels/index.html").open("a") as index:
        index.write(f'<a href="{path.name}#sha256={digest}">{path.name}</a>\n')


def offer_conda(project: Path, environment: str, name: str, version: str, build: str) -> None:
    record = {"name": name, "version": version, "build": build, "sha256": "00"}
    folder = project / "channel" / environment
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{name}.json").write_text(json.dumps(record))


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A project in which the locked `wrapper` does not allow the newest `cipher`."""
    shutil.copytree(ROOT / "tools/package", tmp_path / "tools/package")
    shutil.copy(ROOT / "Makefile", tmp_path)
    (tmp_path / "tools/package/support.py").write_text("")  # its result depends on the date
    (tmp_path / "pyproject.toml").write_text(_PYPROJECT)
    for name, text in _LOCKS.items():
        (tmp_path / "tools/package/locks" / name).write_text(text)
    (tmp_path / "micromamba").write_text(_MICROMAMBA)
    (tmp_path / "micromamba").chmod(0o755)
    offer_conda(tmp_path, "tools", "openssl", "3.5.9", "h9_1")
    offer_conda(tmp_path, "licences", "cipher", "1.10", "h1_0")
    (tmp_path / "wheels").mkdir()
    for name in ("tzdata", "setuptools", "mypy", "types_PyYAML", "types_protobuf"):
        offer_wheel(tmp_path, name, "1.0")
    offer_wheel(tmp_path, "cipher", "1.9")
    offer_wheel(tmp_path, "cipher", "1.10")
    offer_wheel(tmp_path, "wrapper", "1.0", "cipher<1.10")
    offer_wheel(tmp_path, "wrapper", "2.0", "cipher")
    return tmp_path


def make_locks(project: Path, only: str) -> subprocess.CompletedProcess[str]:
    environment = {
        "PATH": f"{project}:{os.environ['PATH']}",
        "PIP_CONFIG_FILE": os.devnull,
        "PIP_NO_CACHE_DIR": "1",
        "PIP_NO_INDEX": "1",
        "PIP_FIND_LINKS": str(project / "wheels/index.html"),
    }
    return subprocess.run(
        ["make", "locks", f"ONLY={only}"],
        cwd=project,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=LONG_DEADLINE_S,
    )


def read_locks(project: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in (project / "tools/package/locks").iterdir()}


def test_a_package_that_is_held_back_fails_although_others_are_newer(project: Path) -> None:
    offer_conda(project, "tools", "openssl", "3.5.10", "h1_0")
    done = make_locks(project, "cipher openssl")
    assert done.returncode != 0
    assert "runtime.txt: cipher 1.9 -> 1.9\n" in done.stdout
    assert "licences.txt: cipher 1.8 (build 0) -> 1.10 (build 0)\n" in done.stdout
    assert "found no newer version of cipher," in done.stderr
    assert read_locks(project) == _LOCKS


def test_newer_versions_and_builds_are_printed_and_locked(project: Path) -> None:
    offer_conda(project, "tools", "openssl", "3.5.9", "h1_2")
    done = make_locks(project, "Cipher wrapper openssl")
    assert done.returncode == 0, done.stderr
    assert "runtime.txt: cipher 1.9 -> 1.10\n" in done.stdout
    assert "runtime.txt: wrapper 1.0 -> 2.0\n" in done.stdout
    assert "conda.txt: openssl 3.5.9 (build 1) -> 3.5.9 (build 2)\n" in done.stdout
    assert "\ncipher==1.10 " in read_locks(project)["runtime.txt"]


def test_an_older_version_fails(project: Path) -> None:
    offer_conda(project, "tools", "openssl", "3.5.8", "h1_7")
    done = make_locks(project, "openssl")
    assert done.returncode != 0
    assert "found no newer version of openssl," in done.stderr
    assert read_locks(project) == _LOCKS
