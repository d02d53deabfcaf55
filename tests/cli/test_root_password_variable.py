"""ETCD_ROOT_PASSWORD, which tutorials for Bitnami's image set, counts like a password file."""

from pathlib import Path

import pytest

from tests.harness.auth_requests import basic, etcdctl, http
from tests.harness.process import Kind, Member

PASSWORD = "caf\u00e9 hunter2"
READY = "ready to serve client requests"

# etcdctl leaves its connection for the end of the process to close.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


def member_with(directory: Path, password: str, *options: str) -> Member:
    member = Member(Kind.ETCDPY, directory)
    usual = member.environment()
    member.environment = lambda: usual | {"ETCD_ROOT_PASSWORD": password}
    member.options = options
    return member


def opened_by(member: Member, login: str) -> set[str]:
    """Return the APIs whose keys a login, or "" for none, can read."""
    v2 = http(member, "GET", "/v2/keys/", authorization=login and basic(login))
    user = [f"--user={login}"] if login else []
    code, _, _ = etcdctl(member, "get", "a", *user)
    return {api for api, is_open in (("v2", v2.status == 200), ("v3", code == 0)) if is_open}


def check_protected(member: Member, password: str) -> None:
    assert opened_by(member, "") == set()
    assert opened_by(member, f"root:{password}") == {"v2", "v3"}


def test_the_variable_protects_both_apis_and_is_never_shown(tmp_path: Path) -> None:
    # A Kubernetes secret often ends with a line break, as a password file does.
    with member_with(tmp_path, f"{PASSWORD}\n", "--log-level=debug") as member:
        member.launch()
        member.wait_for_log(READY)
        check_protected(member, PASSWORD)
        assert '-u "root:$ETCD_ROOT_PASSWORD"' in member.wait_for_log(" is ready at ")
        assert "unrecognized" not in member.log_text()
        assert "hunter2" not in member.log_text()
        assert b"hunter2" not in member.request("GET", "/debug/vars").body


def test_the_variable_counts_beside_a_configuration_file(tmp_path: Path) -> None:
    path = tmp_path / "c.yml"
    with member_with(tmp_path, PASSWORD, f"--config-file={path}") as member:
        path.write_text(
            f"data-dir: {tmp_path}/data\n"
            f"listen-client-urls: {member.client_url}\n"
            f"advertise-client-urls: {member.client_url}\n"
            f"listen-peer-urls: {member.peer_url}\n"
        )
        member.launch()
        member.wait_for_log(READY)
        check_protected(member, PASSWORD)


def test_a_password_file_takes_precedence_as_in_bitnamis_image(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("other\n")
    with member_with(tmp_path, PASSWORD, f"--root-password-file={tmp_path}/secret") as member:
        member.launch()
        member.wait_for_log(READY)
        check_protected(member, "other")
        assert "ignoring ETCD_ROOT_PASSWORD: --root-password-file" in member.log_text()


@pytest.mark.parametrize(("password", "opened"), [("", {"v2", "v3"}), (PASSWORD, set())])
def test_bitnamis_opt_out_excuses_only_an_empty_password(
    tmp_path: Path, password: str, opened: set[str]
) -> None:
    with member_with(tmp_path, password) as member:
        usual = member.environment()
        member.environment = lambda: usual | {"ALLOW_NONE_AUTHENTICATION": "yes"}
        member.launch()
        member.wait_for_log(READY)
        assert opened_by(member, "") == opened


@pytest.mark.slow
@pytest.mark.parametrize(
    ("password", "options", "error"),
    [
        ("", (), "ETCD_ROOT_PASSWORD is empty; "),
        (" \n", (), "ETCD_ROOT_PASSWORD is empty; "),
        ("hunter2\nx", (), "ETCD_ROOT_PASSWORD has more than one line; "),
        ("hunter2" * 11, (), "ETCD_ROOT_PASSWORD is too long; "),
        ("hunter2", ("--proxy=on",), "--proxy cannot use ETCD_ROOT_PASSWORD; "),
    ],
)
def test_a_password_that_cannot_be_used_stops_the_start(
    tmp_path: Path, password: str, options: tuple[str, ...], error: str
) -> None:
    with member_with(tmp_path, password, *options) as member:
        member.launch()
        member.wait_for_log(error)
        assert member.wait_exit() == 1
        assert "hunter2" not in member.log_text()
