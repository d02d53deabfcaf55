"""`make` finds a suitable Python, and `make test` runs on it."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.style.files import ROOT
from tools.pythons import PYTHONS

DEADLINE_S = 30
OWN = f"{sys.version_info.major}.{sys.version_info.minor}"
OTHER = next(version for version in PYTHONS if version != OWN)

pytestmark = pytest.mark.skipif(shutil.which("make") is None, reason="make is not on PATH")


def commands(directory: Path, found: str, *words: str) -> str:
    """Return what `make test` would run if only the `found` versions were installed."""
    for version in PYTHONS:
        python = directory / f"python{version}"
        python.write_text(f"#!/bin/sh\necho {version}\nexit {int(version != found)}\n")
        python.chmod(0o755)
    project = directory / "project"
    (project / ".venv" / "bin").mkdir(parents=True)
    (project / ".venv" / "bin" / "python").symlink_to(sys.executable)
    shutil.copy(ROOT / "Makefile", project)
    (project / "pyproject.toml").touch()
    (project / "setup.py").touch()
    # When the tests run under make, its variables are in the environment too.
    given = ("MAKE", "PYTHON", "ARGS", "JOBS", "COMPILED")
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(given)}
    return subprocess.run(
        ["make", "--dry-run", "test", *words],
        cwd=project,
        env=inherited | {"PATH": f"{directory}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=True,
    ).stdout


def test_other_pythons_on_the_path_are_not_used(tmp_path: Path) -> None:
    output = commands(tmp_path, OTHER)
    assert output.count("-m pytest") == 1
    assert ".venv-" not in output


def test_a_selected_python_gets_its_own_environment(tmp_path: Path) -> None:
    output = commands(tmp_path, OTHER, f"PYTHON=python{OTHER}")
    assert output.count("-m pytest") == 1
    assert f".venv-{OTHER}/bin/python -m pytest -n" in output


def test_an_environment_with_an_old_python_names_the_remedy(tmp_path: Path) -> None:
    python = tmp_path / ".venv/bin/python"
    python.parent.mkdir(parents=True)
    python.write_text("#!/bin/sh\nexit 1\n")
    python.chmod(0o755)
    shutil.copy(ROOT / "Makefile", tmp_path)
    (tmp_path / "pyproject.toml").touch()
    command = ["make", ".venv/.ready-to-run"]
    environment = {"PATH": os.environ["PATH"]}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, check=False)
    assert done.returncode != 0
    assert b"rm -r .venv" in done.stderr


def test_a_member_is_run_from_the_wheel_until_a_source_changes(tmp_path: Path) -> None:
    tag = f"cp{sys.version_info.major}{sys.version_info.minor}"
    for name, changed_s in (("older", 1), ("newer", 3)):
        for path, time_s in ((f"dist/a-1-{tag}-{tag}-any.whl", 2), ("etcdpy/a.py", changed_s)):
            file = tmp_path / name / "project" / path
            file.parent.mkdir(parents=True)
            file.touch()
            os.utime(file, (time_s, time_s))
        output = commands(tmp_path / name, "", "run")
        assert (f'/build/wheel-{tag}"; exec ' in output) == (name == "older")


def test_the_makefile_and_the_manual_have_the_pythons_of_the_classifiers() -> None:
    show = ["make", "--silent", "--eval=show: ; @echo $(VERSIONS)", "show"]
    shown = subprocess.run(show, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert shown.split() == list(PYTHONS)
    manual = (ROOT / "docs/reference/stability.md").read_text()
    assert [version for version in PYTHONS if version not in manual] == []


def test_ci_runs_a_job_on_the_python_of_the_package() -> None:
    (version,) = re.findall(r"^PACKAGE_PYTHON=(.+)$", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    assert f"\npython={version}." in (ROOT / "tools/package/locks/conda.txt").read_text()


#: Programs on the PATH: a suitable Python, an old one without venv, and the shim of a pyenv that
#: has only our version, and so fails where `.python-version` names another one.
SUITABLE = f'exec {sys.executable} "$@"'
TOO_OLD = "exit 1"
SHIM = f'[ "$PYENV_VERSION" = {OWN} ] && exec {sys.executable} "$@"; exit 127'
#: An old Python with venv. It records its use, and makes an environment that cannot download.
WITH_VENV = """case $1 in
-c) [ "$3" = 3.10 ] && [ {minor} -ge 10 ] ;;
-m) echo "$0" >"$3/../used" ;;
esac"""


def get_python(directory: Path, programs: dict[str, str]) -> subprocess.CompletedProcess:
    path = directory / "bin"
    path.mkdir()
    for name in ("env", "mktemp", "rm"):
        (path / name).symlink_to(shutil.which(name))
    for name, script in programs.items():
        (path / name).write_text(f"#!/bin/sh\n{script}\n")
        (path / name).chmod(0o755)
    command = [ROOT / "tools/get_python.sh", directory / "own python", *PYTHONS]
    environment = {"PATH": str(path)}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    "programs",
    [
        {"python3": SUITABLE},
        {"python3": TOO_OLD, f"python{OWN}": SUITABLE},
        {"python3": SHIM, f"python{OWN}": SHIM},
    ],
    ids=["python3", "versioned name", "pyenv"],
)
def test_any_suitable_python_on_the_path_is_found(tmp_path: Path, programs: dict) -> None:
    done = get_python(tmp_path, programs)
    assert (done.stdout, done.stderr) == (f"{os.path.realpath(sys.executable)}\n", "")


def test_a_downloaded_python_is_used_again(tmp_path: Path) -> None:
    (tmp_path / "own python/bin").mkdir(parents=True)
    (tmp_path / "own python/bin/python3").symlink_to(os.path.realpath(sys.executable))
    done = get_python(tmp_path, {"python3": TOO_OLD})
    assert (done.returncode, done.stderr) == (0, "")


def test_a_machine_that_cannot_download_python_gets_the_remedy(tmp_path: Path) -> None:
    done = get_python(tmp_path, {"python3": TOO_OLD})
    assert (done.returncode, done.stdout) == (1, "")
    assert "apt-get install python3-venv" in done.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["bin"]


def test_python_3_9_is_not_told_to_try_again(tmp_path: Path) -> None:
    done = get_python(tmp_path, {"python3": WITH_VENV.format(minor=9)})
    assert (done.returncode, "Try again" in done.stderr) == (1, False)
    assert "dnf install python3.12" in done.stderr


def test_the_python_of_that_remedy_makes_the_download(tmp_path: Path) -> None:
    programs = {"python3": WITH_VENV.format(minor=9), "python3.12": WITH_VENV.format(minor=12)}
    assert "Downloading Python" in get_python(tmp_path, programs).stderr
    assert (tmp_path / "used").read_text() == f"{tmp_path}/bin/python3.12\n"
