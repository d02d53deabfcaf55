"""A saved login that is meant for a cluster with TLS is never sent unencrypted."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import etcdpy
from tests.harness import commands
from tests.harness.certificates import Authority
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member

LOGIN = {"ETCDCTL_USER": "root:hunter2"}
FOR_TLS = {"ETCDCTL_ENDPOINTS": "https://127.0.0.1:1"}
REFUSAL = "is meant for a cluster with TLS"


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member")) as one:
        yield one.start()


def run(member: Member, words: list[str], environ: dict[str, str]) -> tuple[int, str]:
    """Return the exit code and stderr."""
    done = subprocess.run(
        words,
        env=member.environment() | {"ETCDCTL_API": "3"} | environ,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    return done.returncode, done.stderr


def etcdctl(member: Member, words: str, environ: dict[str, str]) -> tuple[int, str]:
    endpoints = f"--endpoints={member.client_url}"
    return run(member, [*commands.ETCDCTL, endpoints, *words.split()], environ)


@pytest.mark.parametrize("words", ["get a", "endpoint health", "copy-v2 / --dry-run"])
def test_roots_login_on_a_member_is_refused(member: Member, tmp_path: Path, words: str) -> None:
    environ = LOGIN | {"ETCDCTL_CACERT": str(Authority(tmp_path).path)}
    code, error = etcdctl(member, words, environ)
    assert code != 0
    assert REFUSAL in error
    assert "hunter2" not in error


@pytest.mark.parametrize("login", [LOGIN, {"ETCDCTL_AUTH_JWT_TOKEN": "token"}])
def test_saved_https_endpoints_count_like_a_ca_file(member: Member, login: dict[str, str]) -> None:
    assert REFUSAL in etcdctl(member, "get a", login | FOR_TLS)[1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "environ"),
    [("--user=root:x", LOGIN | FOR_TLS), ("--user=", LOGIN | FOR_TLS), ("", LOGIN), ("", FOR_TLS)],
)
def test_other_commands_work(member: Member, words: str, environ: dict[str, str]) -> None:
    assert etcdctl(member, f"get a {words}", environ)[0] == 0


def test_a_contexts_login_is_judged_by_that_context(member: Member, tmp_path: Path) -> None:
    (tmp_path / "etcdctl").mkdir()
    (tmp_path / "etcdctl/contexts.yml").write_text(
        "prod:\n  endpoints: https://127.0.0.1:1\n  user: ann:a\n"
        f"test:\n  endpoints: {member.client_url}\n  user: ann:b\n"
    )
    home = {"XDG_CONFIG_HOME": str(tmp_path)}
    assert REFUSAL in etcdctl(member, "get a --context=prod", home)[1]
    assert etcdctl(member, "get a --context=test", home | LOGIN | FOR_TLS)[0] == 0


@pytest.mark.slow
def test_an_import_refuses_it_too(member: Member, tmp_path: Path) -> None:
    words = [*commands.ETCDPY, "import", member.client_url, f"--data-dir={tmp_path}/new"]
    assert REFUSAL in run(member, words, LOGIN | FOR_TLS)[1]


def test_the_python_client_refuses_it_too(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in (LOGIN | FOR_TLS).items():
        monkeypatch.setenv(name, value)
    with pytest.raises(ValueError, match=REFUSAL):
        etcdpy.Client.from_env(endpoints=member.client_url)
    etcdpy.Client.from_env(endpoints=member.client_url, user=None).close()
