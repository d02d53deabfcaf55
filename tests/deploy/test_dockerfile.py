"""The Dockerfile follows etcd's official image. `test_release.py` runs its commands."""

import re
from pathlib import Path

from tests.deploy import image
from tests.harness.process import ROOT
from tests.harness.wheel import SOURCES


def test_it_has_the_conventions_of_the_official_image() -> None:
    """Source: the Dockerfile of etcd-io/etcd."""
    assert image.values_of("CMD") == [("/usr/local/bin/etcd",)]
    assert image.stages()[-1][-1].json  # a shell as PID 1 would not pass SIGTERM on
    assert image.values_of("WORKDIR") == [("/var/etcd/",), ("/var/lib/etcd/",)]
    assert image.values_of("EXPOSE") == [("2379", "2380")]
    assert not any(map(image.values_of, ("ENTRYPOINT", "USER", "VOLUME", "ENV")))


def test_both_stages_have_the_same_supported_python_and_debian() -> None:
    build, final = (stage[0].value[0] for stage in image.stages())
    assert final.replace("-slim", "") == build
    (version,) = re.findall(r"^python:([\d.]+)-", build)
    assert f'Python :: {version}"' in (ROOT / "pyproject.toml").read_text()


def test_the_context_has_what_a_build_reads_and_nothing_else() -> None:
    files = image.context_files()
    assert {path.parts[0] for path in files} == {*SOURCES, "Makefile"}
    assert Path("etcdpy/py.typed") in files
    assert not [path for path in files if path.suffix in (".pyc", ".so")]
