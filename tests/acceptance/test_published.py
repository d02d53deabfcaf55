"""python-etcd's own test suite has the same results on etcdpy as on the real etcd.

The tests start the `etcd` on the PATH, on hard-coded ports. Some fail on both servers, because they
were written for an older etcd.
"""

import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.acceptance.environment import plain_environment, python_with
from tests.acceptance.machine import on_a_machine_alone
from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.process import ROOT, Kind
from tests.harness.reference import Trait, lacks

pytestmark = pytest.mark.acceptance

#: With the tests' dependencies: the last compatible pyOpenSSL, and the successor of nose.
REQUIREMENTS = ("python-etcd==0.4.5", "pyOpenSSL>=23,<24.3", "pynose>=1.5,<2", "pytest>=8,<9")
MODULES = ("etcd.tests.integration.test_simple", "etcd.tests.integration.test_ssl")
AUTH = "etcd.tests.test_auth"
PLUGIN = Path(__file__).with_name("published_plugin.py")


def put_on_path(kind: Kind, folder: Path) -> None:
    """Write an `etcd` script that runs this kind of server."""
    arguments = {
        Kind.ETCDPY: f"PYTHONPATH={ROOT} exec {sys.executable} -m etcdpy",
        Kind.ETCD: f"exec {find_original('etcd')} --enable-v2",
    }
    folder.mkdir()
    command = folder / "etcd"
    command.write_text(f'#!/bin/sh\n{arguments[kind]} "$@"\n')
    command.chmod(0o755)


def outcomes(python: Path, kind: Kind, directory: Path) -> dict[str, str]:
    """Return the outcome of each test on this kind of server."""
    directory.mkdir()
    put_on_path(kind, directory / "bin")
    report = directory / "report.xml"
    shutil.copy(PLUGIN, directory)
    command = [str(python), "-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", PLUGIN.stem]
    environment = plain_environment(TMPDIR=str(directory), PYTHONPATH=str(directory))
    environment["PATH"] = f"{directory / 'bin'}:{environment['PATH']}"
    with (directory / "output").open("wb") as output:
        subprocess.run(
            on_a_machine_alone([*command, f"--junitxml={report}", "--pyargs", *MODULES, AUTH]),
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            check=False,
            timeout=LONG_DEADLINE_S,
        )
    assert report.exists(), (directory / "output").read_text(errors="replace")[-3000:]
    cases = ElementTree.parse(report).iter("testcase")
    return {f"{c.get('classname')}.{c.get('name')}": _outcome(c) for c in cases}


def _outcome(case: ElementTree.Element) -> str:
    tags = [child.tag for child in case if child.tag in ("failure", "error", "skipped")]
    return tags[0] if tags else "passed"


@pytest.mark.skipif(not Kind.ETCD.is_present(), reason="needs etcd: apt-get install etcd-server")
def test_the_same_tests_pass_and_fail(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    python = python_with(tmp_path / "python", *REQUIREMENTS)
    ours, theirs = (outcomes(python, kind, tmp_path / kind) for kind in Kind)
    record_property("tally", f"etcdpy {Counter(ours.values())}, etcd {Counter(theirs.values())}")
    assert Counter(ours.values())["passed"] > 10
    differing = {
        name: (ours.get(name), theirs.get(name))
        for name in ours.keys() | theirs.keys()
        if ours.get(name) != theirs.get(name)
    }
    if lacks(Trait.DIRECTORY_UPDATES):
        assert differing.pop(".TestSimple.test_directory_ttl_update") == ("passed", "failure")
    assert not differing
