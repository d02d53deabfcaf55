"""Replacements for the harness's fixtures that provide members with TLS and authentication.

Each member has client TLS, requires client certificates and has authentication enabled. A
module that imports these fixtures runs its tests on such members. The soak also runs them on the
real etcd, to confirm the expectations.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.harness.auth_members import AuthMember
from tests.harness.process import Kind, Launcher, Member
from tests.harness.secure import Files

__all__ = ["KINDS", "files", "kind", "launch", "launch_etcdpy", "member"]

KINDS = [
    pytest.param(Kind.ETCDPY, id="etcdpy"),
    pytest.param(Kind.ETCD, id="etcd", marks=[pytest.mark.live, pytest.mark.soak]),
]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    """The certificates of all members and of their client."""
    return Files.make(tmp_path_factory.mktemp("files"))


@pytest.fixture(scope="module", params=KINDS)
def kind(request: pytest.FixtureRequest) -> Kind:
    """The server under test."""
    found: Kind = request.param
    return found


@pytest.fixture(scope="module")
def member(kind: Kind, files: Files, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    """A member shared by the tests of a module, each of which uses its own keys."""
    with AuthMember(kind, tmp_path_factory.mktemp("tls-auth"), files=files) as one:
        yield one.start()


@pytest.fixture
def launch(kind: Kind, files: Files, tmp_path: Path) -> Iterator[Launcher]:
    """A factory for members that belong to one test."""
    launcher = Launcher(kind, tmp_path, partial(AuthMember, files=files))
    yield launcher
    launcher.close()


@pytest.fixture
def launch_etcdpy(files: Files, tmp_path: Path) -> Iterator[Launcher]:
    """Like `launch`, but the members are etcdpy unless another kind is requested."""
    launcher = Launcher(Kind.ETCDPY, tmp_path, partial(AuthMember, files=files))
    yield launcher
    launcher.close()
